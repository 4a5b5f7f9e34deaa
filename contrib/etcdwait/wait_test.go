package etcdwait_test

import (
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/etcdwait"
)

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

const manyAbandoned = 100_000

func TestTimeList_AbandonedWaitsForOneIndexAreOneEntry(t *testing.T) {
	list := etcdwait.NewTimeList()
	ch := list.Wait(7)
	goroutines, heap := runtime.NumGoroutine(), heapInUse()
	for range manyAbandoned {
		require.True(t, ch == list.Wait(7))
	}
	require.LessOrEqual(t, runtime.NumGoroutine(), goroutines)
	require.Equal(t, 1, list.Len())
	require.EqualValues(t, 1, list.Stats().Added)
	require.Less(t, heapInUse()-heap, int64(64<<10), "not a byte for each wait")
	runtime.KeepAlive(list)
}

func TestTimeList_NothingIsLeftAfterTheTrigger(t *testing.T) {
	list := etcdwait.NewTimeList()
	list.Trigger(1)
	goroutines, heap := runtime.NumGoroutine(), heapInUse()
	for range manyAbandoned {
		list.Wait(7)
	}
	for i := range uint64(manyAbandoned) {
		list.Wait(100 + i) // and as many deadlines
	}
	require.Equal(t, 1+manyAbandoned, list.Len())
	list.Trigger(100 + manyAbandoned)
	require.Zero(t, list.Len())
	require.Equal(t, waitlist.Stats{Added: 1 + manyAbandoned, Reached: 1 + manyAbandoned}, list.Stats())
	require.LessOrEqual(t, runtime.NumGoroutine(), goroutines)
	require.Less(t, heapInUse()-heap, int64(128<<10), "the memory of the peak is given back")
	runtime.KeepAlive(list)
}

func TestTimeList_FreesMemoryAfterAPeakWhileOneWaitRemains(t *testing.T) {
	list, heap := etcdwait.NewTimeList(), heapInUse()
	for i := range uint64(manyAbandoned) {
		list.Wait(1 + i)
	}
	last := list.Wait(10 * manyAbandoned)
	list.Trigger(manyAbandoned)
	require.Less(t, heapInUse()-heap, int64(128<<10))
	list.Trigger(10 * manyAbandoned)
	<-last
}

func TestList_NothingIsLeftOfAbandonedIDs(t *testing.T) {
	list := etcdwait.NewWith(waitlist.Options{})
	goroutines, heap := runtime.NumGoroutine(), heapInUse()
	for id := range uint64(manyAbandoned) {
		list.Register(id)
	}
	require.Equal(t, manyAbandoned, list.Len())
	for id := range uint64(manyAbandoned) {
		list.Trigger(id, nil) // what a server does when the client has gone
	}
	require.Zero(t, list.Len())
	require.LessOrEqual(t, runtime.NumGoroutine(), goroutines)
	require.Less(t, heapInUse()-heap, int64(512<<10))
	runtime.KeepAlive(list)
}

func TestLists_NothingExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := waitlist.Options{Timeout: time.Second, Capacity: 1, Executor: func(run func()) { go run() }}
		ids, times := etcdwait.NewWith(opts), etcdwait.NewTimeListWith(opts)
		first, second := ids.Register(1), ids.Register(2)
		ch, later := times.Wait(1), times.Wait(2)
		time.Sleep(200 * 365 * 24 * time.Hour)
		require.True(t, ids.IsRegistered(1))
		require.Empty(t, first)
		require.False(t, isClosed(ch))

		ids.Trigger(1, "v")
		ids.Trigger(2, "w")
		require.Equal(t, "v", <-first)
		require.Equal(t, "w", <-second)
		times.Trigger(2)
		require.True(t, isClosed(ch))
		require.True(t, isClosed(later))
	})
}

func TestLists_HoldNoTimer(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	opts := waitlist.Options{Clock: clock}
	etcdwait.NewWith(opts).Register(1)
	etcdwait.NewTimeListWith(opts).Wait(1)
	require.Zero(t, clock.Armed())
}

func TestLists_AgesAreExactToTenMilliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := etcdwait.NewWith(waitlist.Options{})
		added := map[uint64]time.Time{}
		for id := range uint64(100) {
			added[id] = time.Now()
			list.Register(id)
			time.Sleep(time.Duration(id) * time.Millisecond / 2)
		}
		readings := map[time.Time]bool{}
		for _, p := range list.Oldest(100) {
			behind := added[p.Key].Sub(p.Since)
			require.GreaterOrEqual(t, behind, time.Duration(0))
			require.LessOrEqual(t, behind, 10*time.Millisecond)
			readings[p.Since] = true
		}
		require.Less(t, len(readings), 100, "some share a reading")
		time.Sleep(time.Second)
	})
}

func TestLists_OnEndGetsTheExactWaitTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waited []time.Duration
		opts := waitlist.Options{OnEnd: func(e waitlist.Ended) { waited = append(waited, e.Waited) }}
		ids, times := etcdwait.NewWith(opts), etcdwait.NewTimeListWith(opts)
		for i := range uint64(3) {
			ids.Register(i)
			times.Wait(i + 1)
			time.Sleep(time.Millisecond)
			ids.Trigger(i, nil)
			times.Trigger(i + 1)
		}
		require.Equal(t, slices.Repeat([]time.Duration{time.Millisecond}, 6), waited)
	})
}

func TestLists_ReportTheirNameStatsAndOldestEntries(t *testing.T) {
	var ended []waitlist.End
	opts := waitlist.Options{Name: "proposals", OnEnd: func(e waitlist.Ended) { ended = append(ended, e.End) }}
	ids := etcdwait.NewWith(opts)
	ids.Register(3)
	ids.Register(4)
	require.Panics(t, func() { ids.Register(4) })
	ids.Trigger(3, "applied")
	require.Equal(t, "proposals", ids.Name())
	require.Equal(t, uint64(4), ids.Oldest(10)[0].Key)
	require.Equal(t, waitlist.Stats{Parked: 1, Added: 2, Completed: 1, Refused: 1}, ids.Stats())
	ids.Trigger(4, nil) // the server has given up
	require.Equal(t, waitlist.Stats{Added: 2, Completed: 1, Failed: 1, Refused: 1}, ids.Stats())

	opts.Name = "applied"
	times := etcdwait.NewTimeListWith(opts)
	times.Wait(3)
	times.Wait(4)
	times.Wait(4)
	times.Trigger(3)
	require.Equal(t, "applied", times.Name())
	require.Equal(t, uint64(4), times.Oldest(10)[0].Key)
	require.Equal(t, waitlist.Stats{Parked: 1, Added: 2, Reached: 1}, times.Stats())
	require.Equal(t, []waitlist.End{waitlist.EndCompleted, waitlist.EndFailed, waitlist.EndReached}, ended)
}

// A hook that panics leaves no lock behind.
func TestTimeList_StaysUsableAfterAPanicOfAHook(t *testing.T) {
	times := etcdwait.NewTimeListWith(waitlist.Options{OnEnd: func(waitlist.Ended) { panic("a bug") }})
	ch := times.Wait(1)
	func() {
		defer func() { _ = recover() }()
		times.Trigger(1)
	}()
	require.True(t, isClosed(ch))
	require.True(t, isClosed(times.Wait(1)))
}
