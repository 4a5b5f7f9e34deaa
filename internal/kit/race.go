package kit

import (
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Rounds returns how many rounds of a race to run, given that a full run has n. A quick run has 1%
// of n, but at least 1 and at most 16. If WAITLIST_ROUNDS is set, Rounds instead returns the
// smaller of n and that value.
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

// Race runs n rounds. Each round calls prepare, runs all the racers concurrently, and calls check
// once they have returned. prepare and check run on the caller's goroutine. The racers spin at a
// barrier, so that they start as close together as possible.
func Race(n int, prepare, check func(), racers ...func()) {
	var arrived atomic.Int64
	var returned sync.WaitGroup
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
				returned.Done()
			}
		}()
	}
	for range n {
		prepare()
		returned.Add(len(racers))
		for range racers {
			start <- struct{}{}
		}
		returned.Wait()
		check()
	}
}

// IsClosed reports whether c is closed, without blocking.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
