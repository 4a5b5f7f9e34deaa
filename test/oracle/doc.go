// Package oracle holds the evidence for package waitlist: programs that try to prove it wrong.
//
// A plan is a random list of operations, made from bytes. The oracle is a second implementation of the lists. It is as
// simple as possible, and was written from the documented rules and not from the code. A model performs a plan on a
// list and on the oracle, one call at a time. Callbacks, and all other functions that a list is given, perform
// operations too, and some panic or exit. After each call, and at the start of each such function, list and oracle must
// agree. Where the rules leave a choice to the list, such as the order of callbacks, the oracle follows the list.
//
// A racer performs several plans on one list at the same time, and checks in the end what everybody was told. A plan
// that fails is shrunk and printed.
//
// Everything here uses the public API alone. With the build tag waitlistproof the lists have two more methods. One
// checks their inside, the other overwrites their free memory. The model calls both after each step:
//
//	go test ./test/oracle
//	go test -tags waitlistproof ./test/oracle
//
// The tests use a fixed seed. Set WAITLIST_SEED to try other plans.
package oracle
