package rules

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

func TestSystemClock_IsPackageTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := SystemClock()
		assert.True(t, clock == SystemClock(), "all values are equal")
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

// Two deadlines a nanosecond apart: the second sweep comes when the interval is over, and no later.
func TestSystemClock_SweepsAreAnIntervalApart(t *testing.T) {
	for _, clock := range []Clock{nil, SystemClock()} {
		for interval, want := range map[time.Duration]time.Duration{0: time.Millisecond, time.Second: time.Second} {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{Clock: clock, SweepInterval: interval})
				start, ended := time.Now(), make(chan time.Duration, 2)
				for key := range 2 {
					require.NoError(t, l.Add(key, All(1), func(Outcome[int]) { ended <- time.Since(start) }, Timeout(time.Minute/2+time.Duration(key))))
				}
				p, _ := l.Get(1)
				require.True(t, p.Since.Equal(start))
				require.Equal(t, time.Minute/2, <-ended)
				require.Equal(t, time.Minute/2+want, <-ended)
				require.NoError(t, l.Close())
			})
		}
	}
}
