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

// dice decides what is done. Functions that a list calls have dice of their own, thrown when they were made.
type dice struct {
	*rand.Rand
	depth int // how many functions it is in
}

func newDice(seed uint64, depth int) dice { return dice{rand.New(rand.NewPCG(seed, 0)), depth} }

// life is one list from its making to its end, with all who use it.
type life[K comparable] struct {
	ledger
	*world
	setup
	list  oracle.List[K]
	act   func(d dice)           // makes a random call
	probe func(r *request) error // parks a request that can be parked, and ends it
	clock *waitlist.FakeClock

	quiet sync.RWMutex // held for reading by each worker's call, and for writing to compare
	stop  atomic.Bool
}

// world is what all lists share.
type world struct {
	*faults
	*totals
	*claims
	sessions [16]atomic.Pointer[waitlist.Session]
}

// totals are printed.
type totals struct {
	operations atomic.Uint64
	lists      atomic.Uint64
	races      atomic.Uint64
	retries    atomic.Uint64 // compared with their first attempt
	sent       atomic.Uint64 // messages that Outbox has yielded
	lostWaits  atomic.Int64
	ends       [waitlist.EndClosed + 1]atomic.Uint64

	groups, calls, successes atomic.Uint64 // of fanout
}

func newLife[K comparable](w *world, d dice, name string) *life[K] {
	l := &life[K]{world: w, setup: drawSetup(d)}
	l.ledger.faults, l.ledger.totals = w.faults, w.totals
	l.ledger.name = name + " " + l.setup.String()
	return l
}

const workers = 3

// live lets workers use the list for a while, closes it while they go on, and compares.
func (l *life[K]) live(d dice, until time.Time, over <-chan struct{}) {
	var working sync.WaitGroup
	for range workers {
		seed := d.Uint64()
		working.Go(func() { l.work(seed) })
	}
	for time.Now().Before(until) {
		select {
		case <-over:
			until = time.Time{}
		case <-time.After(min(time.Second, time.Until(until))):
			aside(l.lookWhenQuiet)
		}
	}
	l.close(d)
	l.stop.Store(true)
	working.Wait()
	select {
	case <-l.list.Done():
	case <-time.After(time.Minute):
		stacks := make([]byte, 1<<20)
		l.ledger.found("closed, and not done after a minute: %+v\n%s", l.list.Stats(), stacks[:runtime.Stack(stacks, true)])
		return
	}
	l.ledger.over.Store(true)
	st := l.list.Stats()
	if err := l.compare(st, l.onEnd); err != nil {
		l.ledger.found("after the end: %w", err)
	}
	if settled := l.settled.Load(); st.Parked+st.Running+st.Settling+st.Retained != 0 || settled+l.lost.Load() < l.toSettle.Load() || settled > l.toSettle.Load() {
		l.ledger.found("after the end: %+v; %d have settled of %d", st, settled, l.toSettle.Load())
	}
	if caught := l.caught.Load(); caught != st.CallbackPanics {
		l.ledger.found("OnPanic was told of %d panics, and %d were counted", caught, st.CallbackPanics)
	}
	l.lists.Add(1)
	l.lostWaits.Add(int64(l.lost.Load()))
}

// work makes random calls. Each exit of a callback ends its goroutine, and another goes on.
func (l *life[K]) work(seed uint64) {
	d := newDice(seed, 0)
	for !l.stop.Load() {
		aside(func() {
			for !l.stop.Load() {
				l.step(d)
			}
		})
	}
}

// aside calls f on another goroutine and waits for it: a callback inside may exit.
func aside(f func()) {
	over := make(chan struct{})
	go func() {
		defer close(over)
		f()
	}()
	<-over
}

func (l *life[K]) step(d dice) {
	l.quiet.RLock()
	defer l.quiet.RUnlock()
	l.once(d)
}

func (l *life[K]) once(d dice) {
	l.operations.Add(1)
	l.act(d)
}

// close closes the list in one of the three ways.
func (l *life[K]) close(d dice) {
	patience := []time.Duration{0, 0, 50 * time.Millisecond}[d.IntN(3)]
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	aside(func() {
		if d.IntN(2) == 0 {
			_ = l.list.Close()
		} else if err := l.list.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			l.ledger.found("Shutdown: %w", err)
		}
	})
}

