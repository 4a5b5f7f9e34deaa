package kit

import (
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Rounds returns how often to try a race that deserves n tries. A [Quick] run makes 1% of them, and at most 16.
// WAITLIST_ROUNDS, if set, is the limit instead.
func Rounds(n int) int {
	if text := os.Getenv("WAITLIST_ROUNDS"); text != "" {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 {
			panic("WAITLIST_ROUNDS is not a positive number: " + text)
		}
		return min(n, limit)
	}
	return quick.FullOrShort(n, max(1, min(n/100, 16)))
}

// Collide runs the racers n times, each on a goroutine of its own and released together. Before each round it
// calls prepare, and after it check, both on the goroutine of the test. The racers spin at the barrier, so that
// they start within a fraction of a microsecond.
func Race(n int, prepare, check func(), racers ...func()) {
	var arrived atomic.Int64
	var back sync.WaitGroup
	start := make(chan struct{})
	defer close(start)
	for _, racer := range racers {
		go func() {
			for round := int64(1); ; round++ {
				if _, more := <-start; !more {
					return
				}
				arrived.Add(1)
				for arrived.Load() < round*int64(len(racers)) {
					runtime.Gosched()
				}
				racer()
				back.Done()
			}
		}()
	}
	for range n {
		prepare()
		back.Add(len(racers))
		for range racers {
			start <- struct{}{}
		}
		back.Wait()
		check()
	}
}

// IsClosed tells whether a channel is closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// HeapInUse returns how many bytes of the heap are reachable.
func HeapInUse() int64 {
	runtime.GC()
	runtime.GC() // what a sync.Pool keeps survives the first
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
