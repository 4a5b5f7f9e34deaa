package main

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// setup is the randomly chosen configuration of one list.
type setup struct {
	waitlist.Options
	clockKind   string
	executor    string
	onEnd       bool
	hasPeerName bool
}

func drawSetup(rng random) setup {
	return setup{
		Options: waitlist.Options{
			Timeout:     []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, waitlist.Forever}[rng.IntN(3)],
			ManualSweep: rng.IntN(5) == 0,
			TrackPeers:  rng.IntN(2) == 0,
			Shards:      []int{0, 0, 1, 4}[rng.IntN(4)],
			Capacity:    []int{0, 0, 0, 10, 1000}[rng.IntN(5)],
			MaxBacklog:  []int{0, 1, 16}[rng.IntN(3)],
		},
		clockKind:   []string{"system", "system", "unsteady", "fake"}[rng.IntN(4)],
		executor:    []string{"none", "none", "none", "InOrder", "goroutines", "twice", "panicking"}[rng.IntN(7)],
		onEnd:       rng.IntN(3) == 0,
		hasPeerName: rng.IntN(2) == 0,
	}
}

// listOptions returns the Options for the driver's setup. Every list has OnPanic, because an
// unrecovered panic on the list's timer would end the process.
func (l *driver[K]) listOptions() waitlist.Options {
	o := l.setup.Options
	o.OnPanic = func(_, _ any, _ []byte) {
		l.checkCalledBeforeDone("OnPanic")
		l.onPanicCalls.Add(1)
	}
	if l.onEnd {
		o.OnEnd = func(x waitlist.Ended) {
			l.checkCalledBeforeDone("OnEnd")
			l.onEndCalls[x.End].Add(1)
		}
	}
	if l.hasPeerName {
		o.PeerName = func(id waitlist.PeerID) string {
			l.list.Len() // deadlocks if a lock is held
			return fmt.Sprint("node-", id)
		}
	}
	switch l.clockKind {
	case "unsteady":
		o.Clock = unsteadyClock()
	case "fake":
		l.clock = waitlist.NewFakeClock(time.Now())
		o.Clock = l.clock
	}
	switch l.executor {
	case "InOrder":
		o.Executor = waitlist.InOrder()
	case "goroutines":
		o.Executor = func(run func()) { go run() }
	case "twice":
		o.Executor = func(run func()) {
			defer run()
			run()
		}
	case "panicking":
		var submitted atomic.Uint64
		o.Executor = func(run func()) {
			if submitted.Add(1)%100 == 0 {
				l.panicked.Add(1)
				panic("the executor panics")
			}
			run()
		}
	}
	return o
}

// unsteadyClock returns a clock that occasionally jumps backward or forward by up to a second, and
// whose timers are late.
func unsteadyClock() waitlist.Clock {
	c := &kit.HookedClock{Base: lateClock{waitlist.SystemClock()}}
	c.OnNow = func(now time.Time) time.Time {
		if rand.IntN(10_000) == 0 {
			c.Skew.Store(rand.Int64N(int64(time.Second)))
		}
		return now
	}
	return c
}

// A lateClock delays the function of each timer by up to a millisecond. The timer itself expires on
// time, so Stop returns false during the delay.
type lateClock struct{ waitlist.Clock }

func (c lateClock) AfterFunc(d time.Duration, f func()) waitlist.Timer {
	return c.Clock.AfterFunc(d, func() {
		time.Sleep(rand.N(time.Millisecond))
		f()
	})
}
