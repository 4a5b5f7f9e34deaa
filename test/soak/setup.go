package main

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// setup is how a list is made.
type setup struct {
	waitlist.Options
	ticking  string
	executor string
	onEnd    bool
	named    bool
}

func drawSetup(d dice) setup {
	return setup{
		Options: waitlist.Options{
			Timeout:     []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, waitlist.Forever}[d.IntN(3)],
			ManualSweep: d.IntN(5) == 0,
			TrackPeers:  d.IntN(2) == 0,
			Shards:      []int{0, 0, 1, 4}[d.IntN(4)],
			Capacity:    []int{0, 0, 0, 10, 1000}[d.IntN(5)],
			MaxBacklog:  []int{0, 1, 16}[d.IntN(3)],
		},
		ticking:  []string{"system", "system", "unsteady", "fake"}[d.IntN(4)],
		executor: []string{"none", "none", "none", "InOrder", "goroutines", "twice", "panicking"}[d.IntN(7)],
		onEnd:    d.IntN(3) == 0,
		named:    d.IntN(2) == 0,
	}
}

// options makes the Options of the list. A panic on the sweeper's timer would end the process, so all lists have
// an OnPanic.
func (l *life[K]) listOptions() waitlist.Options {
	o := l.setup.Options
	o.OnPanic = func(_, _ any, _ []byte) {
		l.alive("OnPanic")
		l.caught.Add(1)
	}
	if l.onEnd {
		o.OnEnd = func(x waitlist.Ended) {
			l.alive("OnEnd")
			l.heard[x.End].Add(1)
		}
	}
	if l.named {
		o.PeerName = func(id waitlist.PeerID) string {
			l.list.Len() // deadlocks if a lock is held
			return fmt.Sprint("node-", id)
		}
	}
	switch l.ticking {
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
		var handed atomic.Uint64
		o.Executor = func(run func()) {
			if handed.Add(1)%100 == 0 {
				l.panicked.Add(1)
				panic("the executor panics")
			}
			run()
		}
	}
	return o
}

// unsteadyClock returns a clock that is set back and forward by up to a second, now and then, and whose timers are
// late.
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

// lateClock has timers that begin in time, so that they cannot be stopped any more, and then take up to a millisecond.
type lateClock struct{ waitlist.Clock }

func (c lateClock) AfterFunc(d time.Duration, f func()) waitlist.Timer {
	return c.Clock.AfterFunc(d, func() {
		time.Sleep(rand.N(time.Millisecond))
		f()
	})
}
