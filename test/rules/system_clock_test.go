package rules

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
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

// TestFakeClock_DoesWhatPackageTimeDoes plays the same random script on package
// time, in a bubble, and on a FakeClock: the same timers have to fire at the
// same times, and the same calls of Stop and Reset to find one waiting.
func TestFakeClock_DoesWhatPackageTimeDoes(t *testing.T) {
	for seed := range uint64(Sized(50, 5)) {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			fake := NewFakeClock(start)
			want := playClockScript(SystemClock(), seed, start, func(d time.Duration) {
				time.Sleep(d)
				synctest.Wait()
			})
			got := playClockScript(fake, seed, start, func(d time.Duration) {
				fake.Advance(d)
			})
			require.Equal(t, want, got, "seed %d", seed)
		})
	}
}

func playClockScript(clock Clock, seed uint64, start time.Time, advance func(time.Duration)) (log []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	var mu sync.Mutex // package time fires on goroutines of its own
	note := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		log = append(log, fmt.Sprintf("%v: ", clock.Now().Sub(start))+fmt.Sprintf(format, args...))
	}
	unique := time.Duration(0) // no two timers are due together: package time has no order for them
	some := func() time.Duration {
		unique++
		return time.Duration(random.IntN(100))*time.Millisecond + unique
	}
	var timers []Timer
	for range 200 {
		name := len(timers)
		pick := func() (int, Timer) { i := random.IntN(name); return i, timers[i] }
		switch action := random.IntN(6); {
		case name == 0 || action == 0:
			timers = append(timers, clock.AfterFunc(some(), func() { note("%d fired", name) }))
		case action == 1: // arms itself once more
			d, more := some(), some()
			left := 2
			var self Timer
			mu.Lock()
			self = clock.AfterFunc(d, func() {
				note("%d fired", name)
				mu.Lock()
				defer mu.Unlock()
				if left--; left > 0 {
					self.Reset(more)
				}
			})
			mu.Unlock()
			timers = append(timers, self)
		case action == 2:
			i, timer := pick()
			note("stop %d: %v", i, timer.Stop())
		case action == 3:
			i, timer := pick()
			note("reset %d: %v", i, timer.Reset(some()))
		default:
			advance(some() / 4)
		}
	}
	advance(time.Second)
	return log
}
