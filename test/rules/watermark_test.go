package rules

import (
	"context"
	"errors"
	"math"
	"math/bits"
	"runtime"
	"slices"
	"strconv"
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

func TestAdvance_CompletesOnlyRequestsUpToItsIndex(t *testing.T) {
	w := NewWatermarkList(0, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, outs.Record, 1, 3, 3, 4, 5, 5, 9)
	assert.Zero(t, w.Advance(0))
	assert.Equal(t, 1, w.Advance(2))
	assert.Equal(t, 3, w.Advance(4))
	assert.Equal(t, []int{1, 3, 3, 4}, outs.Keys())
	assert.Equal(t, 3, w.Len())
	assert.Equal(t, 3, w.Advance(1000))
	assert.Equal(t, []int{1, 3, 3, 4, 5, 5, 9}, outs.Keys())
	kit.CheckWatermarkList(t, w)
}

func TestWatermark_NeverFalls(t *testing.T) {
	w := NewWatermarkList(10, kit.ManualSweepOptions)
	assert.Zero(t, w.Advance(10))
	assert.Zero(t, w.Advance(-10))
	assert.Equal(t, 10, w.Watermark())
	w.Advance(20)
	kit.ParkAt(t, w, kit.Ignore, 21)
	for _, lower := range []int{20, 19, 10, 0, math.MinInt} {
		assert.Zero(t, w.Advance(lower))
		assert.Equal(t, 20, w.Watermark())
	}
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	kit.AckAt(w, 30, 1, 2)
	assert.Equal(t, 30, w.Watermark())
	assert.NotEqual(t, AckDecided, w.Ack(25, 3))
	assert.Zero(t, kit.MustSetQuorum(t, w, All(1, 2, 3, 4)), "a quorum with a lower commit index must complete nothing")
	assert.Equal(t, 30, w.Watermark())
	assert.Equal(t, AckCounted, w.Ack(29, 4), "a commit index of 25 must not move a watermark of 30")
	assert.Equal(t, 30, w.Watermark())
	w.BeginTerm(5)
	kit.AckAt(w, 12, 1, 2, 3, 4)
	w.Appended(15)
	assert.Equal(t, 30, w.Watermark())
	require.NoError(t, w.Close())
	assert.Zero(t, w.Advance(40))
	assert.Equal(t, 40, w.Watermark(), "Advance must move the watermark even after Close")
}

func TestWatermarkAdd_AtAReachedIndexCompletesImmediately(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	w := NewWatermarkList(10, Options{Clock: clock, Capacity: 1})
	kit.ParkAt(t, w, kit.Ignore, 11) // uses up the capacity
	var session Session
	var outs kit.Recorder[int]
	clock.Advance(time.Second)
	for name, opts := range map[string][]AddOption{
		"plain": nil, "in a session": {InSession(&session)}, "nil session": {InSession(nil)}, "with a note": {Note(1)},
		"with a timeout": {Timeout(1)}, "with no time left": {Timeout(0)}, "with a negative timeout": {Timeout(-1), InSession(&session)},
		"with a reminder": {Remind(1, func(Tally) time.Duration { t.Error("a request that was never parked must not be reminded"); return 0 })},
	} {
		for _, index := range []int{10, 9, 0, -1, math.MinInt} {
			require.NoError(t, w.Add(index, outs.Record, opts...), name)
			out := outs.TakeOne(t)
			assert.Equal(t, index, out.Key)
			assert.Equal(t, EndReached, out.End)
			require.NoError(t, out.Err)
			assert.True(t, out.Since.Equal(kit.StartTime.Add(time.Second)))
			out, err := w.Wait(t.Context(), index, opts...)
			require.NoError(t, err, name)
			assert.Equal(t, EndReached, out.End)
			assert.Equal(t, index, out.Key)
		}
		assert.Zero(t, session.Len())
	}
	assert.Equal(t, 1, w.Len())
	assert.EqualValues(t, 80, w.Stats().Reached)
	assert.EqualValues(t, 81, w.Stats().Added)
	assert.Equal(t, 1, clock.Armed(), "the timer must stay armed for the parked request")
	clock.Advance(1)

	how, value := kit.TerminationOf(func() { _ = w.Add(5, kit.PanicsWithKey, InSession(&session)) })
	require.Equal(t, kit.Panics, how)
	require.Equal(t, "key 5", value)
	how, _ = kit.TerminationOf(func() { _ = w.Add(10, func(Outcome[int]) { runtime.Goexit() }, InSession(&session)) })
	require.Equal(t, kit.Goexits, how)
	assert.Zero(t, session.Len())
	assert.EqualValues(t, 1, w.Stats().CallbackPanics)
	require.Equal(t, 1, w.Advance(11), "the list must still work after a panic and a Goexit")
	kit.CheckWatermarkList(t, w)
	require.NoError(t, w.Close())
	<-w.Done()
}

func TestWatermarkAdd_ReturnsTheFirstErrorThatApplies(t *testing.T) {
	cause := errors.New("cause")
	reasons := []error{ErrNilCallback, ErrInvalidOption, ErrClosed, ErrSessionEnded, ErrTimeout, ErrFull}
	// Each bit of set turns on one condition, and the lowest bit that is set decides the result.
	// Bits 0 to 3 cause the first four reasons, and bits 5 and 6 the last two. Bit 4 chooses an
	// index that is already reached, which succeeds.
	for set := range 1 << 7 {
		synctest.Test(t, func(t *testing.T) {
			has := func(bit int) bool { return set>>bit&1 != 0 }
			w := NewWatermarkList(10, Options{Capacity: 1, ManualSweep: true})
			defer w.Close()
			var outs kit.Recorder[int]
			var session Session
			done, index, opts := outs.Record, 60, []AddOption{InSession(&session)}
			want := slices.Concat(reasons[:4], []error{nil}, reasons[4:], []error{nil})[min(7, bits.TrailingZeros(uint(set)))]
			if has(6) {
				kit.ParkAt(t, w, kit.Ignore, 50)
			}
			if has(5) {
				opts = append(opts, Timeout(-1))
			}
			if has(4) {
				index = 10
			}
			if has(3) {
				session.End(cause)
			}
			if has(2) { // Shutdown rather than Close, so that a full list stays full
				go func() { _ = w.Shutdown(context.Background()) }()
				synctest.Wait()
			}
			if has(1) {
				opts = append(opts, []AddOption{OrJoin(), OnSettled(1, func(Tally) {}), Remind(0, nil)}[set%3])
			}
			before := w.Stats()
			check := func(err error) {
				t.Helper()
				if want == nil {
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, ErrNotParked)
				for _, reason := range reasons {
					require.Equal(t, reason == want, errors.Is(err, reason), "%07b: %v", set, err)
				}
				require.Equal(t, want == ErrSessionEnded, errors.Is(err, cause))
				require.Empty(t, outs.Keys())
				before.Refused++
				require.Equal(t, before, w.Stats())
			}
			if has(0) {
				check(w.Add(index, nil, opts...))
				w.FailAll(nil)
				return
			}
			check(w.Add(index, done, opts...))
			if want != nil || has(4) {
				out, err := w.Wait(t.Context(), index, opts...)
				require.Equal(t, want != nil, out.End == 0)
				require.Equal(t, err, out.Err)
				require.Equal(t, index, out.Key)
				check(err)
			}
			// A canceled context takes precedence over all other reasons.
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(cause)
			out, err := w.Wait(ctx, index, opts...)
			require.Zero(t, out.End)
			for _, target := range []error{ErrNotParked, context.Canceled, cause} {
				require.ErrorIs(t, err, target)
			}
			require.NotErrorIs(t, err, ErrInvalidOption)
			w.FailAll(nil)
			require.Zero(t, session.Len())
			synctest.Wait() // lets Shutdown return
			kit.CheckWatermarkList(t, w)
		})
	}
}

type intLog = *WatermarkList[int]

func advanceTo12(w intLog) { w.Advance(12) }

func useQuorum(w intLog, q Quorum) { _, _ = w.SetQuorum(q, nil) }

// watermarkMoves lists the ways to move the watermark from 10 to 12. The prepare function must
// leave the watermark below 12.
var watermarkMoves = []struct {
	name          string
	prepare, move func(w intLog)
}{
	{"Advance", nil, advanceTo12},
	{"Advance by one", func(w intLog) { w.Advance(11) }, advanceTo12},
	{"Advance under a quorum", func(w intLog) { useQuorum(w, kit.MajorityOf3) }, advanceTo12},
	{"Advance under External", func(w intLog) { useQuorum(w, External()) }, advanceTo12},
	{"Advance below the term's first index", func(w intLog) { useQuorum(w, kit.MajorityOf3); w.BeginTerm(100) }, advanceTo12},
	{"Advance beyond the end of the log", func(w intLog) { w.Appended(11) }, advanceTo12},
	{"Advance while shutting down", func(w intLog) {
		go func() { _ = w.Shutdown(context.Background()) }() // runs after the test's Adds
	}, advanceTo12},
	{"Advance by the callback of a success", func(w intLog) { _ = w.Add(11, func(Outcome[int]) { advanceTo12(w) }) },
		func(w intLog) { w.Advance(11) }},
	{"Advance by a callback inside Add", nil, func(w intLog) { _ = w.Add(10, func(Outcome[int]) { advanceTo12(w) }) }},
	{"Advance by the callback of a timeout", func(w intLog) { _ = w.Add(99, func(Outcome[int]) { advanceTo12(w) }, Timeout(time.Second)) },
		func(intLog) { time.Sleep(2 * time.Second) }},
	{"Advance by a reminder", func(w intLog) {
		_ = w.Add(99, kit.Ignore, Remind(time.Second, func(Tally) time.Duration { advanceTo12(w); return 0 }))
	}, func(intLog) { time.Sleep(2 * time.Second) }},
	{"Ack by the only member", func(w intLog) { useQuorum(w, All(7)) }, func(w intLog) { w.Ack(12, 7) }},
	{"Ack that completes a majority", func(w intLog) { useQuorum(w, kit.MajorityOf3); w.Ack(12, 1) }, func(w intLog) { w.Ack(99, 3) }},
	{"Ack by the slowest of two", func(w intLog) {
		useQuorum(w, All(0, math.MaxUint64))
		w.Ack(99, math.MaxUint64)
		w.Ack(11, 0)
	}, func(w intLog) { w.Ack(12, 0) }},
	{"Ack by the new half of a joint quorum", func(w intLog) { useQuorum(w, AllOf(kit.MajorityOf3, Majority(4))); kit.AckAt(w, 12, 1, 2) },
		func(w intLog) { w.Ack(12, 4) }},
	{"Ack by weight", func(w intLog) { useQuorum(w, Weighted(3, map[PeerID]uint64{1: 1, 2: 1, 3: 2})); kit.AckAt(w, 12, 1, 2) },
		func(w intLog) { w.Ack(12, 3) }},
	{"Ack after BeginTerm", func(w intLog) { useQuorum(w, kit.MajorityOf3); w.Ack(12, 1); w.BeginTerm(11); w.Ack(12, 2) },
		func(w intLog) { w.Ack(12, 3) }},
	{"Ack of the term's first index", func(w intLog) {
		useQuorum(w, kit.MajorityOf3)
		w.BeginTerm(12)
		kit.AckAt(w, 11, 1, 2, 3)
		w.Ack(12, 1)
	}, func(w intLog) { w.Ack(12, 2) }},
	{"Ack after Truncate", func(w intLog) { useQuorum(w, kit.MajorityOf3); w.Ack(99, 1); _, _ = w.Truncate(14, kit.ErrTest) },
		func(w intLog) { w.Ack(12, 2) }},
	{"Ack of the end of the log", func(w intLog) { useQuorum(w, kit.MajorityOf3); w.Appended(12); kit.AckAt(w, 99, 1, 2); w.Ack(12, 1) },
		func(w intLog) { w.Ack(12, 2) }},
	{"Ack by a callback", func(w intLog) { useQuorum(w, All(1)); _ = w.Add(11, func(Outcome[int]) { w.Ack(12, 1) }) },
		func(w intLog) { w.Ack(11, 1) }},
	{"SetQuorum that shrinks", func(w intLog) { useQuorum(w, All(1, 2, 3)); kit.AckAt(w, 12, 1, 2) }, func(w intLog) { useQuorum(w, All(1, 2)) }},
	{"SetQuorum that drops a laggard", func(w intLog) { useQuorum(w, All(1, 2, 3)); kit.AckAt(w, 12, 1, 3); w.Ack(11, 2) },
		func(w intLog) { useQuorum(w, All(3, 1)) }},
	{"SetQuorum from a joint quorum to its old half", func(w intLog) { useQuorum(w, AllOf(kit.MajorityOf3, Majority(4, 5))); kit.AckAt(w, 12, 1, 2) },
		func(w intLog) { useQuorum(w, kit.MajorityOf3) }},
	{"SetQuorum from a joint quorum to its new half", func(w intLog) { useQuorum(w, AllOf(kit.MajorityOf3, All(3, 4))); kit.AckAt(w, 12, 3, 4) },
		func(w intLog) { useQuorum(w, All(3, 4)) }},
	{"SetQuorum that needs fewer acks", func(w intLog) { useQuorum(w, AtLeast(3, 1, 2, 3, 4)); kit.AckAt(w, 12, 1, 2) },
		func(w intLog) { useQuorum(w, AtLeast(2, 1, 2, 3, 4, 5)) }},
	{"SetQuorum with other weights", func(w intLog) { useQuorum(w, Weighted(2, map[PeerID]uint64{1: 1, 2: 1})); w.Ack(12, 1) },
		func(w intLog) { useQuorum(w, Weighted(2, map[PeerID]uint64{1: 2, 2: 0})) }},
	{"SetQuorum after BeginTerm", func(w intLog) { useQuorum(w, All(1, 2, 3)); w.BeginTerm(12); kit.AckAt(w, 12, 1, 2) },
		func(w intLog) { useQuorum(w, kit.MajorityOf3) }},
	{"SetQuorum with the indexes of new members", func(w intLog) { useQuorum(w, All(1)); w.Ack(11, 1) },
		func(w intLog) { _, _ = w.SetQuorum(Majority(2, 3, 4), map[PeerID]int{2: 99, 3: 12}) }},
	{"SetQuorum by a callback", func(w intLog) {
		useQuorum(w, All(1, 2))
		w.Ack(12, 1)
		_ = w.Add(11, func(Outcome[int]) { useQuorum(w, All(1)) })
	}, func(w intLog) { w.Ack(11, 2) }},
}

func TestWatermark_CompletesReachedRequestsHoweverItMoves(t *testing.T) {
	for _, m := range watermarkMoves {
		for _, parked := range []string{"entry", "wait", "both", "many"} {
			t.Run(m.name+"/"+parked, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := NewWatermarkList[int](10, Options{Timeout: time.Hour})
					var outs, beyond kit.Recorder[int]
					entries := map[string]int{"entry": 1, "both": 1, "many": 4}[parked]
					waits := map[string]int{"wait": 1, "both": 1}[parked]
					for range entries {
						kit.ParkAt(t, w, outs.Record, 12)
					}
					for range waits {
						go func() {
							out, err := w.Wait(t.Context(), 12)
							assert.NoError(t, err)
							outs.Record(out)
						}()
					}
					synctest.Wait()
					kit.ParkAt(t, w, beyond.Record, 13)
					if m.prepare != nil {
						m.prepare(w)
						synctest.Wait()
					}
					require.Empty(t, outs.Keys(), "a request ended before the watermark reached it")
					require.Less(t, w.Watermark(), int(12))

					m.move(w)
					synctest.Wait()

					list := outs.Take()
					require.Len(t, list, entries+waits)
					for _, out := range list {
						assert.Equal(t, EndReached, out.End)
						assert.NoError(t, out.Err)
						assert.EqualValues(t, 12, out.Key)
					}
					assert.EqualValues(t, 12, w.Watermark())
					assert.Empty(t, beyond.Take(), "the request at index 13 must stay parked")
					require.NoError(t, w.Close())
					assert.Equal(t, EndClosed, beyond.TakeOne(t).End)
					synctest.Wait()
					kit.CheckWatermarkList(t, w)
				})
			})
		}
	}
}

