package rules

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	. "github.com/waitlist-go/waitlist"
)

func TestSystemClock_UsesPackageTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := SystemClock()
		assert.True(t, clock == SystemClock(), "all results of SystemClock must be equal")
		start := clock.Now()
		assert.Equal(t, time.Now(), start)
		var fired time.Duration
		timer := clock.AfterFunc(time.Hour, func() { fired = clock.Now().Sub(start) })
		assert.True(t, timer.Reset(2*time.Hour))
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		assert.Equal(t, 2*time.Hour, fired)
		assert.False(t, timer.Stop())
	})
}
