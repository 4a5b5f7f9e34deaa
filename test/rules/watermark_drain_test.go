package rules

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// While the first Advance is in a callback, a second Advance completes 1,999 more requests. The
// first runs a limited number of their callbacks, and hands the rest to a temporary goroutine. That
// goroutine keeps the order even if callbacks panic or call Goexit, and Done waits for it.
func TestAdvance_HandsExcessCallbacksToAGoroutine(t *testing.T) {
	const last = 2000
	panics := 0
	list := NewWatermarkList(0, Options{
		Timeout:     time.Hour,
		ManualSweep: true, OnPanic: func(any, any, []byte) { panics++ },
	})
	begun, resume, returned := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var order []int
	add := func(index int, then func()) {
		require.NoError(t, list.Add(index, func(out Outcome[int]) {
			order = append(order, out.Key) // needs no lock, since callbacks run one at a time
			then()
		}))
	}
	add(1, func() { close(begun); <-resume })
	for i := 2; i <= last; i++ {
		then := func() {}
		switch {
		case i == last/2:
			then = func() { <-returned } // deadlocks if the first Advance runs this callback
		case i > last/2 && i%100 == 0:
			then = runtime.Goexit
		case i > last/2 && i%100 == 1:
			then = func() { panic(i) }
		}
		add(i, then)
	}

	completed := 0
	go func() {
		completed = list.Advance(1)
		close(returned)
	}()
	<-begun
	require.Equal(t, last-1, list.Advance(last), "the second Advance must complete the rest without waiting for the first")
	close(resume)
	<-returned
	require.Equal(t, 1, completed)
	require.NoError(t, list.Close())
	<-list.Done()

	require.Len(t, order, last)
	for i, index := range order {
		require.Equal(t, i+1, index)
	}
	require.Equal(t, 10, panics)
	kit.CheckCounters(t, list)
}

// drainLimit is how many callbacks Advance runs on behalf of other calls, before it hands the rest
// to a temporary goroutine.
const drainLimit = 256

// Each callback adds and completes another request, so the queue of callbacks never empties.
func TestAdvance_RunsItsOwnCallbacksAndAtMost256OfOtherCallers(t *testing.T) {
	for _, own := range []int{1, 10, 1000} {
		synctest.Test(t, func(t *testing.T) {
			w := NewWatermarkList[int](0, kit.ManualSweepOptions)
			gate := make(chan struct{})
			calls, returned := 0, false
			const last = 5000
			var chained Callback[int]
			chained = func(out Outcome[int]) {
				if calls == own+drainLimit {
					<-gate // Advance cannot return if it runs this callback itself
				}
				calls++
				assert.Equal(t, calls, out.Key)
				if next := out.Key + own; next <= last && w.Add(next, chained) == nil {
					w.Advance(next)
				}
			}
			for index := range own {
				kit.ParkAt(t, w, chained, index+1)
			}
			go func() {
				assert.Equal(t, own, w.Advance(own))
				returned = true
			}()
			synctest.Wait()
			require.True(t, returned, "Advance must return after drainLimit callbacks of other calls")
			require.Equal(t, own+drainLimit, calls)
			require.Equal(t, own, w.Stats().Running, "the callbacks that were handed off must count as Running")

			require.NoError(t, w.Close())
			synctest.Wait()
			require.False(t, kit.IsClosed(w.Done()), "Done must wait for the temporary goroutine")
			close(gate)
			<-w.Done()
			require.Equal(t, own+drainLimit+own, calls, "only the callbacks that were queued before Close may run")
			kit.CheckWatermarkList(t, w)
		})
	}
}