func TestWatermarkList_SupportsNegativeIndexes(t *testing.T) {
	w := NewWatermarkList[int32](-3, kit.ManualSweepOptions)
	var outs kit.Recorder[int32]
	kit.ParkAt(t, w, outs.Record, -3, -4, math.MinInt32)
	assert.Len(t, outs.Take(), 3)
	kit.ParkAt(t, w, outs.Record, 0, -2, 1, -1)
	assert.Empty(t, outs.Keys())
	assert.Equal(t, 2, w.Advance(-1))
	kit.MustSetQuorum(t, w, All(1))
	assert.Equal(t, AckCounted, w.Ack(-7, 1))
	assert.Equal(t, AckDecided, w.Ack(0, 1))
	_, err := w.SetQuorum(All(1, 2), map[PeerID]int32{2: -7})
	require.ErrorIs(t, err, ErrBehind)
	w.Appended(-100)
	assert.Equal(t, AckBeyond, w.Ack(1, 1))
	w.Advance(7)
	assert.Equal(t, []int32{-2, -1, 0, 1}, outs.Keys())
}

// testIndexLimits calls the methods of a WatermarkList with indexes at and near lowest and highest.
func testIndexLimits[I Integer](t *testing.T, lowest, highest I) {
	t.Run("from "+strconv.FormatInt(int64(lowest), 10), func(t *testing.T) {
		var outs kit.Recorder[I]
		w := NewWatermarkList(lowest, kit.ManualSweepOptions)
		require.Equal(t, lowest, w.Watermark())
		kit.ParkAt(t, w, outs.Record, lowest)
		require.Equal(t, EndReached, outs.TakeOne(t).End, "the initial watermark must count as reached")

		middle := lowest/2 + highest/2
		kit.ParkAt(t, w, outs.Record, highest, middle, lowest+1, highest-1, middle+1, highest, lowest+2, 1)
		require.Equal(t, 8, w.Len())
		require.Equal(t, AckNotMember, w.Ack(highest, 0))
		kit.MustSetQuorum(t, w, All(0))
		_, known := w.Match(0)
		require.False(t, known)
		kit.ParkAt(t, w, outs.Record, lowest)
		require.Empty(t, slices.Collect(outs.TakeOne(t).Tally.Acked()), "a peer that has never acked must not hold even the lowest index")
		require.Equal(t, AckCounted, w.Ack(lowest, 0), "a peer's first ack must count even at the lowest index")
		match, known := w.Match(0)
		require.True(t, known)
		require.Equal(t, lowest, match)
		require.Equal(t, AckDuplicate, w.Ack(lowest, 0))

		_, err := w.Truncate(lowest, nil)
		require.ErrorIs(t, err, ErrBelowWatermark)
		w.Appended(lowest)
		require.Equal(t, []AckResult{AckBeyond, AckBeyond}, []AckResult{w.Ack(lowest+1, 0), w.Ack(highest, 0)})
		w.Appended(lowest + 1)
		require.Equal(t, AckBeyond, w.Ack(highest, 0))
		require.Equal(t, AckDecided, w.Ack(lowest+1, 0))
		require.Equal(t, lowest+1, w.Watermark())
		w.Appended(highest)
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: lowest})
		require.ErrorIs(t, err, ErrBehind)
		alreadyEnded := len(outs.Keys())
		for _, key := range outs.Keys() {
			require.LessOrEqual(t, key, lowest+1)
		}
		n, err := w.Truncate(highest, nil)
		require.NoError(t, err)
		require.Equal(t, 2, n)
		require.Equal(t, AckBeyond, w.Ack(highest, 0))
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: highest})
		require.ErrorIs(t, err, ErrBehind)
		w.Appended(highest)
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: highest})
		require.NoError(t, err)
		kit.MustSetQuorum(t, w, All(0))
		kit.ParkAt(t, w, outs.Record, highest)
		outs.Take()

		require.Equal(t, AckDecided, w.Ack(highest, 0))
		require.True(t, slices.IsSorted(outs.Keys()), "%v", outs.Keys())
		require.Len(t, outs.Keys(), 7-alreadyEnded)
		require.Equal(t, highest, w.Watermark())
		match, _ = w.Match(0)
		require.Equal(t, highest, match)
		require.Zero(t, w.Advance(lowest))
		require.Zero(t, w.Advance(highest))
		_, err = w.Truncate(highest, nil)
		require.ErrorIs(t, err, ErrBelowWatermark)
		w.Appended(lowest)
		w.BeginTerm(highest)
		require.Equal(t, AckCounted, w.Ack(highest, 0))
		outs.Take()
		kit.ParkAt(t, w, outs.Record, lowest, highest, middle)
		require.Len(t, outs.Take(), 3)
		kit.CheckCounters(t, w)

		w = NewWatermarkList(highest, kit.ManualSweepOptions)
		require.Equal(t, highest, w.Watermark())
		kit.ParkAt(t, w, outs.Record, highest, lowest)
		require.Len(t, outs.Take(), 2)
	})
}

