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

// clockLog notes which timer fired and when.
type clockLog struct {
	clock *FakeClock
	lines []string
}

func (l *clockLog) note(name string) func() {
	return func() {
		l.lines = append(l.lines, fmt.Sprint(name, "@", l.clock.Now().Sub(kit.StartTime)))
	}
}

func newClockLog() (*FakeClock, *clockLog) {
	clock := NewFakeClock(kit.StartTime)
	return clock, &clockLog{clock: clock}
}

func TestFakeClock_FiresAtTheDueTimeAndNotAfterIt(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, log.note("timer"))
	clock.Advance(time.Second - 1)
	assert.Empty(t, log.lines)
	clock.Advance(1)
	assert.Equal(t, []string{"timer@1s"}, log.lines)
	clock.Advance(time.Hour)
	assert.Len(t, log.lines, 1, "a timer fires once")
}

func TestFakeClock_FiresAtDueTimesAndInOrderOfArming(t *testing.T) {
	clock, log := newClockLog()
	first := clock.AfterFunc(2*time.Second, log.note("was first"))
	clock.AfterFunc(3*time.Second, log.note("late"))
	clock.AfterFunc(2*time.Second, log.note("second"))
	clock.AfterFunc(time.Second, log.note("early"))
	clock.AfterFunc(4*time.Second, log.note("not due"))
	assert.True(t, first.Reset(2*time.Second)) // and goes to the end of its queue

	clock.Advance(time.Second - 1)
	assert.Empty(t, log.lines)
	clock.Advance(3 * time.Second)
	assert.Equal(t, []string{"early@1s", "second@2s", "was first@2s", "late@3s"}, log.lines)
	assert.Equal(t, kit.StartTime.Add(4*time.Second-1), clock.Now())
	assert.Equal(t, 1, clock.Armed())
}

// Each scene returns once the test has seen request 11, which another goroutine is adding.
func TestFakeClock_OneAdvanceEndsARequestThatTheTestHasSeen(t *testing.T) {
	for name, see := range map[string]func(s *fixture, t *testing.T){
		"in Len":         func(s *fixture, _ *testing.T) { spinUntil(func() bool { return s.Len() > 0 }) },
		"in its session": func(s *fixture, _ *testing.T) { spinUntil(func() bool { return s.session.Len() > 0 }) },
		"beside its own": func(s *fixture, t *testing.T) { assert.NoError(t, s.add(12, kit.Ignore[int])) },
	} {
		for _, shards := range []int{1, 16} {
			t.Run(fmt.Sprint(name, "/shards=", shards), func(t *testing.T) {
				onBoth(t, func(t *testing.T, build func(Options) *fixture) {
					var clock *FakeClock
					var s *fixture
					kit.Race(kit.Rounds(5_000), func() {
						clock = NewFakeClock(kit.StartTime)
						s = build(Options{Clock: clock, Timeout: time.Second, Shards: shards})
					}, func() {
						require.NotZero(t, s.Stats().TimedOut)
					}, func() {
						assert.NoError(t, s.add(11, kit.Ignore[int], InSession(s.session)))
					}, func() {
						see(s, t)
						clock.Advance(time.Second)
					})
				})
			})
		}
	}
}