// Three goroutines complete requests faster than the callbacks can run.
func TestAdvance_ReturnsInBoundedTimeDespiteABacklogOfSlowCallbacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 200 * time.Microsecond // each callback's duration, in synctest's fake time
		w := NewWatermarkList[int](0, Options{Timeout: Forever})
		var next, called atomic.Int64
		var longest [3]time.Duration
		var callers sync.WaitGroup
		begun := time.Now()
		for r := range 3 {
			callers.Go(func() {
				for time.Since(begun) < time.Duration(quick.FullOrShort(200, 70))*time.Millisecond {
					index := int(next.Add(1))
					kit.ParkAt(t, w, func(Outcome[int]) { time.Sleep(slow); called.Add(1) }, index)
					start := time.Now()
					w.Advance(index)
					longest[r] = max(longest[r], time.Since(start))
					time.Sleep(slow / 4)
				}
			})
		}
		callers.Wait()
		longestAdvance := slices.Max(longest[:])
		require.LessOrEqual(t, longestAdvance, (drainLimit+3)*slow)
		require.Greater(t, longestAdvance, drainLimit*slow/2, "some Advance must have run callbacks of other calls")
		require.Less(t, called.Load(), next.Load(), "the test must build up a backlog of callbacks")
		require.NoError(t, w.Close())
		<-w.Done()
		require.Equal(t, next.Load(), called.Load())
		require.LessOrEqual(t, time.Since(begun), time.Duration(called.Load())*slow, "the callbacks must run without a pause between them")
		kit.CheckWatermarkList(t, w)
	})
}

// Indexes 2 and 3 are reached during the callback of index 1, so their callbacks are queued.
func TestAdvance_FromACallbackUsesTheExecutorAndReportsExactWaitTimesToOnEnd(t *testing.T) {
	clock, runs := NewFakeClock(kit.StartTime), 0
	var waited []time.Duration
	w := NewWatermarkList(0, Options{
		Timeout:  time.Hour,
		Clock:    clock,
		Executor: func(run func()) { runs++; run() },
		OnEnd:    func(e Ended) { waited = append(waited, e.Waited) },
	})
	kit.ParkAt(t, w, func(Outcome[int]) {
		for index := 2; index <= 4; index++ {
			clock.Advance(time.Second)
			w.Advance(index)
		}
	}, 1)
	kit.ParkAt(t, w, kit.Ignore, 2, 3)
	w.Advance(1)
	require.Equal(t, []time.Duration{0, time.Second, 2 * time.Second}, waited)
	require.Equal(t, 3, runs)
}

func TestWatermarkList_BlockedCallbackDelaysOnlyTheCallbacksOfLaterCompletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// ended records each call of OnEnd for a success. Key is the number of missing members.
		var ended kit.Recorder[int]
		w := NewWatermarkList(10, Options{Timeout: time.Hour, OnEnd: func(e Ended) {
			if e.End == EndReached {
				ended.Record(Outcome[int]{Key: len(slices.Collect(e.Tally.Missing()))})
			}
		}})
		kit.MustSetQuorum(t, w, All(1))
		gate := make(chan struct{})
		var outs, waits kit.Recorder[int]
		var session Session
		kit.ParkAt(t, w, func(out Outcome[int]) { <-gate; outs.Record(out) }, 11)
		kit.ParkAt(t, w, outs.Record, 12, 13)
		require.NoError(t, w.Add(50, outs.Record, InSession(&session)))
		require.NoError(t, w.Add(51, outs.Record, Timeout(time.Second)))
		for _, index := range []int{11, 13, 14, 60, 70} {
			go func() {
				out, _ := w.Wait(t.Context(), index)
				waits.Record(out)
			}()
		}
		synctest.Wait()
		advanceReturned := false
		go func() {
			assert.Equal(t, 2, w.Advance(11), "Advance must count both the Add and the Wait")
			advanceReturned = true
		}()
		synctest.Wait()
		require.Equal(t, []int{11}, waits.Keys(), "a Wait must not wait for a callback")
		require.Equal(t, 2, w.Stats().Running, "Running must count the blocked callback and the Wait's OnEnd")

		// Further calls of Ack and Advance do not block. They queue their callbacks and return.
		require.Equal(t, AckDecided, w.Ack(12, 1))
		require.Equal(t, 2, w.Advance(13), "Advance must count both the Add and the Wait")
		synctest.Wait()
		require.Equal(t, []int{11, 13}, waits.Keys())
		require.Empty(t, outs.Keys(), "later completions must not overtake the blocked callback")
		require.Equal(t, []int{1}, ended.Keys(), "OnEnd for a successful Wait must queue behind the blocked callback")
		kit.ParkAt(t, w, outs.Record, 13)
		require.Equal(t, []int{13}, outs.Keys(), "Add must run the callback of a reached index immediately")
		require.Equal(t, 1, session.End(nil))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Equal(t, []int{13, 50, 51}, outs.Keys(), "failures must not queue behind the blocked callback")
		n, err := w.Truncate(70, nil)
		require.NoError(t, err)
		require.Equal(t, 1, n)
		require.Equal(t, 5, w.Stats().Running, "Running must count one blocked and two queued callbacks, and OnEnd for two Waits")
		go func() { _ = w.Shutdown(t.Context()) }()
		synctest.Wait()
		require.Equal(t, 1, w.Advance(14))
		require.Equal(t, 1, w.FailAll(kit.ErrTest))
		require.NoError(t, w.Close())
		synctest.Wait()
		require.Equal(t, []int{11, 13, 14, 60, 70}, slices.Sorted(slices.Values(waits.Keys())))
		require.False(t, kit.IsClosed(w.Done()), "Done must wait for the blocked callback")
		require.False(t, advanceReturned)

		outs.Take()
		close(gate)
		<-w.Done()
		synctest.Wait()
		require.True(t, advanceReturned)
		require.Equal(t, []int{11, 12, 13}, outs.Keys())
		require.Len(t, ended.Take(), 7)
		kit.CheckWatermarkList(t, w)
	})
}