type offset int32

func TestWatermarkList_WorksAtTheLimitsOfEachIndexType(t *testing.T) {
	testIndexLimits[int](t, math.MinInt, math.MaxInt)
	testIndexLimits[int32](t, math.MinInt32, math.MaxInt32)
	testIndexLimits[int64](t, math.MinInt64, math.MaxInt64)
	testIndexLimits[uint](t, 0, math.MaxUint)
	testIndexLimits[uint32](t, 0, math.MaxUint32)
	testIndexLimits[uint64](t, 0, math.MaxUint64)
	testIndexLimits[offset](t, math.MinInt32, math.MaxInt32)
	testIndexLimits(t, -5, 300)
	testIndexLimits[offset](t, -1, 100)
}

func TestAdvance_ConcurrentCallsCountEachCompletedRequestOnce(t *testing.T) {
	w := NewWatermarkList[int](0, kit.ManualSweepOptions)
	each := quick.FullOrShort(20_000, 400)
	var called, counted atomic.Int64
	var add, move sync.WaitGroup
	for g := range 2 {
		add.Go(func() {
			for i := range each {
				_ = w.Add(2*i+g, func(Outcome[int]) { called.Add(1) }, Timeout(time.Hour))
			}
		})
	}
	var added atomic.Bool
	for range 2 {
		move.Go(func() {
			for to := 0; !added.Load() || to < 2*each; to = min(to+1, 2*each) {
				counted.Add(int64(w.Advance(to)))
			}
		})
	}
	add.Wait()
	added.Store(true)
	move.Wait()
	kit.AwaitCallbacks(w)
	require.EqualValues(t, 2*each, called.Load())
	require.LessOrEqual(t, counted.Load(), called.Load(), "the calls of Advance counted more requests than were completed")
	require.EqualValues(t, 2*each, w.Stats().Reached)
	kit.CheckCounters(t, w)

	// In the first part, an Add at a reached index completed its own request, which no Advance
	// counted. Now park all requests first, so the results of Advance must sum to their number.
	counted.Store(0)
	for i := range each {
		kit.ParkAt(t, w, kit.Ignore, 2*each+1+i)
	}
	for g := range 2 {
		move.Go(func() {
			for to := 2 * each; to <= 3*each; to += 1 + g {
				counted.Add(int64(w.Advance(to)))
			}
		})
	}
	move.Wait()
	require.EqualValues(t, each, counted.Load())
	kit.AwaitCallbacks(w)
}

