package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// parkedOne is a ledger with one request that was parked, and the books that a sound list has after it was ended.
func parkedOne() (*ledger, *request, waitlist.Stats) {
	l := &ledger{faults: newFaults(), totals: &totals{}}
	r := &request{ledger: l}
	r.returned(nil)
	return l, r, waitlist.Stats{Added: 1, Reached: 1}
}

func reached(r *request) { r.ended(waitlist.EndReached, nil, nil, waitlist.Tally{}) }

func TestLedger_FindsNothingInASoundList(t *testing.T) {
	l, r, books := parkedOne()
	reached(r)
	require.NoError(t, l.compare(books, false))
	require.NoError(t, l.err)
}

func TestLedger_FindsARequestThatIsEndedTwice(t *testing.T) {
	l, r, _ := parkedOne()
	reached(r)
	reached(r)
	require.ErrorContains(t, l.err, "ended 2 times")
}

func TestLedger_FindsARequestThatIsNeverEnded(t *testing.T) {
	l, _, books := parkedOne()
	require.ErrorContains(t, l.compare(books, false), "1 have ended as reached, and 0 were told so")
	require.ErrorContains(t, l.compare(waitlist.Stats{Added: 1}, false), "requests parked and ended")
}

func TestLedger_FindsARefusedRequestThatIsEnded(t *testing.T) {
	l := &ledger{faults: newFaults(), totals: &totals{}}
	r := &request{ledger: l}
	r.returned(waitlist.ErrNotParked)
	reached(r)
	require.ErrorContains(t, l.err, "was refused, and ended")
}

func TestLedger_FindsACallAfterDone(t *testing.T) {
	l, r, _ := parkedOne()
	l.over.Store(true)
	reached(r)
	require.ErrorContains(t, l.err, "after Done")
}

func TestClaim_FindsAnEndThatItsCallHasNotSaid(t *testing.T) {
	c := &claims{faults: newFaults()}
	c.does(waitlist.EndFailed, func(c *claim) int {
		c.hear(waitlist.EndFailed)
		return 0
	})
	require.ErrorContains(t, c.err, "ended 0 as failed, and 1 were told so")
}

func TestClaim_FindsAnEndThatNobodyWasTold(t *testing.T) {
	c := &claims{faults: newFaults()}
	c.decides(waitlist.EndCompleted, func(*claim) bool { return true })
	require.EqualValues(t, 1, c.open.Load())
}

func TestClaim_FindsAnotherEndThanItsOwn(t *testing.T) {
	c := &claims{faults: newFaults()}
	c.decides(waitlist.EndCompleted, func(c *claim) bool {
		c.hear(waitlist.EndFailed)
		return true
	})
	require.ErrorContains(t, c.err, "ends as completed has ended a request as failed")
}

func TestLedger_FindsAnUnreachableRequestWithoutACause(t *testing.T) {
	l, r, _ := parkedOne()
	r.ended(waitlist.EndUnreachable, waitlist.ErrUnreachable, nil, waitlist.Tally{})
	require.ErrorContains(t, l.err, "cause")
}
