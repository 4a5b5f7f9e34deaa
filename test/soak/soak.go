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

// soak is the state of one run of the command.
type soak struct {
	shared
	seed       uint64
	start      time.Time
	fanoutOnly bool

	mu     sync.Mutex
	closed []closedList // lists that may not have been garbage collected yet; guarded by mu
}

// A closedList is a list that the soak no longer references, and that must be garbage collected.
type closedList struct {
	at    time.Time
	name  string
	freed func() bool
}

func newSoak(seed uint64) *soak {
	f := newViolations()
	s := &soak{seed: seed, start: time.Now(), shared: shared{violations: f, totals: &totals{}, callTracker: &callTracker{violations: f}}}
	for i := range s.sessions {
		s.sessions[i].Store(new(waitlist.Session))
	}
	return s
}

// run soaks until length has passed, an interrupt arrives, or a guarantee is violated.
func (s *soak) run(length time.Duration, interrupt <-chan os.Signal) error {
	before := s.sample()
	stop := make(chan struct{})
	var running sync.WaitGroup
	if !s.fanoutOnly {
		for i := range uint64(2 * runtime.GOMAXPROCS(0)) {
			running.Go(func() { s.soakLists(i, stop) })
		}
		running.Go(func() { s.runRaces(stop) })
	}
	for i := range uint64(runtime.GOMAXPROCS(0)) {
		running.Go(func() { s.soakClusters(i, stop) })
	}
	s.printProgress(length, interrupt)
	close(stop)
	running.Wait()
	if s.err != nil {
		return s.err
	}
	return s.checkNoLeaks(before)
}

// printProgress prints a progress line and checks for leaked lists each minute, until the run ends.
func (s *soak) printProgress(length time.Duration, interrupt <-chan os.Signal) {
	end := time.After(length)
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		select {
		case <-minute.C:
			s.checkCollected(time.Now().Add(-2 * time.Minute))
			fmt.Println(s.progressLine())
		case <-end:
			return
		case <-interrupt:
			return
		case <-s.failed:
			return
		}
	}
}

// soakLists drives one new list after another: WaitingLists if slot is even, or else
// WatermarkLists.
func (s *soak) soakLists(slot uint64, stop <-chan struct{}) {
	for generation := uint64(0); ; generation++ {
		select {
		case <-stop:
			return
		case <-s.failed:
			return
		default:
		}
		rng := newRandom(s.seed+slot<<32+generation, 0)
		until := time.Now().Add(time.Second << rng.IntN(8) / 4)
		if slot%2 == 0 {
			l := newWaitingDriver(&s.shared, rng)
			waitForSenders := l.startSenders(rng)
			l.run(rng, until, stop)
			waitForSenders()
			l.comparePeers()
			expectCollected(s, l.ledger.name, l.list)
		} else {
			l := newWatermarkDriver(&s.shared, rng)
			l.run(rng, until, stop)
			expectCollected(s, l.ledger.name, l.list)
		}
	}
}

// soakClusters soaks one pair of fanout groups after another.
func (s *soak) soakClusters(slot uint64, stop <-chan struct{}) {
	for generation := uint64(0); ; generation++ {
		select {
		case <-stop:
			return
		case <-s.failed:
			return
		default:
			s.soakCluster(newRandom(s.seed+slot<<32+generation, 0))
		}
	}
}

// runRaces repeats the races of package oracle, which inject more faults into clocks, executors and
// hooks than the soak's own lists do.
func (s *soak) runRaces(stop <-chan struct{}) {
	for round := uint64(0); ; round++ {
		for i := range oracle.Races {
			select {
			case <-stop:
				return
			case <-s.failed:
				return
			default:
			}
			if err := oracle.Races[i].Try(s.seed, round, 4); err != nil {
				s.shared.violations.failf("race: %w", err)
			}
			s.races.Add(1)
		}
	}
}

// expectCollected keeps a weak reference to a closed list, for checkCollected.
func expectCollected[L any](s *soak, name string, list *L) {
	reference := weak.Make(list)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = append(s.closed, closedList{time.Now(), name, func() bool { return reference.Value() == nil }})
}

// checkCollected reports a violation if a list that was closed before the given time is still in
// memory.
func (s *soak) checkCollected(by time.Time) {
	runtime.GC()
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.closed[:0]
	for _, l := range s.closed {
		if l.freed() {
			continue
		}
		if kept = append(kept, l); l.at.Before(by) {
			s.shared.violations.failf("%s ended at %v and is still in memory", l.name, l.at)
		}
	}
	clear(s.closed[len(kept):])
	s.closed = kept
}

// A sample is the resource usage of the process at one moment.
type sample struct {
	at         time.Duration
	heap       uint64
	goroutines int
	operations uint64 // the total since the start of the run
}

func (s *soak) sample() sample {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	return sample{time.Since(s.start), heap[0].Value.Uint64(), runtime.NumGoroutine(), s.operations.Load()}
}

// checkNoLeaks checks that no request, list, goroutine or heap growth remains after the run.
func (s *soak) checkNoLeaks(before sample) error {
	for i := range s.sessions {
		if n := s.sessions[i].Load().Len(); n != 0 {
			return fmt.Errorf("all lists are closed, but a session still holds %d requests", n)
		}
	}
	if open := s.pending.Load(); open < 0 || open > s.allExitedWaits.Load() {
		return fmt.Errorf("calls reported %d more ended requests than received an outcome", open)
	}
	var after sample
	for range 100 { // retry, because goroutines may still be exiting
		s.checkCollected(time.Now().Add(-time.Minute))
		if after = s.sample(); len(s.closed) == 0 && after.goroutines <= before.goroutines && after.heap < before.heap+4<<20 {
			return s.err
		}
		time.Sleep(50 * time.Millisecond)
	}
	stacks := make([]byte, 1<<16)
	return fmt.Errorf("all lists are closed; %d are still in memory, %d goroutines run (%d before), and the heap holds %d bytes (%d before)\n%s",
		len(s.closed), after.goroutines, before.goroutines, after.heap, before.heap, stacks[:runtime.Stack(stacks, true)])
}

// progressLine formats the totals and the current resource usage.
func (s *soak) progressLine() string {
	now := s.sample()
	var ends strings.Builder
	for i := waitlist.EndReached; i <= waitlist.EndClosed; i++ {
		fmt.Fprintf(&ends, " %v %d", i, s.ends[i].Load())
	}
	return fmt.Sprintf("%8v  %d operations (%.0f a second), %d lists, %d races, %d retries, %d messages sent; heap %.1f MB, %d goroutines;%s; %d fanout calls (%d succeeded), %d groups",
		now.at.Round(time.Second), now.operations, float64(now.operations)/now.at.Seconds(), s.lists.Load(), s.races.Load(), s.retries.Load(), s.sent.Load(),
		float64(now.heap)/(1<<20), now.goroutines, ends.String(), s.calls.Load(), s.successes.Load(), s.groups.Load())
}

func (s *soak) summary() string {
	var ended uint64
	for i := range s.ends {
		ended += s.ends[i].Load()
	}
	return fmt.Sprintf("%d requests ended once each, and nothing is left of %d lists\n%s",
		ended+s.calls.Load(), s.lists.Load()+s.groups.Load(), s.progressLine())
}
