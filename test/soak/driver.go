package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/test/oracle"
)

// A random is the source of one goroutine's random choices. A callback may run on any goroutine, so
// it gets its own source, whose seed is drawn when the callback is created.
type random struct {
	*rand.Rand
	depth int // the number of nested callbacks that led to this source
}

func newRandom(seed uint64, depth int) random { return random{rand.New(rand.NewPCG(seed, 0)), depth} }

// A driver makes random calls on one list, from the list's creation until it is closed.
type driver[K comparable] struct {
	ledger
	*shared
	setup
	list       oracle.List[K]
	randomCall func(rng random)       // makes one random call on the list
	addAndEnd  func(r *request) error // adds a valid request, and ends it immediately
	clock      *waitlist.FakeClock

	// Workers hold the read lock during each call, so taking the write lock pauses them.
	pause sync.RWMutex
	stop  atomic.Bool
}

// shared is the state that the drivers of all lists share.
type shared struct {
	*violations
	*totals
	*callTracker
	sessions [16]atomic.Pointer[waitlist.Session]
}

// totals are the counts for the progress line.
type totals struct {
	operations     atomic.Uint64
	lists          atomic.Uint64
	races          atomic.Uint64
	retries        atomic.Uint64 // retries whose outcome was compared with the first attempt's
	sent           atomic.Uint64 // messages that Outbox has yielded
	allExitedWaits atomic.Int64
	ends           [waitlist.EndClosed + 1]atomic.Uint64

	groups, calls, successes atomic.Uint64 // counts for package fanout
}

func newDriver[K comparable](s *shared, rng random, name string) *driver[K] {
	l := &driver[K]{shared: s, setup: drawSetup(rng)}
	l.ledger.violations, l.ledger.totals = s.violations, s.totals
	l.ledger.name = name + " " + l.setup.String()
	return l
}

const workers = 3

// run lets workers call the list until the given time, or until stop is closed. It then closes the
// list while the workers are still calling it, and checks the final counters.
func (l *driver[K]) run(rng random, until time.Time, stop <-chan struct{}) {
	var working sync.WaitGroup
	for range workers {
		seed := rng.Uint64()
		working.Go(func() { l.work(seed) })
	}
	for time.Now().Before(until) {
		select {
		case <-stop:
			until = time.Time{}
		case <-time.After(min(time.Second, time.Until(until))):
			surviveGoexit(l.pauseAndCheck)
		}
	}
	l.close(rng)
	l.stop.Store(true)
	working.Wait()
	select {
	case <-l.list.Done():
	case <-time.After(time.Minute):
		stacks := make([]byte, 1<<20)
		l.ledger.failf("Done is still open a minute after the list was closed: %+v\n%s", l.list.Stats(), stacks[:runtime.Stack(stacks, true)])
		return
	}
	l.ledger.doneClosed.Store(true)
	st := l.list.Stats()
	if err := l.compare(st, l.onEnd); err != nil {
		l.ledger.failf("after Done was closed: %w", err)
	}
	if settled := l.settled.Load(); st.Parked+st.Running+st.Settling+st.Retained != 0 || settled+l.exitedWaits.Load() < l.toSettle.Load() || settled > l.toSettle.Load() {
		l.ledger.failf("after Done was closed, work remains or OnSettled is miscounted: %+v; %d of %d entries settled", st, settled, l.toSettle.Load())
	}
	if caught := l.onPanicCalls.Load(); caught != st.CallbackPanics {
		l.ledger.failf("OnPanic was called %d times, but Stats counts %d panics", caught, st.CallbackPanics)
	}
	l.lists.Add(1)
	l.allExitedWaits.Add(int64(l.exitedWaits.Load()))
}

// work makes random calls until l.stop is set. If a callback exits the goroutine, work continues on
// a new goroutine.
func (l *driver[K]) work(seed uint64) {
	rng := newRandom(seed, 0)
	for !l.stop.Load() {
		surviveGoexit(func() {
			for !l.stop.Load() {
				l.step(rng)
			}
		})
	}
}

// surviveGoexit calls f on a new goroutine and waits for it, so that a runtime.Goexit in a callback
// does not end the caller's goroutine.
func surviveGoexit(f func()) {
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		f()
	}()
	<-finished
}

func (l *driver[K]) step(rng random) {
	l.pause.RLock()
	defer l.pause.RUnlock()
	l.countAndCall(rng)
}

func (l *driver[K]) countAndCall(rng random) {
	l.operations.Add(1)
	l.randomCall(rng)
}

// close calls Close, or Shutdown with a timeout that is short or has already expired.
func (l *driver[K]) close(rng random) {
	timeout := []time.Duration{0, 0, 50 * time.Millisecond}[rng.IntN(3)]
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	surviveGoexit(func() {
		if rng.IntN(2) == 0 {
			_ = l.list.Close()
		} else if err := l.list.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			l.ledger.failf("Shutdown: %w", err)
		}
	})
}