func TestWatermarkList_AddAndWaitDoNotMissAConcurrentWatermarkMove(t *testing.T) {
	for name, move := range map[string]func(w *WatermarkList[int], to int){
		"Advance":   func(w *WatermarkList[int], to int) { w.Advance(to) },
		"Ack":       func(w *WatermarkList[int], to int) { w.Ack(to, 2) },
		"SetQuorum": func(w *WatermarkList[int], _ int) { _, _ = w.SetQuorum(All(1), nil) },
		"match": func(w *WatermarkList[int], to int) {
			_, _ = w.SetQuorum(All(3), map[PeerID]int{3: to})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWatermarkList(0, Options{Timeout: time.Hour})
			to, called, failedWaits := 0, atomic.Int32{}, 0
			done := func(Outcome[int]) { called.Add(1) }
			kit.Race(kit.Rounds(map[string]int{"Advance": 100_000, "Ack": 20_000, "SetQuorum": 20_000, "match": 20_000}[name]), func() {
				to++
				called.Store(0)
				_, _ = w.SetQuorum(All(1, 2), nil)
				w.Ack(to, 1)
			}, func() {
				require.EqualValues(t, 1, called.Load())
				require.Zero(t, w.Len())
				require.Equal(t, to, w.Watermark())
			},
				func() { move(w, to) },
				func() { _ = w.Add(to, done) },
				func() {
					if out, _ := w.Wait(context.Background(), to); out.End != EndReached {
						failedWaits++
					}
				},
			)
			assert.Zero(t, failedWaits)
			kit.CheckCounters(t, w)
		})
	}
}

func TestWatermarkList_WrappedIndexSucceedsWithoutAnAckUnlessWidened(t *testing.T) {
	last := uint32(math.MaxUint32)
	narrow, wide := NewWatermarkList(last, Options{}), NewWatermarkList(uint64(last), Options{})
	defer narrow.Close()
	defer wide.Close()
	require.NoError(t, narrow.Add(last+1, kit.Ignore))
	require.NoError(t, wide.Add(uint64(last)+1, kit.Ignore))
	assert.Zero(t, narrow.Len(), "the wrapped index is below the watermark")
	assert.Equal(t, 1, wide.Len())
}
