package quorumrpc_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var seeds = flag.Int("seeds", 3, "how many seeds the simulation runs; WAITLIST_FULL=1 multiplies that by 10, except under -race")

// simulation runs three members, each of which calls the others all the time. One member at a time
// has a fault, so a quorum is always healthy, and no call may fail.
type simulation struct {
	*cluster
	seed uint64
	rng  *rand.Rand

	nodes    map[string]*node
	stopLoad map[string]func()
	added    []string // the methods beyond write and read
	spares   []string // hosts that have never been members
	calls    atomic.Int64
	ends     atomic.Int64 // as the lists report them
}

func TestSimulation(t *testing.T) {
	count := *seeds
	if !quick.Enabled() && !quick.UnderRace() { // the race detector makes a seed several times slower
		count *= 10
	}
	for seed := range uint64(count) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			run(t, func(c *cluster) {
				s := &simulation{
					cluster: c, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)),
					nodes: map[string]*node{}, stopLoad: map[string]func(){}, spares: []string{"d", "e"},
				}
				s.run()
			})
		})
	}
}

func (s *simulation) run() {
	// A call outlasts the backoff of a dial, so that it also succeeds on a node that has just
	// started.
	s.config.List = waitlist.Options{Name: "calls", Timeout: 3 * timeout, OnEnd: func(waitlist.Ended) { s.ends.Add(1) }}
	s.config.MaxHandlers = s.rng.IntN(2) * 4
	for _, name := range s.members {
		s.startNode(name)
	}
	faults := []func(victim string){s.freeze, s.breakDisk, s.hangDisk, s.restart, s.replace}
	for range 5 {
		victim := s.members[s.rng.IntN(3)]
		var during sync.WaitGroup
		if s.rng.IntN(3) == 0 {
			s.addMethod(&during)
		}
		faults[s.rng.IntN(len(faults))](victim)
		during.Wait()
		time.Sleep(25 * time.Second) // by then keepalive pings have ended the streams that were cut
		for _, name := range s.members {
			require.NoError(s, s.nodes[name].Ready())
			require.NoError(s, s.call(s.nodes[name].write, all))
		}
	}
	for _, name := range s.members {
		s.stopLoad[name]()
	}
	for _, name := range s.members {
		s.stopNode(name, time.Minute)
	}
	assert.Equal(s, s.calls.Load(), s.ends.Load(), "each call ends once")
}

func (s *simulation) upTo(d time.Duration) time.Duration {
	return 1 + time.Duration(s.rng.Int64N(int64(d)))
}

// call makes a call, and checks that each replica that has responded has stored the request.
func (s *simulation) call(m *method, choose func(waitlist.Quorum) waitlist.Quorum) error {
	request := fmt.Sprint("row ", s.calls.Add(1))
	responses, err := m.DoQuorum(context.Background(), choose, say(request))
	if errors.Is(err, waitlist.ErrNotParked) {
		s.ends.Add(1)
	}
	assert.Equal(s, err == nil, len(responses) >= 2)
	for name, response := range responses {
		_, stored := s.hosts[name].stored.Load(request)
		assert.True(s, stored && response.Value == name, "%s has acked %s", name, request)
	}
	return err
}

// startNode starts a node and its load. The goroutines of the node inherit a label.
func (s *simulation) startNode(name string) {
	s.setLatency(s.upTo(20*time.Millisecond), name)
	var n *node
	pprof.Do(context.Background(), pprof.Labels("node", s.labelOf(name)), func(context.Context) {
		n = s.startWith(s.nodeConfig(name))
		for _, method := range s.added {
			s.handle(n, method)
		}
	})
	s.nodes[name] = n

	ctx, stop := context.WithCancel(context.Background())
	var calls sync.WaitGroup
	s.stopLoad[name] = func() {
		stop()
		calls.Wait()
	}
	s.Cleanup(s.stopLoad[name])
	interval := 200*time.Millisecond + s.upTo(200*time.Millisecond)
	calls.Go(func() {
		for sleep(ctx, interval) == nil {
			calls.Go(func() {
				if err := s.call(n.write, nil); err != nil {
					assert.ErrorIs(s, err, waitlist.ErrClosed, "only the node's own shutdown may fail a call")
					assert.ErrorIs(s, n.Ready(), waitlist.ErrClosed)
				}
			})
		}
	})
}

