package pipeline

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// A bubble cannot pause the process, so this test runs the detector on a goroutine that sleeps instead.
func TestStall_PauseOfThisProcessIsNotHeldAgainstThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		stall, owing := newStallDetector(timeout), debtState{unanswered: 1}
		ticker := time.NewTicker(stall.interval)
		defer ticker.Stop()
		<-ticker.C
		stall.tick(owing)

		time.Sleep(time.Hour)
		resumed := time.Now()
		for <-ticker.C; !stall.tick(owing); <-ticker.C {
		}
		assert.InEpsilon(t, timeout, time.Since(resumed), 0.15)
	})
}
