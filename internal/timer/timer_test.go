package timer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Two Adds have both found no timer armed, and the one with the later deadline gets the lock second.
func TestArm_ALaterDeadlineDoesNotPostponeTheTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timer Timer
		fired := make(chan int64)
		timer.Init(nil, 0, func() { fired <- timer.Now() })
		timer.armEarlier(1)
		timer.armEarlier(2)
		require.EqualValues(t, 1, <-fired)
	})
}

func TestStop_ReportsAFiringItCannotPreventAndIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timer Timer
		fired := make(chan struct{})
		timer.Init(nil, 0, func() { fired <- struct{}{} })
		timer.Arm(1)
		<-fired
		timer.Stop()
		require.True(t, timer.Firing())
		timer.BeginTimedSweep(timer.Now())
		require.False(t, timer.Firing())
		timer.Arm(2)
		select {
		case <-fired:
			t.Fatal("fired after Stop")
		case <-time.After(time.Hour):
		}
	})
}
