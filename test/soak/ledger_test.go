package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// ledgerWithOneRequest returns a ledger with one parked request, and the Stats that a correct list
// has after that request succeeds.
func ledgerWithOneRequest() (*ledger, *request, waitlist.Stats) {
	l := &ledger{violations: newViolations(), totals: &totals{}}
	r := &request{ledger: l}
	r.recordReturn(nil)
	return l, r, waitlist.Stats{Added: 1, Reached: 1}
}

func recordReached(r *request) { r.recordOutcome(waitlist.EndReached, nil, nil, waitlist.Tally{}) }

func TestSoakLedger_AcceptsACorrectList(t *testing.T) {
	l, r, stats := ledgerWithOneRequest()
	recordReached(r)
	require.NoError(t, l.compare(stats, false))
	require.NoError(t, l.err)
}

func TestSoakLedger_DetectsARequestThatEndsTwice(t *testing.T) {
	l, r, _ := ledgerWithOneRequest()
	recordReached(r)
	recordReached(r)
	require.ErrorContains(t, l.err, "ended 2 times")
}

func TestSoakLedger_DetectsARequestThatNeverEnds(t *testing.T) {
	l, _, stats := ledgerWithOneRequest()
	require.ErrorContains(t, l.compare(stats, false), "Stats counts 1 requests as reached, but 0 received that outcome")
	require.ErrorContains(t, l.compare(waitlist.Stats{Added: 1}, false), "requests parked and ended")
}

func TestSoakLedger_DetectsAnOutcomeForARejectedRequest(t *testing.T) {
	l := &ledger{violations: newViolations(), totals: &totals{}}
	r := &request{ledger: l}
	r.recordReturn(waitlist.ErrNotParked)
	recordReached(r)
	require.ErrorContains(t, l.err, "was rejected, but also ended")
}

func TestSoakLedger_DetectsACallbackAfterDone(t *testing.T) {
	l, r, _ := ledgerWithOneRequest()
	l.doneClosed.Store(true)
	recordReached(r)
	require.ErrorContains(t, l.err, "after Done")
}

func TestSoakCallTracker_DetectsMoreOutcomesThanTheCallReported(t *testing.T) {
	c := &callTracker{violations: newViolations()}
	c.trackCount(waitlist.EndFailed, func(c *trackedCall) int {
		c.recordOutcome(waitlist.EndFailed)
		return 0
	})
	require.ErrorContains(t, c.err, "ended 0 requests as failed, but 1 received that outcome")
}

func TestSoakCallTracker_CountsAReportedEndWithoutAnOutcomeAsPending(t *testing.T) {
	c := &callTracker{violations: newViolations()}
	c.trackBool(waitlist.EndCompleted, func(*trackedCall) bool { return true })
	require.EqualValues(t, 1, c.pending.Load())
}

func TestSoakCallTracker_DetectsAnOutcomeWithTheWrongEnd(t *testing.T) {
	c := &callTracker{violations: newViolations()}
	c.trackBool(waitlist.EndCompleted, func(c *trackedCall) bool {
		c.recordOutcome(waitlist.EndFailed)
		return true
	})
	require.ErrorContains(t, c.err, "should end requests as completed ended one as failed")
}

func TestSoakLedger_DetectsAnUnreachableRequestWithoutACause(t *testing.T) {
	l, r, _ := ledgerWithOneRequest()
	r.recordOutcome(waitlist.EndUnreachable, waitlist.ErrUnreachable, nil, waitlist.Tally{})
	require.ErrorContains(t, l.err, "cause")
}
