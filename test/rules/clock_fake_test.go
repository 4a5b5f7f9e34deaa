package rules

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// A clockLog records which timers fired, and when.
type clockLog struct {
	clock *FakeClock
	lines []string
}

func (l *clockLog) record(name string) func() {
	return func() {
		l.lines = append(l.lines, fmt.Sprint(name, "@", l.clock.Now().Sub(kit.StartTime)))
	}
}

func newClockLog() (*FakeClock, *clockLog) {
	clock := NewFakeClock(kit.StartTime)
	return clock, &clockLog{clock: clock}
}

func TestFakeClock_TimerFiresOnceAtExactlyItsDueTime(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, log.record("timer"))
	clock.Advance(time.Second - 1)
	assert.Empty(t, log.lines)
	clock.Advance(1)
	assert.Equal(t, []string{"timer@1s"}, log.lines)
	clock.Advance(time.Hour)
	assert.Len(t, log.lines, 1, "the timer must fire only once")
}

func TestFakeClock_TimersFireByDueTimeAndThenInTheOrderArmed(t *testing.T) {
	clock, log := newClockLog()
	first := clock.AfterFunc(2*time.Second, log.record("was first"))
	clock.AfterFunc(3*time.Second, log.record("late"))
	clock.AfterFunc(2*time.Second, log.record("second"))
	clock.AfterFunc(time.Second, log.record("early"))
	clock.AfterFunc(4*time.Second, log.record("not due"))
	// Reset puts this timer after the other timer that is due at 2 s.
	assert.True(t, first.Reset(2*time.Second))

	clock.Advance(time.Second - 1)
	assert.Empty(t, log.lines)
	clock.Advance(3 * time.Second)
	assert.Equal(t, []string{"early@1s", "second@2s", "was first@2s", "late@3s"}, log.lines)
	assert.Equal(t, kit.StartTime.Add(4*time.Second-1), clock.Now())
	assert.Equal(t, 1, clock.Armed())
}

// Another goroutine is adding request 11. Each case returns as soon as it has observed a request,
// or has added one itself. A single Advance must then cause a timeout.
func TestFakeClock_AdvanceExpiresARequestAsSoonAsItIsVisible(t *testing.T) {
	for name, observe := range map[string]func(f *fixture, t *testing.T){
		"visible in Len":         func(f *fixture, _ *testing.T) { spinUntil(func() bool { return f.Len() > 0 }) },
		"visible in Session.Len": func(f *fixture, _ *testing.T) { spinUntil(func() bool { return f.session.Len() > 0 }) },
		"added by the caller":    func(f *fixture, t *testing.T) { assert.NoError(t, f.add(12, kit.Ignore[int])) },
	} {
		for _, shards := range []int{1, 16} {
			t.Run(fmt.Sprint(name, "/shards=", shards), func(t *testing.T) {
				onBoth(t, func(t *testing.T, build func(Options) *fixture) {
					var clock *FakeClock
					var f *fixture
					kit.Race(kit.Rounds(5_000), func() {
						clock = NewFakeClock(kit.StartTime)
						f = build(Options{Clock: clock, Timeout: time.Second, Shards: shards})
					}, func() {
						require.NotZero(t, f.Stats().TimedOut)
					}, func() {
						assert.NoError(t, f.add(11, kit.Ignore[int], InSession(f.session)))
					}, func() {
						observe(f, t)
						clock.Advance(time.Second)
					})
				})
			})
		}
	}
}

func TestFakeClock_AdvanceExpiresARequestAsSoonAsOutboxYieldsItsMessage(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, Timeout: time.Second})
	next, stop := iter.Pull(Outbox[string](t.Context(), l, 1))
	defer stop()
	kit.Race(kit.Rounds(5_000), func() {}, func() {
		require.Zero(t, l.Len())
	}, func() {
		assert.NoError(t, l.Add(1, All(1), kit.Ignore[int], Message("write")))
	}, func() {
		next()
		clock.Advance(time.Second)
	})
}

// One goroutine adds a request, while another advances the clock past the request's deadline.
func TestFakeClock_NowInACallbackIsLateOnlyForARequestThatTheTestHasNotSeen(t *testing.T) {
	for _, seen := range []bool{true, false} {
		var clock *FakeClock
		var l *WaitingList[int]
		var lateness []time.Duration
		done := func(out Outcome[int]) { lateness = append(lateness, clock.Now().Sub(out.Since)-time.Second) }
		kit.Race(kit.Rounds(5_000), func() {
			clock, lateness = NewFakeClock(kit.StartTime), nil
			l = New[int](Options{Clock: clock, Timeout: time.Second})
		}, func() {
			if seen {
				require.Equal(t, []time.Duration{0}, lateness)
				return
			}
			clock.Advance(time.Second)
			require.Len(t, lateness, 1, "the next Advance must end the request")
			require.GreaterOrEqual(t, lateness[0], time.Duration(0))
		}, func() {
			assert.NoError(t, l.Add(1, All(1), done))
		}, func() {
			spinUntil(func() bool { return !seen || l.Len() > 0 })
			clock.Advance(time.Minute)
		})
	}
}

