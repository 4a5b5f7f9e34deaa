package rules

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// When many entries of a shard expire together, a sweep removes them in bulk instead of one by one.
// The tests in this file check that callers cannot see a difference.
func TestMassExpiry_GivesEachRequestItsOwnOutcome(t *testing.T) {
	const n = 600 // enough for the sweep to remove entries in bulk
	onKey7 := func(opt AddOption) func(key int) AddOption {
		return func(key int) AddOption {
			if key == 7 {
				return opt
			}
			return AddOption{}
		}
	}
	for name, option := range map[string]func(key int) AddOption{
		"no options":     onKey7(AddOption{}),
		"one has a note": onKey7(Note("seven")),
		"all have notes": func(key int) AddOption { return Note(key) },
		"one is not due": onKey7(Timeout(time.Hour)),
	} {
		clock := kit.NewHookedClock()
		var outs kit.Recorder[int]
		onEndCalls := 0
		l := New[int](Options{Clock: clock, Shards: 1, Capacity: n, Timeout: time.Second, OnEnd: func(e Ended) {
			if e.End == EndTimedOut && e.Waited == time.Second {
				onEndCalls++
			}
		}})
		for key := range n {
			require.NoError(t, l.Add(key, kit.MajorityOf3, outs.Record, option(key)))
			require.Equal(t, AckCounted, l.Ack(key, 2))
		}
		clock.Advance(time.Second)
		left := l.Len()
		require.Equal(t, name == "one is not due", left == 1, name)
		seen := map[int]bool{}
		for _, out := range outs.Take() {
			seen[out.Key] = true
			require.Equal(t, EndTimedOut, out.End, name)
			require.ErrorIs(t, out.Err, ErrTimeout, name)
			require.True(t, out.Since.Equal(kit.StartTime), name)
			require.Equal(t, []PeerID{2}, slices.Collect(out.Tally.Acked()), name)
		}
		require.Len(t, seen, n-left, name)
		require.Equal(t, n-left, onEndCalls, name)
		require.EqualValues(t, n-left, l.Stats().TimedOut, name)
		kit.RequireFreeCapacity(t, l, n-left)
	}
}

// A third of the requests are not due. Some of the others have a Note, or a callback that panics.
func TestMassExpiry_EndsOnlyDueRequestsAndFreesTheirCapacity(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		all := quick.FullOrShort(3000, 1200)
		hookCalls, called := map[any]int{}, map[int]int{}
		f := build(Options{Shards: 1, Capacity: all, OnEnd: func(e Ended) {
			require.Equal(t, time.Second, e.Waited)
			hookCalls[e.End]++
		}, OnPanic: func(key, value any, _ []byte) {
			require.Equal(t, "late", value)
			hookCalls["panics"]++
		}})
		_, isWatermarkList := f.eitherList.(indexedList) // there, peer 1 has acked index 1000
		done := func(out Outcome[int]) {
			called[out.Key]++
			require.Equal(t, EndTimedOut, out.End)
			require.ErrorIs(t, out.Err, ErrTimeout)
			require.Equal(t, kit.StartTime, out.Since)
			require.Equal(t, isWatermarkList && out.Key <= 1000, slices.Contains(slices.Collect(out.Tally.Acked()), 1))
			if out.Key%100 == 0 {
				panic("late")
			}
		}
		for key := 11; key < 11+all; key++ {
			switch {
			case key%3 == 0:
				require.NoError(t, f.add(key, kit.Ignore, Timeout(time.Hour)))
			case key%7 == 0:
				require.NoError(t, f.add(key, done, Timeout(time.Second), Note(key)))
			default:
				require.NoError(t, f.add(key, done, Timeout(time.Second)))
			}
		}
		require.ErrorIs(t, f.add(1<<20, kit.Ignore), ErrFull)
		f.clock.Advance(time.Second)
		require.Len(t, called, all*2/3)
		for key, n := range called {
			require.Equal(t, 1, n, fmt.Sprint(key))
		}
		require.Equal(t, map[any]int{EndTimedOut: all * 2 / 3, "panics": all / 150}, hookCalls)
		require.Equal(t, all/3, f.Len())
		f.checkIdle(t)
		for key := 11 + all; key < 11+all+all*2/3; key++ {
			require.NoError(t, f.add(key, kit.Ignore))
		}
		require.ErrorIs(t, f.add(1<<20, kit.Ignore), ErrFull, "each expired request must free exactly one unit of capacity")
	})
}

