package recipes

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/waitlist-go/waitlist"
)

func TestSilentPeerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour})
		out, err := writes.Wait(t.Context(), 42, waitlist.All(1), nil)
		if out.End != waitlist.EndTimedOut {
			t.Fatalf("got %v (%v), want a timeout", out.End, err)
		}
	})
}