// While Advance is running, an Add with a shorter timeout resets the list's timer. The reset must
// not delay the timer past the end of that Advance, or request 1 would stay parked.
func TestFakeClock_ConcurrentAddDoesNotHideAnEarlierRequestFromAdvance(t *testing.T) {
	var clock *FakeClock
	var l *WaitingList[int]
	kit.Race(kit.Rounds(5_000), func() {
		clock = NewFakeClock(kit.StartTime)
		clock.AfterFunc(3*time.Second, func() {}) // makes Advance move the clock in two steps
		l = New[int](Options{Clock: clock, Shards: 2})
		require.NoError(t, l.Add(1, All(1), kit.Ignore[int], Timeout(5*time.Second)))
	}, func() {
		require.False(t, l.Has(1))
	}, func() {
		assert.NoError(t, l.Add(2, All(1), kit.Ignore[int], Timeout(4*time.Second)))
	}, func() {
		clock.Advance(5 * time.Second)
	})
}

func spinUntil(done func() bool) {
	for !done() {
		runtime.Gosched()
	}
}

func TestFakeClock_SimulationIsDeterministicWithOneShard(t *testing.T) {
	for name, endTogether := range map[string]func(*WaitingList[string], *FakeClock){
		"timeout":  func(_ *WaitingList[string], clock *FakeClock) { clock.Advance(time.Second) },
		"PeerDown": func(l *WaitingList[string], _ *FakeClock) { l.PeerDown(1, kit.ErrTest); l.PeerUp(1) },
		"FailAll":  func(l *WaitingList[string], _ *FakeClock) { l.FailAll(kit.ErrTest) },
	} {
		t.Run(name, func(t *testing.T) {
			seed := kit.Seed(t)
			simulate := func() (order []string) {
				random, clock := rand.New(rand.NewPCG(seed, 0)), new(FakeClock)
				l := New[string](Options{Timeout: time.Second, Clock: clock, Shards: 1})
				record := func(out Outcome[string]) { order = append(order, out.Key) }
				for _, requests := range []int{5, quick.FullOrShort(5000, 500), 50} {
					for i := range requests {
						require.NoError(t, l.Add(fmt.Sprint(i), All(1), record))
						if random.IntN(3) == 0 { // leaves a free slot for a later request
							l.Ack(fmt.Sprint(random.IntN(i+1)), 1)
						}
					}
					endTogether(l, clock)
					require.Zero(t, l.Len())
				}
				return order
			}
			first := simulate()
			for range quick.FullOrShort(20, 4) {
				require.True(t, slices.Equal(first, simulate()), "the same seed ended the requests in a different order")
			}
		})
	}
}

func TestFakeClock_ZeroValueStartsAtTheZeroTime(t *testing.T) {
	var clock FakeClock
	fired := false
	clock.AfterFunc(time.Second, func() { fired = true })
	clock.Advance(time.Second)
	assert.True(t, fired)
	assert.Equal(t, time.Time{}.Add(time.Second), clock.Now())
}

func TestFakeClock_NextReturnsTheTimeUntilTheEarliestTimer(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	next := func() string {
		d, armed := clock.Next()
		return fmt.Sprint(d, " ", armed)
	}
	assert.Equal(t, "0s false", next(), "no timer is pending yet")
	late := clock.AfterFunc(time.Minute, func() {})
	early := clock.AfterFunc(time.Second, func() { assert.Equal(t, "59s true", next(), "Next must count from the running timer's due time") })
	assert.Equal(t, "1s true", next())
	clock.Advance(300 * time.Millisecond)
	assert.Equal(t, "700ms true", next())
	clock.AfterFunc(-time.Hour, func() { assert.Equal(t, "700ms true", next()) })
	assert.Equal(t, "0s true", next(), "a timer with a negative duration must be due now")
	clock.Advance(0)
	assert.Equal(t, "700ms true", next())
	early.Reset(5 * time.Minute)
	assert.Equal(t, "59.7s true", next())
	late.Stop()
	assert.Equal(t, "5m0s true", next())
	early.Stop()
	assert.Equal(t, "0s false", next())

	late.Reset(time.Minute)
	early.Reset(time.Second)
	clock.Advance(2 * time.Second) // runs the function of early
	assert.Equal(t, "58s true", next())
}