// callback makes a callback, which may be slow, call the list, panic or exit.
func (l *life[K]) callback(d dice, r *request) waitlist.Callback[K] {
	then := l.then(d)
	return func(out waitlist.Outcome[K]) {
		r.ended(out.End, out.Err, out.Value, out.Tally)
		if reason := out.Reason(); (reason == out.Err) == (out.End == waitlist.EndUnreachable) || (reason == nil) != (out.Err == nil) {
			r.found("%v has the reason %v", out.End, reason)
		}
		if out.End == waitlist.EndUnreachable && l.named != strings.Contains(out.Err.Error(), "peer node-") {
			r.found("with names: %v; got %v", l.named, out.Err)
		}
		then()
	}
}

// then draws what a function does before it ends, and how it ends.
func (l *life[K]) then(d dice) func() {
	if d.IntN(8) > 0 {
		return func() {}
	}
	fate, seed, depth := d.IntN(100), d.Uint64(), d.depth+1
	return func() {
		switch {
		case fate < 2:
			time.Sleep(time.Millisecond)
		case fate < 60 && depth < 4:
			d := newDice(seed, depth)
			for range 1 + fate%3 {
				l.once(d)
			}
		case fate < 70:
			l.panicked.Add(1)
			panic("a callback panics")
		case fate < 75:
			runtime.Goexit()
		}
	}
}

// options draws the options of an Add or a Wait.
func (l *life[K]) options(d dice, r *request, settles bool) (all []waitlist.AddOption) {
	if d.IntN(2) == 0 {
		all = append(all, waitlist.Timeout(time.Duration(d.IntN(20_000))*time.Microsecond))
	}
	if d.IntN(4) == 0 {
		all = append(all, waitlist.InSession(l.session(d)), waitlist.InSession(l.session(d)))
	}
	if d.IntN(16) == 0 {
		all = append(all, waitlist.Note(r))
	}
	if settles && d.IntN(8) == 0 {
		r.settles = true
		then := l.then(d)
		within := time.Duration(1 + d.IntN(int(10*time.Millisecond)))
		all = append(all, waitlist.OnSettled(within, func(t waitlist.Tally) {
			if t.End() == 0 {
				r.found("settled without an End")
			}
			r.settle()
			then()
		}))
	}
	if d.IntN(8) == 0 {
		all = append(all, l.reminder(d, r))
	}
	return all
}

func (l *life[K]) reminder(d dice, r *request) waitlist.AddOption {
	then, left := l.then(d), d.IntN(4)
	return waitlist.Remind(time.Duration(1+d.IntN(int(5*time.Millisecond))), func(waitlist.Tally) time.Duration {
		r.alive("a reminder")
		r.reminded.Add(1)
		if r.reminding.Swap(true) {
			r.found("two reminders of one request at once")
		}
		defer r.reminding.Store(false)
		then()
		left--
		return time.Duration(left) * time.Millisecond
	})
}

func (l *life[K]) session(d dice) *waitlist.Session {
	return l.sessions[d.IntN(len(l.sessions))].Load()
}

// onBoth makes a call that both lists have.
func (l *life[K]) onBoth(d dice) {
	switch n := d.IntN(64); {
	case n < 24:
		l.does(waitlist.EndSession, func(c *claim) int {
			return l.sessions[d.IntN(len(l.sessions))].Swap(new(waitlist.Session)).End(c)
		})
	case n < 25:
		l.does(waitlist.EndFailed, func(c *claim) int { return l.list.FailAll(c) })
	case n < 26:
		for p := range l.list.All() {
			_ = p.Tally.Missing()
		}
	case n < 28:
		l.list.Oldest(d.IntN(10))
	case n < 48:
		if l.clock != nil {
			l.clock.Advance(time.Duration(d.IntN(int(4 * time.Millisecond))))
		}
	case n < 56:
		l.list.Sweep()
	default:
		if st := l.list.Stats(); l.list.Len() < 0 || st.Added < uint64(st.Parked) {
			l.ledger.found("books: %+v", st)
		}
	}
}

func (s setup) String() string {
	return fmt.Sprintf("(clock %s, executor %s, shards %d, capacity %d, backlog %d, manual %v, OnEnd %v)",
		s.ticking, s.executor, s.Shards, s.Capacity, s.MaxBacklog, s.ManualSweep, s.onEnd)
}