func TestWatermarkList_CallbacksThatMoveTheWatermarkDoNotGrowTheStack(t *testing.T) {
	for name, advance := range map[string]func(w *WatermarkList[int], to int) int{
		"Advance": func(w *WatermarkList[int], to int) int { return w.Advance(to) },
		"Ack": func(w *WatermarkList[int], to int) int {
			return map[AckResult]int{AckDecided: 1}[w.Ack(to, 1)]
		},
		"SetQuorum": func(w *WatermarkList[int], to int) int {
			_, _ = w.SetQuorum(All(1, 2), nil)
			w.Ack(to, 1)
			n, _ := w.SetQuorum(All(1), nil)
			return n
		},
	} {
		w := NewWatermarkList(0, kit.ManualSweepOptions)
		kit.MustSetQuorum(t, w, All(1))
		chainLength := quick.FullOrShort(map[string]int{"Advance": 1_000_000}[name]+50_000, 600)
		calls, depths := 0, map[int]int{}
		var chained Callback[int]
		chained = func(out Outcome[int]) {
			calls++
			if out.Key%500 == 2 {
				depths[stackDepth()]++
			}
			if out.Key == chainLength {
				return
			}
			_ = w.Add(out.Key+1, chained)
			before := calls
			if n := advance(w, out.Key+1); n != 1 || calls != before {
				t.Errorf("%s completed %d requests and ran %d callbacks inside the callback of index %d; want 1 and 0", name, n, calls-before, out.Key)
			}
		}
		kit.ParkAt(t, w, chained, 1)
		advance(w, 1)
		kit.AwaitCallbacks(w)
		require.Equal(t, chainLength, calls, name)
		require.LessOrEqual(t, len(depths), 2, "want one stack depth for the caller and one for the temporary goroutine, got %v", depths)
	}
}

func TestInOrder_CallbacksThatAddAtAReachedIndexDoNotGrowTheStack(t *testing.T) {
	w := NewWatermarkList[int](10, Options{Timeout: time.Hour, Executor: InOrder()})
	left, depths := quick.FullOrShort(200_000, 200), map[int]int{}
	var chained Callback[int]
	chained = func(Outcome[int]) {
		if left--; left%quick.FullOrShort(500, 50) == 0 {
			depths[stackDepth()]++
		}
		if left > 0 {
			_ = w.Add(left%10, chained)
		}
	}
	kit.ParkAt(t, w, chained, 10)
	kit.AwaitCallbacks(w)
	require.Zero(t, left)
	require.Len(t, depths, 1, "all callbacks must run at the same stack depth")
	require.NoError(t, w.Close())
	<-w.Done()
}