func TestFakeClock_WaitArmedWaitsForATimerFromAnotherGoroutine(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	ticks := make(chan struct{})
	go func() {
		defer close(ticks)
		for range 100 {
			fired := make(chan struct{})
			clock.AfterFunc(time.Second, func() { close(fired) })
			<-fired
		}
	}()
	for range 100 {
		require.NoError(t, clock.WaitArmed(t.Context(), 1))
		clock.Advance(time.Second)
	}
	<-ticks
	assert.Equal(t, kit.StartTime.Add(100*time.Second), clock.Now())
	assert.Zero(t, clock.Armed())
}

func TestFakeClock_AdvanceFiresTimersThatOtherTimersArm(t *testing.T) {
	clock, log := newClockLog()
	var again Timer
	left := 3
	again = clock.AfterFunc(time.Second, func() {
		log.record("again")()
		clock.AfterFunc(0, log.record("at once"))
		clock.AfterFunc(-time.Hour, log.record("also at once"))
		clock.AfterFunc(500*time.Millisecond, log.record("between"))
		if left--; left > 0 {
			assert.False(t, again.Reset(time.Second), "Reset must return false for a timer that has fired")
		}
	})
	clock.Advance(3 * time.Second)
	assert.Equal(t, []string{
		"again@1s", "at once@1s", "also at once@1s", "between@1.5s",
		"again@2s", "at once@2s", "also at once@2s", "between@2.5s",
		"again@3s", "at once@3s", "also at once@3s",
	}, log.lines)
	assert.Equal(t, 1, clock.Armed(), "the timer that is due at 3.5s must still be pending")
}

func TestFakeClock_AfterFuncAndResetNeverFireSynchronously(t *testing.T) {
	clock, log := newClockLog()
	timer := clock.AfterFunc(0, log.record("zero"))
	clock.AfterFunc(-time.Second, log.record("negative"))
	timer.Reset(-time.Second)
	assert.Empty(t, log.lines)
	assert.Equal(t, 2, clock.Armed())

	clock.Advance(0)
	assert.Equal(t, []string{"negative@0s", "zero@0s"}, log.lines)
	clock.Advance(0)
	assert.Len(t, log.lines, 2)

	clock.AfterFunc(time.Second, func() {
		inside := clock.AfterFunc(0, log.record("inside"))
		before := len(log.lines)
		inside.Reset(0)
		clock.Advance(0)
		assert.Len(t, log.lines, before)
	})
	clock.Advance(time.Second)
	assert.Equal(t, "inside@1s", log.lines[len(log.lines)-1])
}

func TestFakeClock_HoldsNoLockWhileATimerRuns(t *testing.T) {
	clock, log := newClockLog()
	other := clock.AfterFunc(time.Hour, log.record("never"))
	clock.AfterFunc(time.Second, func() {
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now())
		assert.Equal(t, 1, clock.Armed())
		assert.True(t, other.Reset(time.Minute))
		assert.True(t, other.Stop())
		clock.AfterFunc(time.Second, log.record("new"))
	})
	clock.Advance(2 * time.Second)
	assert.Equal(t, []string{"new@2s"}, log.lines)
}

func TestFakeClock_NestedAdvanceExtendsTheOuterAdvance(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, func() {
		clock.Advance(10 * time.Second)
		assert.Empty(t, log.lines, "the nested Advance must not fire timers")
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now(), "Now must remain the running timer's due time")
	})
	clock.AfterFunc(11*time.Second, log.record("due by the moved target"))
	clock.AfterFunc(13*time.Second, log.record("not due"))
	clock.Advance(2 * time.Second)
	assert.Equal(t, []string{"due by the moved target@11s"}, log.lines)
	assert.Equal(t, kit.StartTime.Add(12*time.Second), clock.Now(), "the clock must move by the sum of both durations")
}

func TestFakeClock_AdvancePanicsOnANegativeDuration(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, log.record("timer"))
	assert.PanicsWithValue(t, "waitlist: FakeClock.Advance: negative duration -1ns", func() { clock.Advance(-1) })
	assert.Equal(t, kit.StartTime, clock.Now())
	clock.Advance(time.Second)
	assert.Len(t, log.lines, 1)

	clock.AfterFunc(time.Second, func() { clock.Advance(-time.Second) })
	clock.AfterFunc(2*time.Second, log.record("later"))
	assert.Panics(t, func() { clock.Advance(2 * time.Second) }, "the panic of the nested Advance must propagate")
	assert.Equal(t, []string{"timer@1s", "later@3s"}, log.lines)
}

