package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var seeds = flag.Int("seeds", 0, "how many seeds the simulation runs; 0 means a few, or 60 at full length")

// A seed chooses the faults, but the scheduler also decides, so a failure may need several runs.
func TestSimulation_EachKeyIsLinearizableThroughCrashesCatchUpsAndAReplacement(t *testing.T) {
	for seed := range uint64(cmp.Or(*seeds, quick.FullOrShort(60, 3))) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := &simulation{history: map[string][]porcupine.Operation{}}
			runCluster(t, func(_ *testing.T, c *cluster) {
				c.rng, c.jitter, s.cluster = rand.New(rand.NewPCG(seed, 0)), 2*time.Millisecond, c
				s.run()
			})
			s.check(t)
		})
	}
}

type simulation struct {
	*cluster
	running []string     // the nodes that are up, except during a crash
	clock   atomic.Int64 // orders the calls and returns
	hotKey  atomic.Int64 // changes at each fault, so that no write hides what the fault has done

	recording sync.Mutex
	history   map[string][]porcupine.Operation
	acked     []string // the keys with a write that has succeeded
}

func (s *simulation) run() {
	s.running = slices.Clone(three)
	for _, name := range s.running {
		s.start(name)
	}
	ctx, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for range 6 {
		clients.Go(func() {
			for ; ctx.Err() == nil; s.pause(40 * time.Millisecond) {
				s.randomOperation()
			}
		})
	}

	s.faults(3)
	gone := three[s.intN(3)]
	replaced := append(slices.DeleteFunc(slices.Clone(three), func(name string) bool { return name == gone }), "d")
	s.setMembers(three, replaced)
	s.running = append(s.running, "d")
	s.start("d")
	s.faults(2)
	s.catchUp("d")
	s.catchUp(replaced[s.intN(2)])
	s.setMembers(replaced)
	s.crash(gone)
	s.running = replaced
	s.faults(2)

	stop()
	clients.Wait()
	n, _ := s.only("d", replaced[s.intN(2)])
	for _, key := range slices.Sorted(maps.Keys(s.history)) {
		clients.Go(func() {
			for range 100 {
				if s.read(n, key) {
					return
				}
				time.Sleep(time.Second)
			}
			s.t.Errorf("%s cannot be read after the faults", key)
		})
	}
}

func (s *simulation) faults(count int) {
	for range count {
		s.pause(time.Second)
		victims := []string{s.running[s.intN(len(s.running))]}
		switch s.intN(5) {
		case 0:
			s.catchUp(victims[0])
			continue
		case 1: // writes time out, and take effect later
			s.slowDisks(3 * callTimeout)
			s.slowDisks(0)
			continue
		case 2, 3: // all nodes lose their power, and with it rows that reads could see
			s.slowDisks(callTimeout / 2)
			victims = s.running
		}
		s.hotKey.Add(1)
		s.crash(victims...)
		s.pause(time.Second)
		for _, name := range victims {
			s.start(name)
		}
	}
}

func (s *simulation) slowDisks(upTo time.Duration) {
	for _, name := range s.running {
		s.node(name).syncTime.Store(int64(s.intN(int(upTo) + 1)))
	}
	s.pause(upTo)
}

// setMembers changes one node after another.
func (s *simulation) setMembers(sets ...[]string) {
	s.members = sets
	for _, name := range s.running {
		s.pause(100 * time.Millisecond)
		require.NoError(s.t, s.node(name).node.SetMembers(s.t.Context(), testAddresses, sets))
	}
}

func (s *simulation) catchUp(name string) {
	s.recording.Lock()
	promised := slices.Clone(s.acked)
	s.recording.Unlock()
	s.node(name).catchUpWithRetries(s.t.Context())
	synced := syncedRows(s.t, s.disks[name], name)
	for _, key := range promised {
		require.NotNil(s.t, synced[key], "%s has caught up without %s", name, key)
	}
}

func (s *simulation) randomOperation() {
	n := s.node(string(rune('a' + s.intN(4))))
	if n == nil {
		return
	}
	hot, unique := s.hotKey.Load(), fmt.Sprint(s.clock.Add(1))
	key := fmt.Sprint("hot-", hot, "-", s.intN(2))
	switch choice := s.intN(20); {
	case choice < 1: // large enough for a catch-up to need several pages
		s.write(n, fmt.Sprint(s.intN(100), "-cold-", unique), unique+strings.Repeat(" ", s.intN(pageBytes/4)))
	case choice < 2:
		s.write(n, key, absent)
	case choice < 6:
		s.write(n, key, unique)
	case choice < 17:
		s.read(n, key)
	default:
		s.read(n, fmt.Sprint("hot-", s.intN(int(hot)+1), "-", s.intN(2)))
	}
}

// undecided is when a write returns that may take effect at any time.
const undecided = math.MaxInt64

func (s *simulation) write(n *testNode, key, value string) {
	op := porcupine.Operation{Input: strings.TrimSpace(value), Call: s.clock.Add(1)}
	var err error
	if value == absent {
		err = n.delete(n.alive, []byte(key))
	} else {
		err = n.put(n.alive, []byte(key), []byte(value))
	}
	op.Return = s.clock.Add(1)
	if errors.Is(err, errUndecided) || n.alive.Err() != nil { // a crashed node does not reply
		op.Return = undecided
	} else if err != nil {
		return // the history is not linearizable if a read sees this write
	}
	s.record(key, op)
}

func (s *simulation) read(n *testNode, key string) (ok bool) {
	call := s.clock.Add(1)
	value, err := n.value(key)
	if ok = err == nil && n.alive.Err() == nil; ok {
		s.record(key, porcupine.Operation{Call: call, Output: strings.TrimSpace(value), Return: s.clock.Add(1)})
	}
	return ok
}

func (s *simulation) record(key string, op porcupine.Operation) {
	s.recording.Lock()
	defer s.recording.Unlock()
	s.history[key] = append(s.history[key], op)
	if op.Input != nil && op.Return != undecided {
		s.acked = append(s.acked, key)
	}
}

// register is the model of a key. A write has only an input, and a read only an output.
var register = porcupine.Model{
	Init: func() any { return absent },
	Step: func(state, input, output any) (bool, any) {
		if input != nil {
			return true, input
		}
		return output == state, state
	},
}

func (s *simulation) check(t *testing.T) {
	assert.Greater(t, len(s.acked), 10, "too few writes have succeeded")
	for key, ops := range s.history {
		// A failed write that no read has seen constrains nothing, and only slows the search.
		needed := slices.DeleteFunc(slices.Clone(ops), func(write porcupine.Operation) bool {
			saw := func(read porcupine.Operation) bool { return read.Output == write.Input }
			return write.Return == undecided && !slices.ContainsFunc(ops, saw)
		})
		assert.True(t, porcupine.CheckOperations(register, needed), "%s is not linearizable: %v", key, needed)
	}
}
