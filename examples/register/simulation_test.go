package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

var seeds = flag.Uint64("seeds", 0, "how many histories to simulate (default 4, or 20 with WAITLIST_FULL=1)")

const (
	faultsEnd = 8 * time.Second
	runEnds   = faultsEnd + 2*timeout

	// recovery is how long a connection may take to work off its backlog after a stall.
	recovery = timeout / 2
)

var (
	errNotLinearizable = errors.New("the history is not linearizable")
	errNeedlessTimeout = errors.New("a request timed out while a majority was healthy")
	errNoProgress      = errors.New("a request failed after the faults had ended")
)

func TestLinearizableAndLiveUnderFaults(t *testing.T) {
	byDefault := uint64(4)
	if os.Getenv("WAITLIST_FULL") == "1" && !testing.Short() {
		byDefault = 20
	}
	for seed := range cmp.Or(*seeds, byDefault) {
		assert.NoError(t, simulate(t, seed, func(*simulation) {}), "seed %d", seed)
	}
}

func TestSimulationCatchesPlantedBugs(t *testing.T) {
	bugs := map[error]func(*simulation){
		errNotLinearizable: func(s *simulation) { // replicas lose what they have acked
			for _, n := range s.nodes {
				n.mu.Lock()
				n.row = row{}
				n.mu.Unlock()
			}
		},
		errNeedlessTimeout: func(s *simulation) { // connections swallow messages without breaking
			for _, l := range slices.Concat(s.links...) {
				l.swallow.Store(true)
			}
		},
	}
	for want, bug := range bugs {
		assert.ErrorIs(t, simulate(t, 0, bug), want)
	}
}

// simulation runs three or five nodes in virtual time. The seed decides the faults and the requests; the scheduler still
// decides the order of events within one instant.
type simulation struct {
	seed  uint64
	start time.Time
	nodes []*node
	links [][]*link // by the node that dials
	tasks sync.WaitGroup

	leader   atomic.Int64
	readOnly atomic.Bool

	mu       sync.Mutex
	events   int64 // Porcupine's clock, which is finer than the virtual one
	history  []porcupine.Operation
	problems map[error]bool
}

// simulate calls bug after each fault, and returns the guarantees that were broken.
func simulate(t *testing.T, seed uint64, bug func(*simulation)) (err error) {
	s := &simulation{seed: seed, problems: map[error]bool{}}
	inBubble(t, func(t *testing.T) {
		s.start = time.Now()
		s.connect(t, []string{"a", "b", "c", "d", "e"}[:3+2*(seed%2)])
		s.nodes[0].Lead(1)
		var clients sync.WaitGroup
		for id := range uint64(8) {
			clients.Go(func() { s.client(id) })
		}
		s.injectFaults(bug)
		clients.Wait()
		for _, n := range s.nodes {
			assert.NoError(t, n.Shutdown(context.Background()))
		}
		s.tasks.Wait()
	})
	if !porcupine.CheckOperations(registerModel, s.checkable()) {
		s.problems[errNotLinearizable] = true
	}
	for problem := range s.problems {
		err = errors.Join(err, problem)
	}
	return err
}

func (s *simulation) connect(t *testing.T, names []string) {
	for i, name := range names {
		s.nodes = append(s.nodes, newNode(name, slices.Concat(names[:i], names[i+1:]), nil))
	}
	s.links = make([][]*link, len(names))
	for i, from := range s.nodes {
		for j, to := range s.nodes {
			if i != j {
				l := &link{to: to, latency: time.Duration(1+(i+2*j)%4) * time.Millisecond, speed: 3000 << ((s.seed + uint64(j)) % 3)}
				s.links[i] = append(s.links[i], l)
				dial := func(context.Context) (net.Conn, error) { return l.dial(&s.tasks), nil }
				s.tasks.Go(func() { assert.NoError(t, from.Replicate(t.Context(), names[j], dial)) })
			}
		}
	}
}