// callback returns a callback that checks the outcome of r, and then has a random side effect.
func (l *driver[K]) callback(rng random, r *request) waitlist.Callback[K] {
	sideEffect := l.drawSideEffect(rng)
	return func(out waitlist.Outcome[K]) {
		r.recordOutcome(out.End, out.Err, out.Value, out.Tally)
		if reason := out.Reason(); (reason == out.Err) == (out.End == waitlist.EndUnreachable) || (reason == nil) != (out.Err == nil) {
			r.failf("an outcome that ended as %v has the wrong Reason %v", out.End, reason)
		}
		if out.End == waitlist.EndUnreachable && l.hasPeerName != strings.Contains(out.Err.Error(), "peer node-") {
			r.failf("the error must name peers if and only if PeerName is set (set: %v): %v", l.hasPeerName, out.Err)
		}
		sideEffect()
	}
}

// drawSideEffect returns a function for a callback to call. The function usually does nothing, but
// may sleep, call the list, panic or exit its goroutine.
func (l *driver[K]) drawSideEffect(rng random) func() {
	if rng.IntN(8) > 0 {
		return func() {}
	}
	choice, seed, depth := rng.IntN(100), rng.Uint64(), rng.depth+1
	return func() {
		switch {
		case choice < 2:
			time.Sleep(time.Millisecond)
		case choice < 60 && depth < 4:
			rng := newRandom(seed, depth)
			for range 1 + choice%3 {
				l.countAndCall(rng)
			}
		case choice < 70:
			l.panicked.Add(1)
			panic("a callback panics")
		case choice < 75:
			runtime.Goexit()
		}
	}
}

// drawAddOptions returns random options for an Add or a Wait.
func (l *driver[K]) drawAddOptions(rng random, r *request, settles bool) (all []waitlist.AddOption) {
	if rng.IntN(2) == 0 {
		all = append(all, waitlist.Timeout(time.Duration(rng.IntN(20_000))*time.Microsecond))
	}
	if rng.IntN(4) == 0 {
		all = append(all, waitlist.InSession(l.session(rng)), waitlist.InSession(l.session(rng)))
	}
	if rng.IntN(16) == 0 {
		all = append(all, waitlist.Note(r))
	}
	if settles && rng.IntN(8) == 0 {
		r.hasOnSettled = true
		sideEffect := l.drawSideEffect(rng)
		within := time.Duration(1 + rng.IntN(int(10*time.Millisecond)))
		all = append(all, waitlist.OnSettled(within, func(t waitlist.Tally) {
			if t.End() == 0 {
				r.failf("OnSettled received a tally without an End")
			}
			r.recordSettled()
			sideEffect()
		}))
	}
	if rng.IntN(8) == 0 {
		all = append(all, l.reminder(rng, r))
	}
	return all
}

func (l *driver[K]) reminder(rng random, r *request) waitlist.AddOption {
	sideEffect, left := l.drawSideEffect(rng), rng.IntN(4)
	return waitlist.Remind(time.Duration(1+rng.IntN(int(5*time.Millisecond))), func(waitlist.Tally) time.Duration {
		r.checkCalledBeforeDone("a reminder")
		r.reminded.Add(1)
		if r.reminding.Swap(true) {
			r.failf("two Remind callbacks of one request ran concurrently")
		}
		defer r.reminding.Store(false)
		sideEffect()
		left--
		return time.Duration(left) * time.Millisecond
	})
}

func (l *driver[K]) session(rng random) *waitlist.Session {
	return l.sessions[rng.IntN(len(l.sessions))].Load()
}

// callCommonMethod makes a random call that applies to both kinds of list.
func (l *driver[K]) callCommonMethod(rng random) {
	switch n := rng.IntN(64); {
	case n < 24:
		l.trackCount(waitlist.EndSession, func(c *trackedCall) int {
			return l.sessions[rng.IntN(len(l.sessions))].Swap(new(waitlist.Session)).End(c)
		})
	case n < 25:
		l.trackCount(waitlist.EndFailed, func(c *trackedCall) int { return l.list.FailAll(c) })
	case n < 26:
		for p := range l.list.All() {
			_ = p.Tally.Missing()
		}
	case n < 28:
		l.list.Oldest(rng.IntN(10))
	case n < 48:
		if l.clock != nil {
			l.clock.Advance(time.Duration(rng.IntN(int(4 * time.Millisecond))))
		}
	case n < 56:
		l.list.Sweep()
	default:
		if st := l.list.Stats(); l.list.Len() < 0 || st.Added < uint64(st.Parked) {
			l.ledger.failf("Len is negative, or Parked exceeds Added: %+v", st)
		}
	}
}

func (s setup) String() string {
	return fmt.Sprintf("(clock %s, executor %s, shards %d, capacity %d, backlog %d, manual %v, OnEnd %v)",
		s.clockKind, s.executor, s.Shards, s.Capacity, s.MaxBacklog, s.ManualSweep, s.onEnd)
}
