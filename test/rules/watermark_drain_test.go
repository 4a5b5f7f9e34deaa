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

// A mover calls what it has completed itself and a few hundred more. What others have added beyond that goes to a
// goroutine of the list, in order, also after callbacks that exit and panic there. Done waits for it.
func TestMoverIsNotHeldByWhatOthersComplete(t *testing.T) {
	const last = 2000
	reported := 0
	list := NewWatermarkList(0, Options{
		Timeout:     time.Hour,
		ManualSweep: true, OnPanic: func(any, any, []byte) { reported++ },
	})
	begun, others, back := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var order []int
	add := func(index int, then func()) {
		require.NoError(t, list.Add(index, func(out Outcome[int]) {
			order = append(order, out.Key) // one after the other: nobody else writes
			then()
		}))
	}
	add(1, func() { close(begun); <-others })
	for i := 2; i <= last; i++ {
		then := func() {}
		switch {
		case i == last/2:
			then = func() { <-back } // the mover has to be back by then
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
		close(back)
	}()
	<-begun
	require.Equal(t, last-1, list.Advance(last), "and it does not wait for the other")
	close(others)
	<-back
	require.Equal(t, 1, completed)
	require.NoError(t, list.Close())
	<-list.Done()

	require.Len(t, order, last)
	for i, index := range order {
		require.Equal(t, i+1, index)
	}
	require.Equal(t, 10, reported)
	kit.CheckCounters(t, list)
}

// drainLimit is how many callbacks of others a mover runs before it passes the rest to a goroutine.
const drainLimit = 256

// Nobody who moves the mark is held without bound by what others move meanwhile.
func TestCaptiveMover_CallsItsOwnAndOneBatchMore(t *testing.T) {
	for _, own := range []int{1, 10, 1000} {
		synctest.Test(t, func(t *testing.T) {
			w := NewWatermarkList[int](0, kit.ManualSweepOptions)
			gate := make(chan struct{})
			calls, back := 0, false
			const last = 5000
			var link Callback[int]
			link = func(out Outcome[int]) {
				if calls == own+drainLimit {
					<-gate // on the mover's goroutine this would be for ever
				}
				calls++
				assert.Equal(t, calls, out.Key)
				if next := out.Key + own; next <= last && w.Add(next, link) == nil {
					w.Advance(next) // so the queue never is empty
				}
			}
			for index := range own {
				kit.ParkAt(t, w, link, index+1)
			}
			go func() {
				assert.Equal(t, own, w.Advance(own))
				back = true
			}()
			synctest.Wait()
			require.True(t, back, "held by completions that are not its own")
			require.Equal(t, own+drainLimit, calls)
			require.Equal(t, own, w.Stats().Running, "the goroutine of the list has begun the next")

			require.NoError(t, w.Close())
			synctest.Wait()
			require.False(t, kit.IsClosed(w.Done()), "the goroutine of the list is at work")
			close(gate)
			<-w.Done()
			require.Equal(t, own+drainLimit+own, calls, "what came after Close was refused")
			kit.CheckWatermarkList(t, w)
		})
	}
}

func TestCaptiveMover_ThreeReadersWithSlowCallbacksAreHeldForOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 200 * time.Microsecond // of the bubble's clock
		w := NewWatermarkList[int](0, Options{Timeout: Forever})
		var next, called atomic.Int64
		var longest [3]time.Duration
		var readers sync.WaitGroup
		begun := time.Now()
		for r := range 3 {
			readers.Go(func() {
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
		readers.Wait()
		held := slices.Max(longest[:])
		require.LessOrEqual(t, held, (drainLimit+3)*slow)
		require.Greater(t, held, drainLimit*slow/2, "one of them has drained")
		require.Less(t, called.Load(), next.Load(), "there is a backlog")
		require.NoError(t, w.Close())
		<-w.Done()
		require.Equal(t, next.Load(), called.Load())
		require.LessOrEqual(t, time.Since(begun), time.Duration(called.Load())*slow, "without a pause between callbacks")
		kit.CheckWatermarkList(t, w)
	})
}

func TestBacklog_KeepsTheTimeOfItsDecisionAndUsesTheExecutor(t *testing.T) {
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

func TestBlockedCallback_HoldsUpNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended kit.Recorder[int] // as OnEnd is told, where the callbacks are called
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
		drained := false
		go func() {
			assert.Equal(t, 2, w.Advance(11), "the entry and the Wait")
			drained = true
		}()
		synctest.Wait()
		require.Equal(t, []int{11}, waits.Keys(), "a Wait does not wait for a callback")
		require.Equal(t, 2, w.Stats().Running, "the callback, and OnEnd for the Wait")

		// On this goroutine: nothing blocks, completions only queue up.
		require.Equal(t, AckDecided, w.Ack(12, 1))
		require.Equal(t, 2, w.Advance(13), "the entry and the Wait")
		synctest.Wait()
		require.Equal(t, []int{11, 13}, waits.Keys())
		require.Empty(t, outs.Keys(), "completions keep their order")
		require.Equal(t, []int{1}, ended.Keys(), "OnEnd of a Wait that is completed goes through the queue")
		kit.ParkAt(t, w, outs.Record, 13)
		require.Equal(t, []int{13}, outs.Keys(), "but what is reached completes inside its Add")
		require.Equal(t, 1, session.End(nil))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Equal(t, []int{13, 50, 51}, outs.Keys(), "and other ends have no order relative to them")
		n, err := w.Truncate(70, nil)
		require.NoError(t, err)
		require.Equal(t, 1, n)
		require.Equal(t, 5, w.Stats().Running, "one runs, two callbacks and OnEnd for two Waits are in the queue")
		go func() { _ = w.Shutdown(t.Context()) }()
		synctest.Wait()
		require.Equal(t, 1, w.Advance(14))
		require.Equal(t, 1, w.FailAll(kit.ErrTest))
		require.NoError(t, w.Close())
		synctest.Wait()
		require.Equal(t, []int{11, 13, 14, 60, 70}, slices.Sorted(slices.Values(waits.Keys())))
		require.False(t, kit.IsClosed(w.Done()), "a callback is running")
		require.False(t, drained)

		outs.Take()
		close(gate)
		<-w.Done()
		synctest.Wait()
		require.True(t, drained)
		require.Equal(t, []int{11, 12, 13}, outs.Keys())
		require.Len(t, ended.Take(), 7)
		kit.CheckWatermarkList(t, w)
	})
}

