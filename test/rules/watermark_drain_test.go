package rules

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// A mover calls what it has completed itself and a few hundred more. What others have added beyond that goes to a
// goroutine of the list, in order, also after callbacks that exit and panic there. Done waits for it.
func TestMoverIsNotHeldByWhatOthersComplete(t *testing.T) {
	const last = 2000
	reported := 0
	list := waitlist.NewWatermarkList(0, waitlist.Options{
		ManualSweep: true, OnPanic: func(any, any, []byte) { reported++ },
	})
	begun, others, back := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var order []int
	add := func(index int, then func()) {
		require.NoError(t, list.Add(index, func(out waitlist.Outcome[int]) {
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
	Soon(t, begun, "the first callback begins")
	require.Equal(t, last-1, list.Advance(last), "and it does not wait for the other")
	close(others)
	Soon(t, back, "the mover is back")
	require.Equal(t, 1, completed)
	require.NoError(t, list.Close())
	Soon(t, list.Done(), "done")

	require.Len(t, order, last)
	for i, index := range order {
		require.Equal(t, i+1, index)
	}
	require.Equal(t, 10, reported)
	Audit(t, list)
}

// Several movers hand the queue to each other and to the list's goroutine all the time: nothing is lost, and
// indexes complete in order.
func TestManyMoversLoseNoCompletion(t *testing.T) {
	const movers = 4
	entries := Rounds(20_000)
	list := waitlist.NewWatermarkList(int64(0), waitlist.Options{ManualSweep: true})
	var next, called, under, latest atomic.Int64
	var wrong atomic.Bool
	var running sync.WaitGroup
	for range movers {
		running.Go(func() {
			for index := next.Add(1); index <= int64(entries); index = next.Add(1) {
				err := list.Add(index, func(out waitlist.Outcome[int64]) { called.Add(1) })
				err2 := list.Add(index+int64(entries), func(out waitlist.Outcome[int64]) {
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
	Soon(t, list.Done(), "done")
	require.EqualValues(t, 2*entries, called.Load())
	require.False(t, wrong.Load(), "a completion came out of order, or beside another")
	Audit(t, list)
}
