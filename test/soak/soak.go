package main

import (
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"time"
	"weak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/test/oracle"
)

// soak is one run.
type soak struct {
	world
	seed       uint64
	start      time.Time
	fanoutOnly bool

	mu   sync.Mutex
	gone []departed // lists that are over, and may not have been collected yet; guarded by mu
}

// departed is a list that nobody refers to any more.
type departed struct {
	at    time.Time
	name  string
	freed func() bool
}

func newSoak(seed uint64) *soak {
	f := newFaults()
	s := &soak{seed: seed, start: time.Now(), world: world{faults: f, totals: &totals{}, claims: &claims{faults: f}}}
	for i := range s.sessions {
		s.sessions[i].Store(new(waitlist.Session))
	}
	return s
}

// run soaks until the time is over, somebody interrupts, or a promise is broken.
func (s *soak) run(length time.Duration, interrupt <-chan os.Signal) error {
	before := s.sample()
	over := make(chan struct{})
	var living sync.WaitGroup
	if !s.fanoutOnly {
		for i := range uint64(2 * runtime.GOMAXPROCS(0)) {
			living.Go(func() { s.generations(i, over) })
		}
		living.Go(func() { s.race(over) })
	}
	for i := range uint64(runtime.GOMAXPROCS(0)) {
		living.Go(func() { s.clusters(i, over) })
	}
	s.watch(length, interrupt)
	close(over)
	living.Wait()
	if s.err != nil {
		return s.err
	}
	return s.nothingLeft(before)
}

// watch prints a line each minute.
func (s *soak) watch(length time.Duration, interrupt <-chan os.Signal) {
	end := time.After(length)
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		select {
		case <-minute.C:
			s.collected(time.Now().Add(-2 * time.Minute))
			fmt.Println(s.line())
		case <-end:
			return
		case <-interrupt:
			return
		case <-s.broken:
			return
		}
	}
}

// generations lets one list live after the other.
func (s *soak) generations(place uint64, over <-chan struct{}) {
	for generation := uint64(0); ; generation++ {
		select {
		case <-over:
			return
		case <-s.broken:
			return
		default:
		}
		d := newDice(s.seed+place<<32+generation, 0)
		until := time.Now().Add(time.Second << d.IntN(8) / 4)
		if place%2 == 0 {
			l := newWaiting(&s.world, d)
			waitForSenders := l.startSenders(d)
			l.live(d, until, over)
			waitForSenders()
			l.comparePeers()
			leave(s, l.ledger.name, l.list)
		} else {
			l := newMarks(&s.world, d)
			l.live(d, until, over)
			leave(s, l.ledger.name, l.list)
		}
	}
}

// clusters soaks one pair of fanout groups after another.
func (s *soak) clusters(slot uint64, over <-chan struct{}) {
	for generation := uint64(0); ; generation++ {
		select {
		case <-over:
			return
		case <-s.broken:
			return
		default:
			s.soakCluster(newDice(s.seed+slot<<32+generation, 0))
		}
	}
}

// race runs the races of package oracle, whose clocks, executors and hooks are the most hostile.
func (s *soak) race(over <-chan struct{}) {
	for round := uint64(0); ; round++ {
		for i := range oracle.Races {
			select {
			case <-over:
				return
			case <-s.broken:
				return
			default:
			}
			if err := oracle.Races[i].Try(s.seed, round, 4); err != nil {
				s.world.faults.found("race: %w", err)
			}
			s.races.Add(1)
		}
	}
}

// leave remembers a list without holding it.
func leave[L any](s *soak, name string, list *L) {
	reference := weak.Make(list)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = append(s.gone, departed{time.Now(), name, func() bool { return reference.Value() == nil }})
}

// collected complains about lists that were over by then and are still held by somebody.
func (s *soak) collected(by time.Time) {
	runtime.GC()
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.gone[:0]
	for _, l := range s.gone {
		if l.freed() {
			continue
		}
		if kept = append(kept, l); l.at.Before(by) {
			s.world.faults.found("%s ended at %v and is still in memory", l.name, l.at)
		}
	}
	clear(s.gone[len(kept):])
	s.gone = kept
}

// sample is what the process holds at one moment.
type sample struct {
	at         time.Duration
	heap       uint64
	goroutines int
	operations uint64 // so far
}

func (s *soak) sample() sample {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	return sample{time.Since(s.start), heap[0].Value.Uint64(), runtime.NumGoroutine(), s.operations.Load()}
}

// nothingLeft compares what the process holds with what it held before.
func (s *soak) nothingLeft(before sample) error {
	for i := range s.sessions {
		if n := s.sessions[i].Load().Len(); n != 0 {
			return fmt.Errorf("all lists are over, and a session holds %d", n)
		}
	}
	if open := s.open.Load(); open < 0 || open > s.lostWaits.Load() {
		return fmt.Errorf("calls say that they have ended %d more than were told so", open)
	}
	var after sample
	for range 100 { // goroutines that were told to end may not have
		s.collected(time.Now().Add(-time.Minute))
		if after = s.sample(); len(s.gone) == 0 && after.goroutines <= before.goroutines && after.heap < before.heap+4<<20 {
			return s.err
		}
		time.Sleep(50 * time.Millisecond)
	}
	stacks := make([]byte, 1<<16)
	return fmt.Errorf("all lists are over; %d are still in memory, %d goroutines run (%d before), and the heap holds %d bytes (%d before)\n%s",
		len(s.gone), after.goroutines, before.goroutines, after.heap, before.heap, stacks[:runtime.Stack(stacks, true)])
}

// line tells how things are.
func (s *soak) line() string {
	now := s.sample()
	var ends strings.Builder
	for i := waitlist.EndReached; i <= waitlist.EndClosed; i++ {
		fmt.Fprintf(&ends, " %v %d", i, s.ends[i].Load())
	}
	return fmt.Sprintf("%8v  %d operations (%.0f a second), %d lists, %d races, %d retries, %d messages sent; heap %.1f MB, %d goroutines;%s; %d fanout calls (%d succeeded), %d groups",
		now.at.Round(time.Second), now.operations, float64(now.operations)/now.at.Seconds(), s.lists.Load(), s.races.Load(), s.retries.Load(), s.sent.Load(),
		float64(now.heap)/(1<<20), now.goroutines, ends.String(), s.calls.Load(), s.successes.Load(), s.groups.Load())
}

func (s *soak) verdict() string {
	var ended uint64
	for i := range s.ends {
		ended += s.ends[i].Load()
	}
	return fmt.Sprintf("%d requests ended once each, and nothing is left of %d lists\n%s",
		ended+s.calls.Load(), s.lists.Load()+s.groups.Load(), s.line())
}