func TestNestedEnds_ChainOfMoversDoesNotGrowTheStack(t *testing.T) {
	for name, mover := range map[string]func(w *WatermarkList[int], to int) int{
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
		links := quick.FullOrShort(map[string]int{"Advance": 1_000_000}[name]+50_000, 600)
		calls, depths := 0, map[int]int{}
		var link Callback[int]
		link = func(out Outcome[int]) {
			calls++
			if out.Key%500 == 2 {
				depths[stackDepth()]++
			}
			if out.Key == links {
				return
			}
			_ = w.Add(out.Key+1, link)
			before := calls
			if n := mover(w, out.Key+1); n != 1 || calls != before {
				t.Errorf("%s returned %d and called %d at link %d", name, n, calls-before, out.Key)
			}
		}
		kit.ParkAt(t, w, link, 1)
		mover(w, 1)
		kit.AwaitCallbacks(w)
		require.Equal(t, links, calls, name)
		require.LessOrEqual(t, len(depths), 2, "frames of the mover and of the goroutine, and how often: %v", depths)
	}
}

func TestNestedEnds_AddsAtAReachedIndexDoNotGrowTheStackOfInOrder(t *testing.T) {
	w := NewWatermarkList[int](10, Options{Timeout: time.Hour, Executor: InOrder()})
	left, depths := quick.FullOrShort(200_000, 200), map[int]int{}
	var link Callback[int]
	link = func(Outcome[int]) {
		if left--; left%quick.FullOrShort(500, 50) == 0 {
			depths[stackDepth()]++
		}
		if left > 0 {
			_ = w.Add(left%10, link)
		}
	}
	kit.ParkAt(t, w, link, 10)
	kit.AwaitCallbacks(w)
	require.Zero(t, left)
	require.Len(t, depths, 1, "frames and how often")
	require.NoError(t, w.Close())
	<-w.Done()
}

