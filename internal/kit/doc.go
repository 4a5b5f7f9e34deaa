// Package kit holds the helpers that the tests of several packages share. The main ones are:
//
//   - [KeyedFixture], a WaitingList on a fake clock, and [Endings], the ways to end one request;
//   - [Recorder], which collects the outcomes that callbacks receive;
//   - [HookedClock], which counts a list's calls to its clock, and injects faults into them;
//   - [Race], which runs functions at the same moment, many times over;
//   - [CheckCounters], which checks that a list is consistent at the end of a test.
//
// Import kit by its name, so that a reader can tell the helpers from the library.
package kit