func (s *simulation) labelOf(name string) string { return fmt.Sprint(name, "-", s.seed) }

// stopNode shuts a node down during its load, and checks that nothing of the node is left.
func (s *simulation) stopNode(name string, grace time.Duration) {
	n := s.nodes[name]
	if n.shutdownWithin(grace) != nil {
		require.NoError(s, n.shutdownWithin(timeout))
	}
	assert.Zero(s, n.running.Load(), "a handler has outlived Shutdown")
	s.stopLoad[name]()
	synctest.Wait()
	var profile strings.Builder
	require.NoError(s, pprof.Lookup("goroutine").WriteTo(&profile, 1))
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, `"node":"`+s.labelOf(name)+`"`) {
			assert.NotRegexp(s, `/(quorumrpc|pipeline)\.`, stack, "a goroutine has outlived Shutdown")
		}
	}
	n.server.Stop()
	delete(s.nodes, name)
}

// addMethod gives each running node a new method, at some moment of the next fault.
func (s *simulation) addMethod(during *sync.WaitGroup) {
	method := fmt.Sprint("method ", len(s.added))
	s.added = append(s.added, method)
	for _, name := range s.members {
		n, delay := s.nodes[name], s.upTo(5*time.Second)
		during.Go(func() {
			time.Sleep(delay)
			pprof.Do(context.Background(), pprof.Labels("node", s.labelOf(name)), func(context.Context) { s.handle(n, method) })
		})
	}
}

func (s *simulation) freeze(victim string) {
	h := s.hosts[victim]
	h.Freeze()
	time.Sleep(s.upTo(30 * time.Second))
	[]func(){h.Thaw, h.FreezeExisting}[s.rng.IntN(2)]()
}

func (s *simulation) breakDisk(victim string) {
	s.hosts[victim].broken.Store(true)
	time.Sleep(s.upTo(15 * time.Second))
	s.hosts[victim].broken.Store(false)
}

func (s *simulation) hangDisk(victim string) {
	usual := s.hosts[victim].latency.Swap(int64(time.Hour))
	time.Sleep(s.upTo(15 * time.Second))
	s.hosts[victim].latency.Store(usual)
}

// restart is graceful, cut short, or preceded by the sudden loss of the server.
func (s *simulation) restart(victim string) {
	if s.rng.IntN(2) == 0 {
		s.nodes[victim].server.Stop()
	}
	s.stopNode(victim, []time.Duration{time.Nanosecond, time.Minute}[s.rng.IntN(2)])
	time.Sleep(s.upTo(15 * time.Second))
	s.startNode(victim)
}

// replace passes through joint members. The former member may be frozen meanwhile.
func (s *simulation) replace(victim string) {
	if len(s.spares) == 0 {
		s.restart(victim)
		return
	}
	if s.rng.IntN(2) == 0 {
		s.hosts[victim].Freeze()
	}
	old, spare := s.members, s.spares[0]
	s.members, s.spares = slices.Clone(old), s.spares[1:]
	s.members[slices.Index(old, victim)] = spare
	s.startNode(spare)
	for _, sets := range [][][]string{{old, s.members}, {s.members}} {
		for _, name := range append(slices.Clone(old), spare) {
			time.Sleep(s.upTo(timeout))
			pprof.Do(context.Background(), pprof.Labels("node", s.labelOf(name)), func(ctx context.Context) {
				require.NoError(s, s.nodes[name].SetMembers(ctx, addressesOf(slices.Concat(sets...)...), sets))
			})
		}
	}
	s.stopNode(victim, time.Minute)
}