// The goroutine of the list has been started, but cannot run yet.
func TestCaptiveMover_MovesAgainBeforeOthersTakeWhatItHasPassedOn(t *testing.T) {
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

// Callbacks append to the queue, from the stack of the drain and from other goroutines, and then unwind:
// what they appended runs before the unwinding goes on, and the first panic is the one that does.
func TestPanic_GoesOnOnlyWhenTheQueueIsEmpty(t *testing.T) {
	for _, c := range []struct {
		hows  []kit.Termination
		want  kit.Termination
		value any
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
		for _, by := range []string{"callbacks", "other goroutines", "one mover"} {
			t.Run(fmt.Sprint(c.hows, " appended by ", by), func(t *testing.T) {
				w := NewWatermarkList(0, kit.ManualSweepOptions)
				var got []int
				var link func(i int) Callback[int]
				link = func(i int) Callback[int] {
					return func(Outcome[int]) {
						got = append(got, i)
						if i+1 < len(c.hows) && by != "one mover" {
							kit.ParkAt(t, w, link(i+1), i+2)
							move := func() { assert.Equal(t, 1, w.Advance(i+2)) }
							if by == "callbacks" {
								move()
							} else {
								kit.TerminationOf(move)
							}
						}
						switch c.hows[i] {
						case kit.Panics:
							panic(i)
						case kit.Goexits:
							runtime.Goexit()
						}
					}
				}
				kit.ParkAt(t, w, link(0), 1)
				to := 1
				if by == "one mover" {
					for to < len(c.hows) {
						to++
						kit.ParkAt(t, w, link(to-1), to)
					}
				}
				how, value := kit.TerminationOf(func() { w.Advance(to) })
				assert.Equal(t, c.want, how)
				assert.Equal(t, c.value, value)
				assert.Len(t, got, len(c.hows))
				assert.True(t, slices.IsSorted(got), "%v", got)
				kit.CheckWatermarkList(t, w)
				kit.ParkAt(t, w, func(Outcome[int]) { got = nil }, 100)
				assert.Equal(t, 1, w.Advance(100), "nobody is draining any more")
				assert.Nil(t, got)
			})
		}
	}
}

func TestPanic_ManyInARowWithOnPanicDoNotGrowTheStack(t *testing.T) {
	n := quick.FullOrShort(2000, drainLimit+20)
	told := 0
	w := NewWatermarkList(0, Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) { told++ }})
	depths := map[int]int{}
	var link Callback[int]
	link = func(out Outcome[int]) {
		depths[stackDepth()]++
		if out.Key < n {
			_ = w.Add(out.Key+1, link)
			w.Advance(out.Key + 1)
		}
		panic(out.Key)
	}
	kit.ParkAt(t, w, link, 1)
	w.Advance(1)
	kit.AwaitCallbacks(w)
	assert.Equal(t, n, told)
	assert.LessOrEqual(t, len(depths), 2, "frames of the mover and of the goroutine: %v", depths)
}

func TestCaptiveMover_WhatIsPassedOnSurvivesPanicsAndExits(t *testing.T) {
	for _, own := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			var told []any
			w := NewWatermarkList[int](0, Options{Timeout: Forever, OnPanic: func(key, _ any, _ []byte) { told = append(told, key) }})
			var got kit.Recorder[int]
			const last = 1000
			var link Callback[int]
			link = func(out Outcome[int]) {
				got.Record(out)
				if next := out.Key + own; next <= last {
					kit.ParkAt(t, w, link, next)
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
				kit.ParkAt(t, w, link, index+1)
			}
			how, _ := kit.TerminationOf(func() { w.Advance(own) })
			require.Equal(t, kit.Returns, how, "nothing of it comes up at the mover")
			synctest.Wait()
			require.Len(t, got.Keys(), last)
			require.True(t, slices.IsSorted(got.Keys()))
			require.Equal(t, []any{450, 451, 850}, told)
			require.EqualValues(t, 3, w.Stats().CallbackPanics)
			kit.CheckWatermarkList(t, w)
			kit.ParkAt(t, w, got.Record, 2000)
			require.Equal(t, 1, w.Advance(2000))
			require.Len(t, got.Keys(), last+1, "movers drain again")
			require.NoError(t, w.Close())
			<-w.Done()
		})
	}
}

func moveWaits(w *WatermarkList[int], to int) { w.Advance(to) }

// calledBy tells whether a function of this file is on the stack.
func calledBy(name string) bool {
	stack := make([]byte, 1<<14)
	return bytes.Contains(stack[:runtime.Stack(stack, false)], []byte("."+name+"("))
}

