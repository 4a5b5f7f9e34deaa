package rules

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// byIndexThenArrival compares two requests, each given as {log index, order of arrival}.
func byIndexThenArrival(a, b [2]int) int { return slices.Compare(a[:], b[:]) }

func TestOrder_AdvanceCompletesRequestsByIndexThenByArrival(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for _, shuffled := range []int{0, 1, 10, 1000} { // how many pairs of requests are swapped
		for range quick.FullOrShort(3, 1) {
			w := NewWatermarkList[int](0, kit.ManualSweepOptions)
			var got [][2]int
			parked := make([][2]int, quick.FullOrShort(1000, 300))
			for i := range parked {
				parked[i][0] = 1 + i/3
			}
			for range shuffled {
				i, j := rng.IntN(len(parked)), rng.IntN(len(parked))
				parked[i], parked[j] = parked[j], parked[i]
			}
			for i := range parked {
				parked[i][1] = i
				kit.ParkAt(t, w, func(Outcome[int]) { got = append(got, parked[i]) }, parked[i][0])
			}
			want := slices.SortedFunc(slices.Values(parked), byIndexThenArrival)
			got = make([][2]int, 0, len(parked))
			for watermark, n := 0, 0; n < len(parked); watermark += rng.IntN(40) {
				n += w.Advance(watermark)
				require.Equal(t, want[:n], got)
			}
			kit.CheckCounters(t, w)
		}
	}
}

func TestOrder_OneCallFailsRequestsByIndexThenByArrival(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		from int // the lowest index that fails
		fail func(w *WatermarkList[int])
	}{
		"FailAll":  {51, func(w *WatermarkList[int]) { w.FailAll(kit.ErrTest) }},
		"Close":    {51, func(w *WatermarkList[int]) { _ = w.Close() }},
		"Shutdown": {51, func(w *WatermarkList[int]) { _ = w.Shutdown(canceled) }},
		"Truncate": {80, func(w *WatermarkList[int]) { _, _ = w.Truncate(80, kit.ErrTest) }},
	} {
		rng := rand.New(rand.NewPCG(9, 10))
		for _, jitter := range []int{1, 3, 200} { // with 1, the indexes arrive in order
			w := NewWatermarkList(0, kit.ManualSweepOptions)
			var got, want [][2]int
			for arrival := range 400 {
				if arrival == 200 { // later requests reuse the memory of the completed ones
					w.Advance(50)
					got = nil
				}
				request := [2]int{1 + arrival/3 + rng.IntN(jitter), arrival}
				kit.ParkAt(t, w, func(Outcome[int]) { got = append(got, request) }, request[0])
				if request[0] >= c.from {
					want = append(want, request)
				}
			}
			c.fail(w)
			slices.SortFunc(want, byIndexThenArrival)
			require.Equal(t, want, got, "%s, with a jitter of %d", name, jitter)
			kit.CheckWatermarkList(t, w)
		}
	}
}

// An Ack has committed indexes 1 and 2, and is paused before it submits their callbacks. Another
// goroutine then ends index 3. Only the caller's lock keeps that callback from running first.
func TestOrder_InOrderNeedsOneLockAroundAllCalls(t *testing.T) {
	type list = WatermarkList[int]
	for name, c := range map[string]struct {
		parked   []int
		acked    int
		endThird func(*list, Callback[int])
	}{
		"reached Add": {[]int{1, 2}, 3, func(w *list, done Callback[int]) { _ = w.Add(3, done) }},
		"FailAll":     {[]int{1, 2, 3}, 2, func(w *list, _ Callback[int]) { w.FailAll(kit.ErrTest) }},
		"Truncate":    {[]int{1, 2, 3}, 2, func(w *list, _ Callback[int]) { _, _ = w.Truncate(3, kit.ErrTest) }},
		"Close":       {[]int{1, 2, 3}, 2, func(w *list, _ Callback[int]) { _ = w.Close() }},
	} {
		// The lock is a semaphore, since synctest.Wait does not count a wait for a mutex as
		// blocked.
		orderWith := func(concurrentCalls int) []int {
			var outcomes kit.Recorder[int]
			synctest.Test(t, func(t *testing.T) {
				semaphore, resume := make(chan struct{}, concurrentCalls), make(chan struct{})
				start := func(call func()) {
					go func() {
						semaphore <- struct{}{}
						call()
						<-semaphore
					}()
					synctest.Wait()
				}
				var submitted atomic.Int32
				inOrder := InOrder()
				w := NewWatermarkList(0, Options{Timeout: Forever, Executor: func(run func()) {
					if submitted.Add(1) == 1 {
						<-resume
					}
					inOrder(run)
				}})
				kit.MustSetQuorum(t, w, All(1))
				kit.ParkAt(t, w, outcomes.Record, c.parked...)
				start(func() { w.Ack(c.acked, 1) })
				start(func() { c.endThird(w, outcomes.Record) })
				close(resume)
				synctest.Wait()
			})
			return outcomes.Keys()
		}
		assert.Equal(t, []int{1, 2, 3}, orderWith(1), "%s with the lock", name)
		assert.Equal(t, []int{3, 1, 2}, orderWith(2), "%s without the lock", name)
	}
}