// An advanceResult says whether a call of Advance panicked, exited its goroutine, or did both.
type advanceResult struct {
	value  any // the panic value, or nil
	exited bool
}

// advanceAndRecover calls Advance on a new goroutine, and reports how the call ended.
func advanceAndRecover(clock *FakeClock, d time.Duration) (result advanceResult) {
	done := make(chan bool)
	go func() {
		defer close(done)
		result.exited = true
		func() {
			defer func() { result.value = recover() }()
			clock.Advance(d)
		}()
		result.exited = false // runtime.Goexit skips this line
	}()
	<-done
	return result
}

func TestFakeClock_RemainingTimersFireAfterAPanicOrGoexit(t *testing.T) {
	// Each letter in a case says what one timer's function does. With 'c' the function returns.
	const (
		panics = 'p' // the panic value is the timer's index
		exits  = 'x'
	)
	for _, test := range []struct {
		timers string
		want   advanceResult
	}{
		{"ccc", advanceResult{}},
		{"pcc", advanceResult{value: 0}},
		{"cpc", advanceResult{value: 1}},
		{"ccp", advanceResult{value: 2}},
		{"cpcpp", advanceResult{value: 1}},
		{"xcc", advanceResult{exited: true}},
		{"ccx", advanceResult{exited: true}},
		{"xxcxx", advanceResult{exited: true}},
		{"cpcxc", advanceResult{value: 1, exited: true}},
		{"cxcpc", advanceResult{value: 3, exited: true}},
		{"xpxpxpc", advanceResult{value: 1, exited: true}},
		{"ppxxpp", advanceResult{value: 0, exited: true}},
	} {
		t.Run("timers="+test.timers, func(t *testing.T) {
			clock, log := newClockLog()
			var want []string
			for i, kind := range test.timers {
				due := time.Duration(i) * time.Second
				name := fmt.Sprint(i)
				want = append(want, fmt.Sprint(name, "@", due))
				clock.AfterFunc(due, func() {
					log.record(name)()
					switch kind {
					case panics:
						panic(i)
					case exits:
						runtime.Goexit()
					}
				})
			}
			assert.Equal(t, test.want, advanceAndRecover(clock, time.Minute))
			assert.Equal(t, want, log.lines)
			assert.Equal(t, kit.StartTime.Add(time.Minute), clock.Now(), "the clock must reach its target despite a panic or exit")

			clock.AfterFunc(time.Second, log.record("next"))
			assert.Equal(t, advanceResult{}, advanceAndRecover(clock, time.Second), "the clock must remain usable")
			assert.Equal(t, "next@1m1s", log.lines[len(log.lines)-1])
		})
	}
}

func TestFakeClock_FiresATimerThatAPanickingTimerArmed(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, func() {
		clock.AfterFunc(0, log.record("armed"))
		clock.Advance(time.Second)
		panic("later")
	})
	assert.PanicsWithValue(t, "later", func() { clock.Advance(time.Second) })
	assert.Equal(t, []string{"armed@1s"}, log.lines)
	assert.Equal(t, kit.StartTime.Add(2*time.Second), clock.Now())
}

func TestFakeClock_StackDoesNotGrowWithPanics(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	n := quick.FullOrShort(1000, 50)
	var depths []int
	frames := make([]uintptr, 4096)
	for range n {
		clock.AfterFunc(time.Second, func() {
			depths = append(depths, runtime.Callers(0, frames))
			panic("again")
		})
	}
	assert.Panics(t, func() { clock.Advance(time.Second) })
	require.Len(t, depths, n)
	assert.Equal(t, depths[1], depths[n-1])
}

func TestFakeClock_StackGrowsByAFewFramesPerGoexit(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	var depths []int
	frames := make([]uintptr, 4096)
	for i := range 300 {
		clock.AfterFunc(time.Second, func() {
			depths = append(depths, runtime.Callers(0, frames))
			if i%3 == 0 {
				runtime.Goexit()
			}
		})
	}
	assert.Equal(t, advanceResult{exited: true}, advanceAndRecover(clock, time.Second))
	require.Len(t, depths, 300)
	perExit := depths[3+1] - depths[1]
	assert.Equal(t, depths[1]+99*perExit, depths[3*99+1])
	assert.Less(t, perExit, 10)
}