// A callback exits the goroutine of the list while a mover claims many Waits. The mover then finds a long backlog of others,
// and nobody who is calling it: whoever comes next is on its way.
func TestCaptiveMover_IsNotHeldForABacklogWhenACallbackExits(t *testing.T) {
	many, chain := quick.FullOrShort(2000, drainLimit+50), drainLimit+10
	for range kit.Rounds(5) {
		w := NewWatermarkList[int](0, kit.ManualSweepOptions)
		var moving atomic.Bool
		var waits sync.WaitGroup
		back, held := make(chan struct{}), 0 // held: how many completions of others the mover has called
		other := func(Outcome[int]) {
			if calledBy("moveWaits") {
				held++
			}
		}
		var link Callback[int]
		link = func(out Outcome[int]) {
			if out.Key < chain { // beyond the mover's patience, so that a goroutine of the list goes on
				kit.ParkAt(t, w, link, out.Key+1)
				w.Advance(out.Key + 1)
				return
			}
			w.Advance(chain + many)
			go func() {
				defer close(back)
				moving.Store(true)
				moveWaits(w, chain+many+1)
			}()
			for !moving.Load() {
				runtime.Gosched()
			}
			runtime.Goexit()
		}
		kit.ParkAt(t, w, link, 1)
		for i := range many {
			kit.ParkAt(t, w, other, chain+1+i)
			waits.Go(func() { _, _ = w.Wait(t.Context(), chain+many+1) })
		}
		for w.Len() < 2*many+1 {
			runtime.Gosched()
		}
		w.Advance(1)
		<-back
		waits.Wait()
		kit.AwaitCallbacks(w)
		require.LessOrEqual(t, held, drainLimit)
		kit.CheckWatermarkList(t, w)
	}
}

// What one mover completes while another is just leaving is called by one of the two, and not left in the queue.
func TestLostCompletion_OfMoversOneOfWhichIsLeaving(t *testing.T) {
	for _, c := range []struct {
		opts    Options
		rounds  int
		closely bool
	}{
		{Options{Timeout: time.Hour}, 600_000, false},
		{Options{ManualSweep: true}, 40_000, true},
	} {
		w := NewWatermarkList(0, c.opts)
		to, called := 0, atomic.Int32{}
		done := func(Outcome[int]) { called.Add(1) }
		first, second := func() { w.Advance(to - 1) }, func() { w.Advance(to) }
		if c.closely {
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

// Several movers hand the queue to each other and to the list's goroutine all the time: nothing is lost, and
// indexes complete in order.
func TestManyMoversLoseNoCompletion(t *testing.T) {
	const movers = 4
	entries := kit.Rounds(20_000)
	list := NewWatermarkList(int64(0), Options{ManualSweep: true})
	var next, called, under, latest atomic.Int64
	var wrong atomic.Bool
	var running sync.WaitGroup
	for range movers {
		running.Go(func() {
			for index := next.Add(1); index <= int64(entries); index = next.Add(1) {
				err := list.Add(index, func(out Outcome[int64]) { called.Add(1) })
				err2 := list.Add(index+int64(entries), func(out Outcome[int64]) {
					called.Add(1)
					if under.Add(1) != 1 || latest.Swap(out.Key) > out.Key {
						wrong.Store(true)
					}
					under.Add(-1)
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
	require.False(t, wrong.Load(), "a completion came out of order, or beside another")
	kit.CheckCounters(t, list)
}

// A mover has called as many completions of others as it may, and leaves the rest to the list's goroutine. Meanwhile
// another goroutine arms the timer, whose clock needs the list's lock, and then moves the mark as well.
func TestMoverPassesOnBesideAnotherAndBesideTheTimer(t *testing.T) {
	const own, patience, others = 1, 256, 300
	var list *WatermarkList[int]
	var arming, passed atomic.Bool
	called := 0
	kit.Race(quick.FullOrShort(5_000, 5), func() {
		called = 0
		arming.Store(false)
		passed.Store(false)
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
				for called == own+patience && !arming.Load() {
					runtime.Gosched()
				}
				passed.Store(called > own+patience)
			}, Timeout(Forever)))
		}
	}, func() {
		kit.AwaitCallbacks(list)
		require.Equal(t, own+others, called)
		kit.CheckWatermarkList(t, list)
	}, func() { list.Advance(own) }, func() {
		for index := 1000; index < 10_000 && !passed.Load(); index++ {
			_ = list.Add(index, kit.Ignore[int])
			list.Advance(index)
		}
	})
}