// The leader sends each entry before it calls Add, so some indexes have been reached by then. Three
// followers ack concurrently, and the leader fails all parked requests now and then.
func TestOrder_InOrderAndOneLockKeepTheOrderOfTheLog(t *testing.T) {
	last := quick.FullOrShort(200_000, 2000)
	w := NewWatermarkList(0, Options{Timeout: Forever, Executor: InOrder()})
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	var mu sync.Mutex
	locked := func(call func()) {
		mu.Lock()
		defer mu.Unlock()
		call()
	}
	var sent atomic.Int64
	var followers sync.WaitGroup
	for _, peer := range kit.MajorityOf3.Members() {
		followers.Go(func() {
			for !kit.IsClosed(w.Done()) {
				locked(func() { w.Ack(int(sent.Load()), peer) })
				runtime.Gosched()
			}
		})
	}
	var got []int
	record := func(out Outcome[int]) { got = append(got, out.Key) }
	for index := 1; index <= last; index++ {
		if index%20 == 0 { // entries are sent in batches, so that one Ack ends many requests
			sent.Store(int64(index))
		}
		for index%40 == 0 && w.Watermark() < index { // this index is reached before its Add
			runtime.Gosched()
		}
		locked(func() { assert.NoError(t, w.Add(index, record)) })
		switch index % 80 {
		case 25:
			locked(func() { w.FailAll(kit.ErrTest) })
		case 65:
			locked(func() { _, _ = w.Truncate(w.Watermark()+1, kit.ErrTest) })
		}
	}
	locked(func() { assert.NoError(t, w.Add(last+1, record)) })
	locked(func() { assert.NoError(t, w.Close()) })
	followers.Wait()
	require.Len(t, got, last+1)
	assert.True(t, slices.IsSorted(got), "a callback ran before that of a lower index")
	for _, end := range []End{EndReached, EndFailed, EndTruncated, EndClosed} {
		assert.NotZero(t, kit.EndedAs(w.Stats(), end), "no request ended as %v", end)
	}
}

func TestOrder_IsKeptAfterASessionEndsSomeRequests(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	for range quick.FullOrShort(50, 3) {
		w := NewWatermarkList[int](0, kit.ManualSweepOptions)
		var session Session
		var got, want [][2]int
		left := 0
		for i := range 300 {
			index := 1 + rng.IntN(60)
			if rng.IntN(3) > 0 {
				want = append(want, [2]int{index, i})
				kit.ParkAt(t, w, func(Outcome[int]) { got = append(got, [2]int{index, i}) }, index)
			} else {
				done := func(out Outcome[int]) { assert.Equal(t, EndSession, out.End); left++ }
				require.NoError(t, w.Add(index, done, InSession(&session)))
			}
		}
		require.Equal(t, session.Len(), session.End(nil))
		for watermark := range 61 {
			w.Advance(watermark)
		}
		slices.SortFunc(want, byIndexThenArrival)
		require.Equal(t, want, got)
		require.Equal(t, 300, left+len(got))
	}
}

func TestOrder_AddAtAReachedIndexOvertakesQueuedCallbacks(t *testing.T) {
	w := NewWatermarkList[int](2, kit.ManualSweepOptions)
	var log []string
	record := func(s string) Callback[int] { return func(Outcome[int]) { log = append(log, s) } }
	kit.ParkAt(t, w, func(Outcome[int]) {
		log = append(log, "3")
		assert.Equal(t, 5, w.Watermark())
		assert.Zero(t, w.Len(), "Advance must remove all reached requests before the first callback")
		kit.ParkAt(t, w, record("late"), 5)
		log = append(log, "added")
		assert.Zero(t, w.Advance(5))
		kit.ParkAt(t, w, record("6"), 6)
		assert.Equal(t, 1, w.Advance(7), "the nested Advance must count index 6, although the outer one runs its callback")
		log = append(log, "3 ends")
	}, 3)
	kit.ParkAt(t, w, record("4"), 4)
	kit.ParkAt(t, w, record("5"), 5)
	assert.Equal(t, 3, w.Advance(5))
	assert.Equal(t, []string{"3", "late", "added", "3 ends", "4", "5", "6"}, log)
	kit.CheckWatermarkList(t, w)
}