// The first Advance hands callbacks to a temporary goroutine. With one processor, that goroutine
// has not run yet when the second Advance completes another request.
func TestAdvance_DoesNotOvertakeCallbacksHandedToAGoroutine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	w := NewWatermarkList[int](0, kit.ManualSweepOptions)
	const many = 3 * drainLimit
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, func(out Outcome[int]) { outs.Record(out); w.Advance(many) }, 1)
	for index := range many {
		kit.ParkAt(t, w, outs.Record, index+2)
	}
	w.Advance(1)
	w.Advance(many + 1)
	kit.AwaitCallbacks(w)
	require.Len(t, outs.Keys(), many+1)
	require.True(t, slices.IsSorted(outs.Keys()))
	kit.CheckWatermarkList(t, w)
}

// Each callback returns, panics or calls Goexit, while further callbacks are queued behind it. All
// of them must run in order. Then the first panic propagates, or the Goexit if there was no panic.
func TestAdvance_PropagatesAPanicOnlyAfterAllQueuedCallbacksHaveRun(t *testing.T) {
	for _, c := range []struct {
		terminations []kit.Termination
		want         kit.Termination
		value        any
	}{
		{[]kit.Termination{kit.Panics, kit.Returns, kit.Returns}, kit.Panics, 0},
		{[]kit.Termination{kit.Panics, kit.Panics, kit.Panics}, kit.Panics, 0},
		{[]kit.Termination{kit.Returns, kit.Panics, kit.Returns, kit.Panics}, kit.Panics, 1},
		{[]kit.Termination{kit.Goexits, kit.Returns}, kit.Goexits, nil},
		{[]kit.Termination{kit.Goexits, kit.Goexits, kit.Goexits}, kit.Goexits, nil},
		{[]kit.Termination{kit.Returns, kit.Returns, kit.Goexits}, kit.Goexits, nil},
		{[]kit.Termination{kit.Panics, kit.Goexits}, kit.Panics, 0},
		{[]kit.Termination{kit.Panics, kit.Goexits, kit.Returns}, kit.Panics, 0},
		{[]kit.Termination{kit.Goexits, kit.Panics}, kit.Panics, 1},
		{[]kit.Termination{kit.Returns, kit.Goexits, kit.Panics, kit.Goexits, kit.Panics, kit.Returns}, kit.Panics, 2},
	} {
		for _, by := range []string{"callbacks", "other goroutines", "one Advance"} {
			t.Run(fmt.Sprint(c.terminations, " queued by ", by), func(t *testing.T) {
				w := NewWatermarkList(0, kit.ManualSweepOptions)
				var got []int
				var chained func(i int) Callback[int]
				chained = func(i int) Callback[int] {
					return func(Outcome[int]) {
						got = append(got, i)
						if i+1 < len(c.terminations) && by != "one Advance" {
							kit.ParkAt(t, w, chained(i+1), i+2)
							move := func() { assert.Equal(t, 1, w.Advance(i+2)) }
							if by == "callbacks" {
								move()
							} else {
								kit.TerminationOf(move)
							}
						}
						switch c.terminations[i] {
						case kit.Panics:
							panic(i)
						case kit.Goexits:
							runtime.Goexit()
						}
					}
				}
				kit.ParkAt(t, w, chained(0), 1)
				to := 1
				if by == "one Advance" {
					for to < len(c.terminations) {
						to++
						kit.ParkAt(t, w, chained(to-1), to)
					}
				}
				how, value := kit.TerminationOf(func() { w.Advance(to) })
				assert.Equal(t, c.want, how)
				assert.Equal(t, c.value, value)
				assert.Len(t, got, len(c.terminations))
				assert.True(t, slices.IsSorted(got), "%v", got)
				kit.CheckWatermarkList(t, w)
				kit.ParkAt(t, w, func(Outcome[int]) { got = nil }, 100)
				assert.Equal(t, 1, w.Advance(100), "Advance must still work after a panic or Goexit")
				assert.Nil(t, got)
			})
		}
	}
}

func TestOnPanic_ConsecutivePanicsInAdvanceDoNotGrowTheStack(t *testing.T) {
	n := quick.FullOrShort(2000, drainLimit+20)
	panics := 0
	w := NewWatermarkList(0, Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) { panics++ }})
	depths := map[int]int{}
	var chained Callback[int]
	chained = func(out Outcome[int]) {
		depths[stackDepth()]++
		if out.Key < n {
			_ = w.Add(out.Key+1, chained)
			w.Advance(out.Key + 1)
		}
		panic(out.Key)
	}
	kit.ParkAt(t, w, chained, 1)
	w.Advance(1)
	kit.AwaitCallbacks(w)
	assert.Equal(t, n, panics)
	assert.LessOrEqual(t, len(depths), 2, "want one stack depth for the caller and one for the temporary goroutine, got %v", depths)
}

