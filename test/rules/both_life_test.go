package rules

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestDeadline_OfBothListsOnTheSystemClock(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		synctest.Test(t, func(t *testing.T) {
			s := build(Options{Clock: SystemClock()})
			var outs Outcomes[int]
			require.NoError(t, s.add(11, outs.Note))
			require.NoError(t, s.add(12, outs.Note, Timeout(100*time.Millisecond)))
			time.Sleep(100*time.Millisecond + 2*time.Millisecond)
			synctest.Wait()
			require.Equal(t, 12, outs.One(t).Key)
			time.Sleep(10*time.Second - 103*time.Millisecond)
			synctest.Wait()
			require.Empty(t, outs.Keys())
			time.Sleep(3 * time.Millisecond)
			synctest.Wait()
			require.Equal(t, EndTimedOut, outs.One(t).End)
		})
	})
}

// The wall clock of a time that has a monotonic reading may be set to another time, as the system's.
func TestClock_OfBothListsWhoseWallClockStepsChangesNothing(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		for _, step := range []int64{-1000, 3600, -40_000_000, 40_000_000} {
			base, clock := time.Now(), NewHandClock()
			var seconds int64 // by which the wall clock has been set
			clock.Bend = func(now time.Time) time.Time {
				now = base.Add(now.Sub(FakeStart))
				*(*uint64)(unsafe.Pointer(&now)) += uint64(seconds) << 30 // the layout of time.Time
				return now
			}
			s := build(Options{Clock: clock, Timeout: 10 * time.Second})
			var outs Outcomes[int]
			before := clock.Now()
			require.NoError(t, s.add(11, outs.Note))
			seconds = step
			require.EqualValues(t, step, clock.Now().Round(0).Sub(before.Round(0))/time.Second, "the wall clock has been set")
			require.Zero(t, clock.Now().Sub(before), "the monotonic clock has not")
			require.NoError(t, s.add(12, outs.Note, Timeout(5*time.Second)))
			for _, key := range []int{12, 11} {
				require.Zero(t, s.Sweep())
				clock.Advance(5*time.Second - 1)
				require.Zero(t, s.Sweep())
				require.Empty(t, outs.Keys())
				clock.Advance(1)
				require.Equal(t, key, outs.One(t).Key)
				seconds = -step
			}
		}
	})
}

func TestClock_OfBothListsThatGoesBackStandsStill(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{Timeout: 10 * time.Second, ManualSweep: true})
		var outs Outcomes[int]
		set := func(to time.Duration) { s.clock.Skew.Store(int64(to)) }
		require.NoError(t, s.add(11, outs.Note))
		set(-1000 * time.Second)
		require.Zero(t, s.Sweep())
		require.NoError(t, s.add(12, outs.Note))
		for p := range s.All() {
			require.True(t, p.Since.Equal(FakeStart), "%v", p.Since)
		}
		set(10*time.Second - 1)
		require.Zero(t, s.Sweep())
		set(10 * time.Second)
		require.Equal(t, 2, s.Sweep())
		require.Len(t, outs.Take(), 2)
		require.Zero(t, s.clock.Armings.Load())
	})
}

func TestAll_AndOldestOfBothListsAreSnapshots(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{Timeout: time.Minute})
		for i, key := range []int{15, 14, 16} {
			opts := []AddOption{Note(key), Note(fmt.Sprint("note ", key)), Timeout(time.Duration(3-i) * time.Hour)}
			require.NoError(t, s.add(key, Ignore, opts[min(i, 1):]...))
			s.clock.Advance(time.Second)
		}
		require.NoError(t, s.add(17, Ignore))
		seen := map[int]Parked[int]{}
		for p := range s.All() {
			seen[p.Key] = p
			s.Len() // no lock is held
		}
		for i, p := range s.Oldest(9) {
			require.Equal(t, []int{15, 14, 16, 17}[i], p.Key)
			require.Equal(t, seen[p.Key], p)
			require.True(t, p.Since.Equal(FakeStart.Add(time.Duration(i)*time.Second)))
			if i < 3 {
				require.Equal(t, fmt.Sprint("note ", p.Key), p.Note, "of several the last counts")
				require.Equal(t, time.Duration(3-i)*time.Hour, p.Deadline.Sub(p.Since))
			} else {
				require.Nil(t, p.Note)
				require.Equal(t, time.Minute, p.Deadline.Sub(p.Since))
			}
		}
		require.Len(t, s.Oldest(2), 2)
		require.Empty(t, s.Oldest(0))
		require.Empty(t, s.Oldest(-1))
		for range s.All() {
			require.Equal(t, 4, s.FailAll(nil))
			break
		}
		require.Empty(t, s.Oldest(9))
	})
}