func (s *simulation) injectFaults(bug func(*simulation)) {
	random, term := rand.New(rand.NewPCG(s.seed, math.MaxUint64)), uint64(1)
	stall := func(links []*link, share float64, longest time.Duration) {
		for _, l := range links {
			if random.Float64() < share {
				l.stall(min(time.Duration(random.Int64N(int64(longest))), faultsEnd-time.Since(s.start)))
			}
		}
	}
	for time.Since(s.start) < faultsEnd {
		leader := s.leader.Load()
		switch links := s.links[leader]; random.IntN(10) {
		case 0, 1:
			links[random.IntN(len(links))].sever()
		case 2, 3:
			stall(links, 0.4, 2*timeout)
		case 4:
			stall(links, 1, 2*timeout)
		case 5, 6, 7, 8: // an election, of which the old leader is not told, in the middle of a write
			next := random.Int64N(int64(len(s.nodes)))
			stall(links, 0.8, timeout/2)
			stall(s.links[next], 0.5, timeout/4)
			s.request(leader, access{write: true}, func() {})
			term++
			s.nodes[next].Lead(term)
			s.leader.Store(next)
		case 9:
			for range maxRequests - 16 {
				s.request(leader, access{write: true, flood: true}, func() {})
			}
		}
		s.readOnly.Store(random.IntN(2) == 0) // a write would hide that two reads disagree
		time.Sleep(time.Duration(50+random.IntN(400)) * time.Millisecond)
		bug(s)
	}
	s.readOnly.Store(false)
}

// client makes one request after another. While there are faults, it sends some to any node.
func (s *simulation) client(id uint64) {
	random := rand.New(rand.NewPCG(s.seed, id))
	for time.Since(s.start) < runEnds {
		to, done := s.leader.Load(), make(chan struct{})
		if random.IntN(4) == 0 && time.Since(s.start) < faultsEnd {
			to = random.Int64N(int64(len(s.nodes)))
		}
		s.request(to, access{write: random.IntN(3) == 0 && !s.readOnly.Load()}, func() { close(done) })
		<-done
		time.Sleep(time.Duration(1+random.IntN(60)) * time.Millisecond)
	}
}

// access is a read and its result, or a write of a value that no other write has.
type access struct {
	write bool
	value string
	flood bool // one of a thousand writes at once
}

// request makes an access, records it, and calls done.
func (s *simulation) request(to int64, a access, done func()) {
	s.mu.Lock()
	s.events++
	call, started := s.events, time.Since(s.start)
	s.mu.Unlock()
	finish := func(value string, err error) {
		defer done()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.events++
		switch a.value = value; {
		case err == nil:
			s.history = append(s.history, porcupine.Operation{Input: a, Call: call, Return: s.events})
		case a.write && !errors.Is(err, waitlist.ErrNotParked): // it may take effect at any time
			s.history = append(s.history, porcupine.Operation{Input: a, Call: call, Return: math.MaxInt64})
		}
		if errors.Is(err, waitlist.ErrTimeout) && s.reachesMajority(to) {
			s.problems[errNeedlessTimeout] = true
		}
		if err != nil && started > faultsEnd+timeout {
			s.problems[errNoProgress] = true
		}
	}
	if value := fmt.Sprint(call); a.write {
		s.nodes[to].Write(value, func(err error) { finish(value, err) })
	} else {
		s.nodes[to].Read(finish)
	}
}

// reachesMajority reports whether a node has had a majority for long enough to recover. A connection that breaks is
// healthy, since it is dialed again soon.
func (s *simulation) reachesMajority(from int64) bool {
	healthy := 1
	for _, l := range s.links[from] {
		if l.stalledFor() < -recovery {
			healthy++
		}
	}
	return healthy > len(s.nodes)/2
}

// checkable returns the history without the floods and failed writes that nobody has read, whose orders are too many to
// search. Leaving out a write that nobody has read cannot make a history illegal.
func (s *simulation) checkable() []porcupine.Operation {
	read := map[string]bool{}
	for _, op := range s.history {
		if a := op.Input.(access); !a.write {
			read[a.value] = true
		}
	}
	return slices.DeleteFunc(s.history, func(op porcupine.Operation) bool {
		a := op.Input.(access)
		return (a.flood || op.Return == math.MaxInt64) && !read[a.value]
	})
}

var registerModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (legal bool, next any) {
		a := input.(access)
		return a.write || a.value == state, a.value
	},
}