func TestAdvance_CallbacksHandedToAGoroutineAllRunDespitePanicsAndGoexit(t *testing.T) {
	for _, own := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			var panickedKeys []any
			w := NewWatermarkList[int](0, Options{Timeout: Forever, OnPanic: func(key, _ any, _ []byte) { panickedKeys = append(panickedKeys, key) }})
			var got kit.Recorder[int]
			const last = 1000
			var chained Callback[int]
			chained = func(out Outcome[int]) {
				got.Record(out)
				if next := out.Key + own; next <= last {
					kit.ParkAt(t, w, chained, next)
					w.Advance(next)
				}
				switch out.Key {
				case 450, 451, 850:
					panic(out.Key)
				case 453, 454, 550, 1000:
					runtime.Goexit()
				}
			}
			for index := range own {
				kit.ParkAt(t, w, chained, index+1)
			}
			how, _ := kit.TerminationOf(func() { w.Advance(own) })
			require.Equal(t, kit.Returns, how, "a panic or Goexit on the temporary goroutine must not affect Advance")
			synctest.Wait()
			require.Len(t, got.Keys(), last)
			require.True(t, slices.IsSorted(got.Keys()))
			require.Equal(t, []any{450, 451, 850}, panickedKeys)
			require.EqualValues(t, 3, w.Stats().CallbackPanics)
			kit.CheckWatermarkList(t, w)
			kit.ParkAt(t, w, got.Record, 2000)
			require.Equal(t, 1, w.Advance(2000))
			require.Len(t, got.Keys(), last+1, "a later Advance must run its own callback")
			require.NoError(t, w.Close())
			<-w.Done()
		})
	}
}

// advanceToWaits wraps one call of Advance, so that a callback can find that call on its stack.
func advanceToWaits(w *WatermarkList[int], to int) { w.Advance(to) }

// isOnCallStack reports whether the named function is on the current goroutine's stack.
func isOnCallStack(name string) bool {
	stack := make([]byte, 1<<14)
	return bytes.Contains(stack[:runtime.Stack(stack, false)], []byte("."+name+"("))
}

// A callback exits the temporary goroutine while a concurrent Advance is ending many Waits. That
// Advance may find a long queue of callbacks, which the replacement goroutine has not started to
// run yet. The Advance must still run at most drainLimit of them.
func TestAdvance_RunsAtMost256CallbacksOfOtherCallersEvenAfterAGoexit(t *testing.T) {
	many, chain := quick.FullOrShort(2000, drainLimit+50), drainLimit+10
	for range kit.Rounds(5) {
		w := NewWatermarkList[int](0, kit.ManualSweepOptions)
		var advancing atomic.Bool
		var waits sync.WaitGroup
		returned, ranInAdvance := make(chan struct{}), 0
		other := func(Outcome[int]) {
			if isOnCallStack("advanceToWaits") {
				ranInAdvance++
			}
		}
		var chained Callback[int]
		chained = func(out Outcome[int]) {
			if out.Key < chain { // a chain this long ends on the temporary goroutine
				kit.ParkAt(t, w, chained, out.Key+1)
				w.Advance(out.Key + 1)
				return
			}
			w.Advance(chain + many)
			go func() {
				defer close(returned)
				advancing.Store(true)
				advanceToWaits(w, chain+many+1)
			}()
			for !advancing.Load() {
				runtime.Gosched()
			}
			runtime.Goexit()
		}
		kit.ParkAt(t, w, chained, 1)
		for i := range many {
			kit.ParkAt(t, w, other, chain+1+i)
			waits.Go(func() { _, _ = w.Wait(t.Context(), chain+many+1) })
		}
		for w.Len() < 2*many+1 {
			runtime.Gosched()
		}
		w.Advance(1)
		<-returned
		waits.Wait()
		kit.AwaitCallbacks(w)
		require.LessOrEqual(t, ranInAdvance, drainLimit)
		kit.CheckWatermarkList(t, w)
	}
}

