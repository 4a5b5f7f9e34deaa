package rules

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// byIndexThenRegistration compares pairs of an index and the number of a registration.
func byIndexThenRegistration(a, b [2]int) int { return slices.Compare(a[:], b[:]) }

func TestOrder_ByIndexThenByRegistration(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for _, shuffled := range []int{0, 1, 10, 1000} { // how many are out of order
		for range Sized(3, 1) {
			w := NewWatermarkList[int](0, Unswept)
			var got [][2]int
			parked := make([][2]int, Sized(1000, 300))
			for i := range parked {
				parked[i][0] = 1 + i/3
			}
			for range shuffled {
				i, j := rng.IntN(len(parked)), rng.IntN(len(parked))
				parked[i], parked[j] = parked[j], parked[i]
			}
			for i := range parked {
				parked[i][1] = i
				ParkAt(t, w, func(Outcome[int]) { got = append(got, parked[i]) }, parked[i][0])
			}
			want := slices.SortedFunc(slices.Values(parked), byIndexThenRegistration)
			got = make([][2]int, 0, len(parked))
			for mark, n := 0, 0; n < len(parked); mark += rng.IntN(40) {
				n += w.Advance(mark)
				require.Equal(t, want[:n], got)
			}
			Audit(t, w)
		}
	}
}

func TestOrder_IsKeptWhenEntriesLeaveFromTheMiddle(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	for range Sized(50, 3) {
		w := NewWatermarkList[int](0, Unswept)
		var session Session
		var got, want [][2]int
		left := 0
		for i := range 300 {
			index := 1 + rng.IntN(60)
			if rng.IntN(3) > 0 {
				want = append(want, [2]int{index, i})
				ParkAt(t, w, func(Outcome[int]) { got = append(got, [2]int{index, i}) }, index)
			} else {
				done := func(out Outcome[int]) { assert.Equal(t, EndSession, out.End); left++ }
				require.NoError(t, w.Add(index, done, InSession(&session)))
			}
		}
		require.Equal(t, session.Len(), session.End(nil))
		for mark := range 61 {
			w.Advance(mark)
		}
		slices.SortFunc(want, byIndexThenRegistration)
		require.Equal(t, want, got)
		require.Equal(t, 300, left+len(got))
	}
}

func TestOrder_HoldsAcrossConcurrentAndReentrantMovers(t *testing.T) {
	last := Sized(3000, 200)
	rng := rand.New(rand.NewPCG(7, 8))
	for range Rounds(60) {
		w := NewWatermarkList[int](0, Unswept)
		SetRule(t, w, All(1, 2))
		indexes := make([]int, last+last/2)
		for i := range indexes {
			indexes[i] = 1 + i%last
		}
		rng.Shuffle(len(indexes), func(i, j int) { indexes[i], indexes[j] = indexes[j], indexes[i] })

		var running, completed atomic.Int64
		var got [][2]int // guarded by the promise that callbacks run one after the other
		for i, index := range indexes {
			ParkAt(t, w, func(out Outcome[int]) {
				assert.Equal(t, EndReached, out.End)
				assert.EqualValues(t, 1, running.Add(1), "two callbacks at once")
				got = append(got, [2]int{index, i})
				if index%7 == 0 {
					completed.Add(int64(w.Advance(index + 3)))
				}
				running.Add(-1)
			}, index)
		}
		var wg sync.WaitGroup
		var next atomic.Int64
		for range 2 {
			wg.Go(func() {
				for to := next.Add(5); to < int64(last)+5; to = next.Add(5) {
					completed.Add(int64(w.Advance(int(to))))
				}
			})
		}
		for peer := PeerID(1); peer <= 2; peer++ {
			wg.Go(func() {
				for to := 0; to < last; to += 3 {
					w.Ack(to, peer)
				}
			})
		}
		wg.Go(func() {
			for i := range last / 15 {
				n, err := w.SetQuorum([]Quorum{All(1, 2), AtLeast(1, 1, 2)}[i%2], nil)
				assert.NoError(t, err)
				completed.Add(int64(n))
			}
		})
		wg.Wait()
		w.Advance(last)
		AwaitCalls(w)
		require.Equal(t, len(indexes), len(got))
		require.True(t, slices.IsSortedFunc(got, byIndexThenRegistration), "out of order")
		require.LessOrEqual(t, completed.Load(), int64(len(indexes)))
		Audit(t, w)
	}
}