func TestMassExpiry_CompletesShutdownEvenIfEveryCallbackPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := quick.FullOrShort(2000, 700)
		clock, called := NewFakeClock(kit.StartTime), 0
		l := New[int](Options{Clock: clock, Shards: 2})
		for key := range n {
			require.NoError(t, l.Add(key, kit.MajorityOf3, func(out Outcome[int]) {
				assert.Equal(t, Stats{Added: uint64(n), TimedOut: uint64(n), Running: n - called, CallbackPanics: uint64(called)}, l.Stats())
				called++
				panic(out.Err)
			}))
		}
		go func() { assert.NoError(t, l.Shutdown(t.Context())) }()
		synctest.Wait()
		require.PanicsWithValue(t, ErrTimeout, func() { clock.Advance(time.Hour) })
		require.Equal(t, n, called)
		require.True(t, kit.IsClosed(l.Done()))
	})
}

func TestMassExpiry_UsesTheExecutorAndShutdownWaitsForTheRemainingRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, runs := NewFakeClock(kit.StartTime), 0
		l := New[int](Options{Clock: clock, Shards: 1, Executor: func(run func()) { runs++; run() }})
		for key := range 1001 {
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
		}
		l.Extend(1000, Forever)
		go func() { assert.NoError(t, l.Shutdown(context.Background())) }()
		synctest.Wait()
		clock.Advance(time.Hour)
		require.Equal(t, 1000, runs)
		require.False(t, kit.IsClosed(l.Done()))
		require.True(t, l.Complete(1000, nil))
	})
}

// The same requests expire in 64 small shards, where a sweep ends them one by one, and in one or
// two large shards, where it removes them in bulk. The results must be equal.
func TestMassExpiry_EndsRequestsAsSmallSweepsDo(t *testing.T) {
	const n, down = 2000, PeerID(3)
	type observed struct {
		Outcomes     map[int]string
		Ends         map[string]int
		Stats        Stats
		FreeCapacity int
		Done         bool
	}
	expire := func(t *testing.T, shards, survivors int, shutdown bool) observed {
		got := observed{Outcomes: map[int]string{}, Ends: map[string]int{}}
		clock := NewFakeClock(kit.StartTime)
		l := New[int](Options{
			Clock: clock, ManualSweep: true, Shards: shards, Capacity: n, TrackPeers: true,
			PeerName: func(peer PeerID) string { return fmt.Sprint("node-", uint64(peer)) },
			OnEnd:    func(e Ended) { got.Ends[fmt.Sprintf("%+v", e)]++ },
		})
		defer l.Close()
		done := func(out Outcome[int]) { got.Outcomes[out.Key] += fmt.Sprintf("%+v %v", out, out.Tally.End()) }
		for key := range n {
			timeout := time.Minute
			if key < survivors {
				timeout = Forever
			}
			// An entry with a session or OnSettled is excluded from the bulk removal.
			var option AddOption
			switch {
			case survivors == 0: // no option, so that the bulk removal empties the shard
			case key%10 == 1:
				option = InSession(new(Session))
			case key%10 == 2:
				option = OnSettled(time.Nanosecond, func(Tally) { got.Ends["settled"]++ })
			}
			require.NoError(t, l.Add(key, kit.MajorityOf3, done, Timeout(timeout), option))
			l.Ack(key, PeerID(key%3)) // peer 0 is not a member
			clock.Advance(time.Millisecond)
		}
		l.PeerDown(down, kit.ErrTest)
		if shutdown {
			go func() { assert.NoError(t, l.Shutdown(context.Background())) }()
			synctest.Wait()
		}
		clock.Advance(time.Minute)
		require.Equal(t, n-survivors, l.Sweep())
		clock.Advance(time.Second)
		l.Sweep() // settles the entries that have OnSettled
		kit.CheckCounters(t, l)
		got.Stats, got.Done = l.Stats(), kit.IsClosed(l.Done())
		for got.FreeCapacity <= n && l.Add(n+got.FreeCapacity, kit.MajorityOf3, kit.Ignore) == nil {
			got.FreeCapacity++
		}
		// Copy the maps, because the deferred Close records more outcomes in them.
		return observed{maps.Clone(got.Outcomes), maps.Clone(got.Ends), got.Stats, got.FreeCapacity, got.Done}
	}
	for _, survivors := range []int{0, 10} {
		for _, shutdown := range []bool{false, true} {
			t.Run(fmt.Sprintf("survivors=%d,shutdown=%v", survivors, shutdown), func(t *testing.T) {
				quick.SkipAllBut(t, "survivors=10,shutdown=false")
				synctest.Test(t, func(t *testing.T) {
					want := expire(t, 64, survivors, shutdown)
					require.Len(t, want.Outcomes, n-survivors)
					require.Equal(t, shutdown && survivors == 0, want.Done)
					require.Equal(t, want, expire(t, 1, survivors, shutdown))
					require.Equal(t, want, expire(t, 2, survivors, shutdown))
				})
			})
		}
	}
}