func TestOrder_IsKeptWhenTwoGoroutinesAdvance(t *testing.T) {
	n := quick.FullOrShort(20_000, 600)
	for range kit.Rounds(60) {
		w := NewWatermarkList(0, kit.ManualSweepOptions)
		var next, last, misplaced atomic.Int64
		done := func(out Outcome[int]) {
			if last.Swap(int64(out.Key)) != int64(out.Key-1) {
				misplaced.Add(1)
			}
			if out.Key%500 == 0 {
				runtime.Gosched() // lets the goroutines interleave even on one core
			}
		}
		for index := range n {
			if err := w.Add(index+1, done); err != nil {
				t.Fatal(err)
			}
		}
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				for to := next.Add(1); to <= int64(n); to = next.Add(1) {
					w.Advance(int(to))
				}
			})
		}
		callers.Wait()
		kit.AwaitCallbacks(w)
		require.Zero(t, misplaced.Load())
		require.EqualValues(t, n, last.Load())
	}
}

func TestOrder_IsKeptUnderConcurrentAckSetQuorumAndNestedAdvance(t *testing.T) {
	last := quick.FullOrShort(3000, 200)
	rng := rand.New(rand.NewPCG(7, 8))
	for range kit.Rounds(60) {
		w := NewWatermarkList[int](0, kit.ManualSweepOptions)
		kit.MustSetQuorum(t, w, All(1, 2))
		indexes := make([]int, last+last/2)
		for i := range indexes {
			indexes[i] = 1 + i%last
		}
		rng.Shuffle(len(indexes), func(i, j int) { indexes[i], indexes[j] = indexes[j], indexes[i] })

		var running, completed atomic.Int64
		var got [][2]int // needs no lock, since callbacks run one at a time
		for i, index := range indexes {
			kit.ParkAt(t, w, func(out Outcome[int]) {
				assert.Equal(t, EndReached, out.End)
				assert.EqualValues(t, 1, running.Add(1), "two callbacks ran concurrently")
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
		kit.AwaitCallbacks(w)
		require.Equal(t, len(indexes), len(got))
		require.True(t, slices.IsSortedFunc(got, byIndexThenArrival), "the callbacks ran out of order")
		require.LessOrEqual(t, completed.Load(), int64(len(indexes)))
		kit.CheckCounters(t, w)
	}
}

func TestAdvance_CallbacksOfTwoListsMayAdvanceEachOther(t *testing.T) {
	a, b := NewWatermarkList[int](0, kit.ManualSweepOptions), NewWatermarkList[int32](0, kit.ManualSweepOptions)
	var calls atomic.Int32
	for i := range 1000 {
		kit.ParkAt(t, a, func(out Outcome[int]) { calls.Add(1); b.Advance(int32(out.Key)) }, i+1)
		kit.ParkAt(t, b, func(out Outcome[int32]) { calls.Add(1); a.Advance(int(out.Key) + 1) }, int32(i+1))
	}
	a.Advance(1)
	for calls.Load() < 2000 {
		runtime.Gosched()
	}
	kit.AwaitCallbacks(a)
	kit.AwaitCallbacks(b)

	// Now on two goroutines: a callback of list a advances b, while a callback of b advances a.
	for range kit.Rounds(2000) {
		a, b := NewWatermarkList[int](0, kit.ManualSweepOptions), NewWatermarkList[int](0, kit.ManualSweepOptions)
		var called atomic.Int32
		kit.ParkAt(t, a, func(Outcome[int]) { called.Add(1); b.Advance(2) }, 1, 2)
		kit.ParkAt(t, b, func(Outcome[int]) { called.Add(1); a.Advance(2) }, 1, 2)
		var wg sync.WaitGroup
		wg.Go(func() { a.Advance(1) })
		wg.Go(func() { b.Advance(1) })
		wg.Wait()
		require.EqualValues(t, 4, called.Load())
	}
}