func TestMovers_OfTwoListsThatMoveEachOther(t *testing.T) {
	a, b := NewWatermarkList[int](0, Unswept), NewWatermarkList[int32](0, Unswept)
	var calls atomic.Int32
	for i := range 1000 {
		ParkAt(t, a, func(out Outcome[int]) { calls.Add(1); b.Advance(int32(out.Key)) }, i+1)
		ParkAt(t, b, func(out Outcome[int32]) { calls.Add(1); a.Advance(int(out.Key) + 1) }, int32(i+1))
	}
	a.Advance(1)
	for calls.Load() < 2000 {
		runtime.Gosched()
	}
	AwaitCalls(a)
	AwaitCalls(b)

	// Two goroutines, A's callback moves B while B's moves A.
	for range Rounds(2000) {
		a, b := NewWatermarkList[int](0, Unswept), NewWatermarkList[int](0, Unswept)
		var called atomic.Int32
		ParkAt(t, a, func(Outcome[int]) { called.Add(1); b.Advance(2) }, 1, 2)
		ParkAt(t, b, func(Outcome[int]) { called.Add(1); a.Advance(2) }, 1, 2)
		var wg sync.WaitGroup
		wg.Go(func() { a.Advance(1) })
		wg.Go(func() { b.Advance(1) })
		wg.Wait()
		require.EqualValues(t, 4, called.Load())
	}
}

func TestAdvance_CountsWhatThisCallHasClaimed(t *testing.T) {
	w := NewWatermarkList[int](0, Unswept)
	each := Sized(20_000, 400)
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
	AwaitCalls(w)
	require.EqualValues(t, 2*each, called.Load())
	require.LessOrEqual(t, counted.Load(), called.Load(), "the others completed inside their Adds")
	require.EqualValues(t, 2*each, w.Stats().Reached)
	Audit(t, w)

	counted.Store(0) // with all of them parked before, the counts are exact
	for i := range each {
		ParkAt(t, w, Ignore, 2*each+1+i)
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
	AwaitCalls(w)
}

func TestWait_ItsContextAgainstAdvanceHasOneWinner(t *testing.T) {
	w := NewWatermarkList(0, Options{Timeout: time.Hour})
	index, claimed := 0, 0
	var ctx context.Context
	var cancel context.CancelFunc
	var out Outcome[int]
	seen := map[End]int{}
	Collide(Rounds(20_000), func() {
		index++
		ctx, cancel = context.WithCancel(context.Background())
	}, func() {
		want := map[End]int{EndReached: 1}[out.End]
		if st := w.Stats(); st.Reached-uint64(seen[EndReached]) == 1 && claimed == 0 {
			want = 0 // it was reached before it was parked
		}
		require.Equal(t, want, claimed, "%v", out)
		seen[out.End]++
		require.Zero(t, w.Len())
		if out.End == EndReached {
			require.NoError(t, out.Err)
		} else {
			require.ErrorIs(t, out.Err, context.Canceled)
		}
	},
		func() { out, _ = w.Wait(ctx, index) },
		func() { claimed = w.Advance(index) },
		func() { cancel() },
	)
	st := w.Stats()
	assert.EqualValues(t, seen[EndReached], st.Reached)
	assert.EqualValues(t, seen[EndCanceled], st.Canceled)
	assert.EqualValues(t, seen[0], st.Refused)
	Audit(t, w)
}

func TestLostWakeup_AddAndWaitAgainstEveryMover(t *testing.T) {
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
			to, called, stray := 0, atomic.Int32{}, 0
			done := func(Outcome[int]) { called.Add(1) }
			Collide(Rounds(map[string]int{"Advance": 100_000, "Ack": 20_000, "SetQuorum": 20_000, "match": 20_000}[name]), func() {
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
						stray++
					}
				},
			)
			assert.Zero(t, stray)
			Audit(t, w)
		})
	}
}

// What one mover completes while another is just leaving is called by one of the two.
func TestLostCompletion_OfMoversOneOfWhichIsLeaving(t *testing.T) {
	w := NewWatermarkList(0, Options{Timeout: time.Hour})
	to, called := 0, atomic.Int32{}
	done := func(Outcome[int]) { called.Add(1) }
	Collide(Rounds(600_000), func() {
		called.Store(0)
		to += 2
		ParkAt(t, w, done, to-1, to)
	}, func() {
		require.EqualValues(t, 2, called.Load())
	},
		func() { w.Advance(to - 1) },
		func() { w.Advance(to) },
	)
	Audit(t, w)
}
