// Package oracle tests both lists against a second, naive implementation of their documented behavior. It uses the
// terms of docs/glossary.md, and the public API. The exception is the feeds of a WatermarkList, which it reaches as
// pipeline.RunLog does, to report and withdraw for a peer (the files that end in _feed).
//
// # How it works
//
// Each part is in the files that begin with its name.
//
//   - A plan is a list's configuration and a sequence of operations. generate.go decodes one from random or fuzzed bytes.
//     An operation's callback may perform nested operations, and may panic or exit. In a calm plan, none does.
//   - The driver performs operations on a real list, and reports each callback to an observer.
//   - The oracle is the second implementation. It runs no callbacks, but records which ones are due, with their outcomes.
//     It evaluates quorums by their definition (quorum.go).
//   - The model is the observer that compares the two. For each operation, model.step updates the oracle, calls the
//     driver, and compares results and state. Each callback must be due when it runs, and none may stay due. A failing
//     plan is shrunk (shrink.go) and printed.
//   - The racer is the other observer. It runs several plans on one list concurrently, without the oracle, and checks that
//     every admitted request ended once and that the counters add up.
//
// # Adding an operation
//
// Search for opExtend to see a small example of steps 1 to 4.
//
//  1. In plan.go, add a kind before numOps, and its name to kindNames.
//  2. In generate.go, give it a weight in waitingKinds, watermarkKinds or feedKinds. Every op has a key and a peer; draw
//     other arguments in generator.arguments. They are indexes into tables, with the simplest value first, so that they
//     shrink.
//  3. Call the list in driver_waiting.go or driver_watermark.go, or in driver.perform if both lists have the method.
//  4. Predict the result in model_waiting.go or model_watermark.go, or in model.predict. Work from the godoc, not from the
//     code. End entries with oracle.end, which handles counters and callbacks. If a method of WaitingList takes no key,
//     list it beside opPeerUp in predictOp, which otherwise expects a panic for an unhashable one.
//  5. If it ends requests, add it to result.ended, for the racer.
//  6. Break the method on purpose, and check that a test fails.
//
// Keep the shrunk plan of a real bug in regression_test.go. Tests that do not use the model belong in test/rules.
//
// # Running
//
//	go test ./test/oracle
//	go test -tags waitlistproof ./test/oracle
//
// With the tag, the model also checks the list's invariants and poisons its free memory. The seed is fixed; set
// WAITLIST_SEED to try other plans.
package oracle
