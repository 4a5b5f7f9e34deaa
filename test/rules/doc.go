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
//	memory    allocations, heap sizes and recycling, of both lists
//
// A helper is in the file of the tests that use it, or in helpers_test.go if several subjects do.
// helpers_lists_test.go runs one test on both kinds of list.
package rules