// One Advance queues a callback just as another finds the queue empty and is about to return. One
// of the two calls must run that callback.
func TestAdvance_TwoConcurrentCallsLeaveNoCallbackQueued(t *testing.T) {
	for _, c := range []struct {
		opts    Options
		rounds  int
		aligned bool
	}{
		{Options{Timeout: time.Hour}, 600_000, false},
		{Options{ManualSweep: true}, 40_000, true},
	} {
		w := NewWatermarkList(0, c.opts)
		to, called := 0, atomic.Int32{}
		done := func(Outcome[int]) { called.Add(1) }
		first, second := func() { w.Advance(to - 1) }, func() { w.Advance(to) }
		if c.aligned {
			first, second = alignRacers(first, second)
		}
		kit.Race(kit.Rounds(c.rounds), func() {
			called.Store(0)
			to += 2
			kit.ParkAt(t, w, done, to-1, to)
		}, func() {
			require.EqualValues(t, 2, called.Load())
		}, first, second)
		require.Zero(t, w.Stats().Running)
		kit.CheckCounters(t, w)
	}
}

// Four goroutines add requests and advance the watermark. They also park requests at higher
// indexes, which one final Advance must complete in order.
func TestAdvance_ConcurrentWithAddsLosesNoCallback(t *testing.T) {
	const goroutines = 4
	entries := kit.Rounds(20_000)
	list := NewWatermarkList(int64(0), Options{ManualSweep: true})
	var next, called, inCallback, latest atomic.Int64
	var wrong atomic.Bool
	var running sync.WaitGroup
	for range goroutines {
		running.Go(func() {
			for index := next.Add(1); index <= int64(entries); index = next.Add(1) {
				err := list.Add(index, func(out Outcome[int64]) { called.Add(1) })
				err2 := list.Add(index+int64(entries), func(out Outcome[int64]) {
					called.Add(1)
					if inCallback.Add(1) != 1 || latest.Swap(out.Key) > out.Key {
						wrong.Store(true)
					}
					inCallback.Add(-1)
				})
				if err != nil || err2 != nil {
					wrong.Store(true)
				}
				list.Advance(index)
			}
		})
	}
	running.Wait()
	list.Advance(int64(2 * entries))
	require.NoError(t, list.Close())
	<-list.Done()
	require.EqualValues(t, 2*entries, called.Load())
	require.False(t, wrong.Load(), "an Add failed, or callbacks overlapped or ran out of order")
	kit.CheckCounters(t, list)
}

// One Advance hands its excess callbacks to a temporary goroutine. Meanwhile an Add arms the timer,
// on a clock that takes the list's lock by calling Len, and then a second Advance follows.
func TestAdvance_HandOffToAGoroutineDoesNotDeadlockWithArmingTheTimer(t *testing.T) {
	const own, limit, others = 1, 256, 300
	var list *WatermarkList[int]
	var arming, handedOff atomic.Bool
	called := 0
	kit.Race(quick.FullOrShort(5_000, 5), func() {
		called = 0
		arming.Store(false)
		handedOff.Store(false)
		clock := kit.NewHookedClock()
		clock.OnTimerCall = func(call kit.TimerCall, d time.Duration, do func(time.Duration) bool) bool {
			if call == kit.TimerAfterFunc {
				arming.Store(true)
				for range 5_000 {
					arming.Load()
				}
				list.Len()
			}
			return do(d)
		}
		list = NewWatermarkList(0, Options{Clock: clock})
		for index := range own + others {
			require.NoError(t, list.Add(index+1, func(Outcome[int]) {
				if called++; called == 1 {
					list.Advance(own + others)
				}
				for called == own+limit && !arming.Load() {
					runtime.Gosched()
				}
				handedOff.Store(called > own+limit)
			}, Timeout(Forever)))
		}
	}, func() {
		kit.AwaitCallbacks(list)
		require.Equal(t, own+others, called)
		kit.CheckWatermarkList(t, list)
	}, func() { list.Advance(own) }, func() {
		for index := 1000; index < 10_000 && !handedOff.Load(); index++ {
			_ = list.Add(index, kit.Ignore[int])
			list.Advance(index)
		}
	})
}