func TestSession_OfSeveralTheFirstThatEndsCounts(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		for first := range 2 {
			s := build(Options{})
			var outs Outcomes[int]
			conn, term := new(Session), new(Session)
			both := []AddOption{InSession(conn), InSession(nil), InSession(term), InSession(conn)}
			require.NoError(t, s.add(11, outs.Note, both...))
			require.NoError(t, s.add(12, outs.Note, both...))
			require.Equal(t, []int{2, 2}, []int{conn.Len(), term.Len()}, "the same session twice is once")
			require.Equal(t, 1, s.reach(11))
			require.Equal(t, []int{1, 1}, []int{conn.Len(), term.Len()}, "what has ended otherwise leaves both at once")
			outs.Take()
			ending, other := []*Session{conn, term}[first], []*Session{term, conn}[first]
			require.Equal(t, 1, ending.End(ErrTest))
			require.Zero(t, other.Len(), "it leaves the other at once")
			require.Zero(t, other.End(errors.New("later")))
			out := outs.One(t)
			require.Equal(t, EndSession, out.End)
			require.ErrorIs(t, out.Err, ErrTest)

			var alive Session
			err := s.add(13, outs.Note, InSession(&alive), InSession(term), InSession(conn))
			require.ErrorIs(t, err, ErrSessionEnded)
			require.Equal(t, first == 1, errors.Is(err, ErrTest), "the error is that of the first given")
			require.Zero(t, alive.Len())
			s.audit(t)
		}
	})
}

func TestRemind_CallsUntilItIsToldNotToOrTheEntryEnds(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{Timeout: 30 * time.Second, OnPanic: func(any, any, []byte) {}})
		var log []string
		remind := func(name string, again ...time.Duration) AddOption {
			return Remind(time.Second, func(Tally) (next time.Duration) {
				log = append(log, fmt.Sprint(name, " at ", s.clock.Now().Sub(FakeStart)))
				require.Equal(t, 1, s.Stats().Running, "it is a call like others")
				if len(again) > 0 {
					next, again = again[0], again[1:]
				}
				if next < 0 {
					panic(name)
				}
				return next
			})
		}
		require.NoError(t, s.add(11, Ignore, remind("twice", 2*time.Second, 0)))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(11, Ignore, remind("panics", -1)))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(11, Ignore, remind("ended", time.Second)))
		s.clock.Advance(time.Second)
		require.Equal(t, 1, s.reach(11))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(12, Ignore, remind("never"), Timeout(time.Second)))
		s.clock.Advance(time.Minute)
		require.Equal(t, []string{"twice at 1s", "twice at 3s", "panics at 1m1s", "ended at 2m1s"}, log)
		require.EqualValues(t, 4, s.Stats().Reminded)
		require.EqualValues(t, 1, s.Stats().CallbackPanics)
		for _, bad := range []AddOption{Remind(0, func(Tally) time.Duration { return 0 }), Remind(1, nil)} {
			require.ErrorContains(t, s.add(13, Ignore, bad), "Remind")
		}
		s.audit(t)
	})
}

func TestPayload_OfBothListsIsCollectableOnceItsEntryHasEnded(t *testing.T) {
	type payload = [1 << 10]byte
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		if Quick() && w.name != "deadline" && w.name != "AckBatch" && w.name != "Advance" {
			t.Skip("collecting garbage is slow")
		}
		s := build(Options{})
		others := 0
		if w.name != "FailFunc" && w.end != EndTruncated {
			for i := range 40 {
				require.NoError(t, s.add(2000+i, func(Outcome[int]) { others++ }, Timeout(100*time.Hour)))
			}
		}
		var held []weak.Pointer[payload]
		for _, key := range []int{30, 20, 11, 40} {
			p := new(payload)
			s.park(t, key, func(Outcome[int]) { p[0]++ })
			held = append(held, weak.Make(p))
		}
		runtime.GC()
		require.NotNil(t, held[0].Value(), "parked")
		parked := s.Len() - 4
		w.run(s)
		runtime.GC()
		for _, p := range held {
			require.Nil(t, p.Value(), "the list, its pools, the session or the clock still hold it")
		}
		require.Zero(t, s.session.Len())
		if w.end == EndFailed || w.end == EndClosed {
			require.Zero(t, s.Len())
		} else {
			require.Equal(t, parked, s.Len(), "the others stay")
		}
		require.NoError(t, s.Close())
		require.Equal(t, parked, others)
		runtime.KeepAlive(s)
	})
}

func TestLongHold_AllGrowsOnceAndOldestCopiesWhatItReturns(t *testing.T) {
	if UnderRace() {
		t.Skip("measured without the race detector")
	}
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		const n = 50_000
		s := build(Options{ManualSweep: true})
		for key := range n {
			require.NoError(t, s.add(2000+key, Ignore))
		}
		allocations := func(f func()) (calls, bytes float64) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			f()
			runtime.ReadMemStats(&after)
			return float64(after.Mallocs - before.Mallocs), float64(after.TotalAlloc - before.TotalAlloc)
		}
		each := float64(unsafe.Sizeof(Parked[int]{}))
		calls, bytes := allocations(func() {
			for range s.All() {
				break
			}
		})
		require.LessOrEqual(t, bytes, 1.2*n*each, "grown once, not by doubling")
		require.LessOrEqual(t, calls, 20.)
		calls, bytes = allocations(func() { require.Len(t, s.Oldest(100), 100) })
		require.LessOrEqual(t, bytes, n*each/50)
		require.LessOrEqual(t, calls, 128*10.)
		require.True(t, slices.IsSortedFunc(s.Oldest(100), func(a, b Parked[int]) int { return a.Key - b.Key }))
	})
}