func TestFakeClock_AdvanceReturnsImmediatelyDuringAnotherAdvance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, log := newClockLog()
		entered, leave, done := make(chan bool), make(chan bool), make(chan bool)
		clock.AfterFunc(time.Second, func() { close(entered); <-leave })
		clock.AfterFunc(3*time.Second, log.record("second"))
		go func() { clock.Advance(2 * time.Second); close(done) }()
		<-entered

		clock.Advance(time.Second) // if this call blocked, synctest would report a deadlock
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now())
		close(leave)
		<-done
		assert.Equal(t, []string{"second@3s"}, log.lines)
		assert.Equal(t, kit.StartTime.Add(3*time.Second), clock.Now())
	})
}

// The callback of a timeout calls Wait or Shutdown, which needs the clock to move further. Without
// an Executor, that callback runs inside Advance, so the clock is stuck until ctx ends.
func TestFakeClock_CallbackThatWaitsForTheClockBlocksAdvanceWithoutAnExecutor(t *testing.T) {
	for _, test := range []struct {
		name string
		wait func(ctx context.Context, l *WaitingList[string]) error
	}{
		{"Shutdown", func(ctx context.Context, l *WaitingList[string]) error { return l.Shutdown(ctx) }},
		{"Wait", func(ctx context.Context, l *WaitingList[string]) error {
			out, err := l.Wait(ctx, "waited for", kit.MajorityOf3, nil, Timeout(time.Second))
			if err != nil && out.End == EndTimedOut {
				return nil
			}
			return err
		}},
	} {
		for _, executor := range []func(func()){nil, func(run func()) { go run() }} {
			t.Run(fmt.Sprint(test.name, "/inline=", executor == nil), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					clock := NewFakeClock(kit.StartTime)
					l := New[string](Options{Clock: clock, Executor: executor})
					// This timeout follows the time of synctest, not the FakeClock.
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					returned := make(chan error, 1)
					require.NoError(t, l.Add("first", kit.MajorityOf3, func(Outcome[string]) {
						returned <- test.wait(ctx, l)
					}, Timeout(time.Second)))
					require.NoError(t, l.Add("second", kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second)))

					go clock.Advance(time.Second)
					synctest.Wait()
					require.Empty(t, returned)
					clock.Advance(time.Minute) // does not block, with or without an Executor
					synctest.Wait()
					if executor == nil {
						require.Empty(t, returned, "the callback blocks the first Advance, so it must still be waiting")
						require.Equal(t, kit.StartTime.Add(time.Second), clock.Now())
						time.Sleep(time.Hour)
						require.ErrorIs(t, <-returned, context.DeadlineExceeded)
					} else {
						require.NoError(t, <-returned)
					}
					synctest.Wait()
					require.Equal(t, kit.StartTime.Add(time.Minute+time.Second), clock.Now())
					require.NoError(t, l.Close())
				})
			})
		}
	}
}

// playClockScript creates, stops and resets timers at random, and returns a log of the results.
func playClockScript(clock Clock, seed uint64, start time.Time, advance func(time.Duration)) (log []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	var mu sync.Mutex // package time runs each timer's function on a new goroutine
	record := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		log = append(log, fmt.Sprintf("%v: ", clock.Now().Sub(start))+fmt.Sprintf(format, args...))
	}
	// A unique offset keeps two timers from being due at the same time, since package time fires
	// such timers in no particular order.
	unique := time.Duration(0)
	randomDelay := func() time.Duration {
		unique++
		return time.Duration(random.IntN(100))*time.Millisecond + unique
	}
	var timers []Timer
	for range 200 {
		name := len(timers)
		pick := func() (int, Timer) { i := random.IntN(name); return i, timers[i] }
		switch action := random.IntN(6); {
		case name == 0 || action == 0:
			timers = append(timers, clock.AfterFunc(randomDelay(), func() { record("%d fired", name) }))
		case action == 1: // create a timer that resets itself once
			d, more := randomDelay(), randomDelay()
			left := 2
			var self Timer
			mu.Lock()
			self = clock.AfterFunc(d, func() {
				record("%d fired", name)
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
			record("stop %d: %v", i, timer.Stop())
		case action == 3:
			i, timer := pick()
			record("reset %d: %v", i, timer.Reset(randomDelay()))
		default:
			advance(randomDelay() / 4)
		}
	}
	advance(time.Second)
	return log
}

// The same random operations run on package time, under synctest, and on a FakeClock. The timers
// must fire at the same times, and Stop and Reset must return the same results.
func TestFakeClock_TimersBehaveLikeThoseOfPackageTime(t *testing.T) {
	for seed := range uint64(quick.FullOrShort(50, 5)) {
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