func TestFakeClock_OneAdvanceEndsARequestWhoseMessageTheTestHasSeen(t *testing.T) {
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

// An Add with an earlier deadline arms the timer again while the clock moves from one timer to the
// next. That must not put the timer beyond the target.
func TestFakeClock_ConcurrentAddDoesNotHideAnEarlierRequestFromAdvance(t *testing.T) {
	var clock *FakeClock
	var l *WaitingList[int]
	kit.Race(kit.Rounds(5_000), func() {
		clock = NewFakeClock(kit.StartTime)
		clock.AfterFunc(3*time.Second, func() {}) // of another list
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

func TestFakeClock_RunRepeatsWithOneShard(t *testing.T) {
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
				note := func(out Outcome[string]) { order = append(order, out.Key) }
				for _, requests := range []int{5, quick.FullOrShort(5000, 500), 50} {
					for i := range requests {
						require.NoError(t, l.Add(fmt.Sprint(i), All(1), note))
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
				require.True(t, slices.Equal(first, simulate()), "the requests ended in another order")
			}
		})
	}
}

func TestFakeClock_ZeroValueStandsAtTheZeroTime(t *testing.T) {
	var clock FakeClock
	fired := false
	clock.AfterFunc(time.Second, func() { fired = true })
	clock.Advance(time.Second)
	assert.True(t, fired)
	assert.Equal(t, time.Time{}.Add(time.Second), clock.Now())
}

func TestFakeClock_NextIsUntilTheFirstTimerIsDue(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	next := func() string {
		d, armed := clock.Next()
		return fmt.Sprint(d, " ", armed)
	}
	assert.Equal(t, "0s false", next(), "none is armed")
	late := clock.AfterFunc(time.Minute, func() {})
	early := clock.AfterFunc(time.Second, func() { assert.Equal(t, "59s true", next(), "from its due time on") })
	assert.Equal(t, "1s true", next())
	clock.Advance(300 * time.Millisecond)
	assert.Equal(t, "700ms true", next())
	clock.AfterFunc(-time.Hour, func() { assert.Equal(t, "700ms true", next()) })
	assert.Equal(t, "0s true", next(), "due already")
	clock.Advance(0)
	assert.Equal(t, "700ms true", next())
	early.Reset(5 * time.Minute)
	assert.Equal(t, "59.7s true", next())
	late.Stop()
	assert.Equal(t, "5m0s true", next())
	early.Stop()
	assert.Equal(t, "0s false", next())
}

func TestFakeClock_WaitArmedSeesTheTimersOfALoopOnAnotherGoroutine(t *testing.T) {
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

func TestFakeClock_RunsWhatIsArmedMeanwhile(t *testing.T) {
	clock, log := newClockLog()
	var again Timer
	left := 3
	again = clock.AfterFunc(time.Second, func() {
		log.note("again")()
		clock.AfterFunc(0, log.note("at once"))
		clock.AfterFunc(-time.Hour, log.note("also at once"))
		clock.AfterFunc(500*time.Millisecond, log.note("between"))
		if left--; left > 0 {
			assert.False(t, again.Reset(time.Second), "it fired, so it does not wait")
		}
	})
	clock.Advance(3 * time.Second)
	assert.Equal(t, []string{
		"again@1s", "at once@1s", "also at once@1s", "between@1.5s",
		"again@2s", "at once@2s", "also at once@2s", "between@2.5s",
		"again@3s", "at once@3s", "also at once@3s",
	}, log.lines)
	assert.Equal(t, 1, clock.Armed(), "the last one between is beyond the target")
}

func TestFakeClock_DoesNotCallBeforeAfterFuncOrResetReturns(t *testing.T) {
	clock, log := newClockLog()
	timer := clock.AfterFunc(0, log.note("zero"))
	clock.AfterFunc(-time.Second, log.note("negative"))
	timer.Reset(-time.Second)
	assert.Empty(t, log.lines)
	assert.Equal(t, 2, clock.Armed())

	clock.Advance(0)
	assert.Equal(t, []string{"negative@0s", "zero@0s"}, log.lines)
	clock.Advance(0)
	assert.Len(t, log.lines, 2)

	clock.AfterFunc(time.Second, func() {
		inside := clock.AfterFunc(0, log.note("inside"))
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
	other := clock.AfterFunc(time.Hour, log.note("never"))
	clock.AfterFunc(time.Second, func() {
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now())
		assert.Equal(t, 1, clock.Armed())
		assert.True(t, other.Reset(time.Minute))
		assert.True(t, other.Stop())
		clock.AfterFunc(time.Second, log.note("new"))
	})
	clock.Advance(2 * time.Second)
	assert.Equal(t, []string{"new@2s"}, log.lines)
}

func TestFakeClock_AdvanceFromATimerOnlyMovesTheTarget(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, func() {
		clock.Advance(10 * time.Second)
		assert.Empty(t, log.lines, "the outer Advance runs what is due")
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now(), "now is the due time")
	})
	clock.AfterFunc(11*time.Second, log.note("due by the moved target"))
	clock.AfterFunc(13*time.Second, log.note("not due"))
	clock.Advance(2 * time.Second)
	assert.Equal(t, []string{"due by the moved target@11s"}, log.lines)
	assert.Equal(t, kit.StartTime.Add(12*time.Second), clock.Now(), "both are added")
}

func TestFakeClock_RefusesToGoBack(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, log.note("timer"))
	assert.PanicsWithValue(t, "waitlist: FakeClock.Advance: negative duration -1ns", func() { clock.Advance(-1) })
	assert.Equal(t, kit.StartTime, clock.Now())
	clock.Advance(time.Second)
	assert.Len(t, log.lines, 1)

	clock.AfterFunc(time.Second, func() { clock.Advance(-time.Second) })
	clock.AfterFunc(2*time.Second, log.note("later"))
	assert.Panics(t, func() { clock.Advance(2 * time.Second) }, "the timer's panic goes on")
	assert.Equal(t, []string{"timer@1s", "later@3s"}, log.lines)
}

// advanceFate is how a call of Advance ended.
type advanceFate struct {
	value  any // of its panic
	exited bool
}

// advanceOutcome advances on a goroutine of its own.
func advanceOutcome(clock *FakeClock, d time.Duration) (fate advanceFate) {
	done := make(chan bool)
	go func() {
		defer close(done)
		fate.exited = true
		func() {
			defer func() { fate.value = recover() }()
			clock.Advance(d)
		}()
		fate.exited = false // not reached by a goroutine that exits
	}()
	<-done
	return fate
}

func TestFakeClock_RunsTheRestAfterAPanicOrExit(t *testing.T) {
	const (
		panics = 'p' // with the number of the timer
		exits  = 'x'
	)
	for _, test := range []struct {
		timers string
		want   advanceFate
	}{
		{"ccc", advanceFate{}},
		{"pcc", advanceFate{value: 0}},
		{"cpc", advanceFate{value: 1}},
		{"ccp", advanceFate{value: 2}},
		{"cpcpp", advanceFate{value: 1}},
		{"xcc", advanceFate{exited: true}},
		{"ccx", advanceFate{exited: true}},
		{"xxcxx", advanceFate{exited: true}},
		{"cpcxc", advanceFate{value: 1, exited: true}},
		{"cxcpc", advanceFate{value: 3, exited: true}},
		{"xpxpxpc", advanceFate{value: 1, exited: true}},
		{"ppxxpp", advanceFate{value: 0, exited: true}},
	} {
		t.Run("timers="+test.timers, func(t *testing.T) {
			clock, log := newClockLog()
			var want []string
			for i, kind := range test.timers {
				due := time.Duration(i) * time.Second
				name := fmt.Sprint(i)
				want = append(want, fmt.Sprint(name, "@", due))
				clock.AfterFunc(due, func() {
					log.note(name)()
					switch kind {
					case panics:
						panic(i)
					case exits:
						runtime.Goexit()
					}
				})
			}
			assert.Equal(t, test.want, advanceOutcome(clock, time.Minute))
			assert.Equal(t, want, log.lines)
			assert.Equal(t, kit.StartTime.Add(time.Minute), clock.Now(), "it arrives before the panic goes on")

			clock.AfterFunc(time.Second, log.note("next"))
			assert.Equal(t, advanceFate{}, advanceOutcome(clock, time.Second), "the clock still works")
			assert.Equal(t, "next@1m1s", log.lines[len(log.lines)-1])
		})
	}
}

func TestFakeClock_RunsWhatAPanickingTimerArmed(t *testing.T) {
	clock, log := newClockLog()
	clock.AfterFunc(time.Second, func() {
		clock.AfterFunc(0, log.note("armed"))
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

func TestFakeClock_StackGrowsByOneLevelPerExit(t *testing.T) {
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
	assert.Equal(t, advanceFate{exited: true}, advanceOutcome(clock, time.Second))
	require.Len(t, depths, 300)
	perExit := depths[3+1] - depths[1]
	assert.Equal(t, depths[1]+99*perExit, depths[3*99+1])
	assert.Less(t, perExit, 10)
}

func TestFakeClock_AdvanceFromAnotherGoroutineDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, log := newClockLog()
		entered, leave, done := make(chan bool), make(chan bool), make(chan bool)
		clock.AfterFunc(time.Second, func() { close(entered); <-leave })
		clock.AfterFunc(3*time.Second, log.note("second"))
		go func() { clock.Advance(2 * time.Second); close(done) }()
		<-entered

		clock.Advance(time.Second) // would end the bubble in a deadlock if it waited
		assert.Equal(t, kit.StartTime.Add(time.Second), clock.Now())
		close(leave)
		<-done
		assert.Equal(t, []string{"second@3s"}, log.lines)
		assert.Equal(t, kit.StartTime.Add(3*time.Second), clock.Now())
	})
}

// What the comment of FakeClock says of contexts: a call that waits for a deadline on
// the clock goes on when another goroutine advances, unless Advance itself runs it.
func TestFakeClock_ACallbackThatWaitsForTheClockHoldsUpAdvance(t *testing.T) {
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
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // of the bubble
					defer cancel()
					returned := make(chan error, 1)
					require.NoError(t, l.Add("first", kit.MajorityOf3, func(Outcome[string]) {
						returned <- test.wait(ctx, l)
					}, Timeout(time.Second)))
					require.NoError(t, l.Add("second", kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second)))

					go clock.Advance(time.Second)
					synctest.Wait()
					require.Empty(t, returned)
					clock.Advance(time.Minute) // returns at once in either case
					synctest.Wait()
					if executor == nil {
						require.Empty(t, returned, "the Advance that could wake it waits for it")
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

// TestFakeClock_DoesWhatPackageTimeDoes plays the same random script on package
// time, in a bubble, and on a FakeClock: the same timers have to fire at the
// same times, and the same calls of Stop and Reset to find one waiting.
func TestFakeClock_DoesWhatPackageTimeDoes(t *testing.T) {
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
