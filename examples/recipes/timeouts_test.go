package recipes

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
)

func TestWriteTimesOut(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	clock := waitlist.NewFakeClock(time.Now())
	writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour, Clock: clock})
	var replies []error
	require.NoError(t, writes.Add(42, waitlist.All(1, 2), func(out waitlist.Outcome[uint64]) {
		replies = append(replies, out.Err)
	}))
	writes.Ack(42, 1)
	clock.Advance(time.Hour) // the callback runs here
	writes.Ack(42, 2)        // too late
	require.Len(t, replies, 1)
	require.ErrorIs(t, replies[0], waitlist.ErrTimeout)
}

func TestSilentPeerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour})
		out, err := writes.Wait(t.Context(), 42, waitlist.All(1), nil)
		if out.End != waitlist.EndTimedOut {
			t.Fatalf("got %v (%v), want a timeout", out.End, err)
		}
	})
}
