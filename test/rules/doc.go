// Package rules tests the documented contract through the public API. The core of the contract is
// in waitlist_test.go, beside the library.
//
// The tests of a feature are in the file of its name, or in a few that start with it, such as executor_test.go and
// executor_panic_test.go. A file starts with the basic case and ends with corner cases and races. What only a
// WatermarkList does is in the watermark files. A few subjects gather several features:
//
//	snapshot  Has, Get, All, Oldest and Note
//	outcome   each way to end a request, including Fail and FailAll
//	encoding  String, JSON and log values
//	memory    allocations, heap sizes and recycling; see also watermark_memory and wait_memory
//
// # Choosing a harness
//
// A new test takes its harness from the promise that it checks:
//
//	a promise of both lists            onBoth, which supplies a fixture of each kind
//	  for each way to end many         forEachBulkEnding, which also supplies each of bulkEndings
//	a promise of WaitingList           kit.NewKeyedFixture
//	  for each way to end one          the same, in a loop over kit.Endings
//	a promise of WatermarkList         NewWatermarkList, kit.ParkAt and kit.CheckWatermarkList
//	a promise of Outbox                startOutboxLoop, in a synctest bubble
//	the result of a race               kit.Race, for kit.Rounds rounds
//
// A fixture's watermark starts at 10, so give its park method a key from 11 to 1000. Collect the
// outcomes with kit.Recorder, and finish with checkIdle.
//
// A new way to end requests belongs in kit.Endings, and in bulkEndings if one call can end many.
//
// A helper that only one file uses is in that file. Shared helpers are in helpers_lists_test.go
// (both kinds of list), helpers_outbox_test.go and helpers_test.go. Helpers that other packages
// use too are in internal/kit.
package rules
