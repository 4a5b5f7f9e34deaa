package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/seam"
)

const (
	clusterSize     = 9
	callersPerGroup = 16
)

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// cluster is two fanout groups that share a roster. Its peers are numbered from first, which grows as they are replaced.
type cluster struct {
	roster waitlist.Roster[int]
	groups [2]*group
	first  atomic.Int64
}

// group is a fanout group, and the soak's own counts of what it has done.
type group struct {
	*fanout.Group[int]
	ledger
	config  fanout.Config
	gathers bool        // it also makes calls whose items are independent
	idle    chan func() // to the idle workers of Config.Go

	spawned, rpcs atomic.Uint64
}

// soakCluster calls new groups while their peers change, shuts them down under that load, and checks what is left.
func (s *soak) soakCluster(d dice) {
	c := &cluster{}
	var callers sync.WaitGroup
	var stop atomic.Bool
	for i := range c.groups {
		g := newGroup(&s.world, d, &c.roster)
		c.groups[i] = g
		for range callersPerGroup {
			d := newDice(d.Uint64(), 0)
			callers.Go(func() {
				for !stop.Load() {
					g.drawCall(d, int(c.first.Load()))
				}
			})
		}
	}
	for until := time.Now().Add(10 * time.Millisecond << d.IntN(9)); time.Now().Before(until); time.Sleep(time.Millisecond) {
		c.disturb(d)
	}
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		for _, g := range c.groups {
			g.shutdown(d)
		}
		stop.Store(true)
		callers.Wait()
	}()
	select {
	case <-finished:
	case <-time.After(time.Minute):
		stacks := make([]byte, 1<<20)
		s.world.faults.found("a group or a call is stuck a minute after shutdown\n%s", stacks[:runtime.Stack(stacks, true)])
		return
	}
	for _, g := range c.groups {
		g.checkCounts()
	}
	for _, g := range c.groups {
		g.checkPruneLeavesNothing()
		close(g.idle)
		s.groups.Add(1)
		leave(s, g.name, g.Group)
	}
}

func newGroup(w *world, d dice, roster *waitlist.Roster[int]) *group {
	g := &group{idle: make(chan func()), gathers: oneOf(d, false, true)}
	g.config = fanout.Config{
		Options: waitlist.Options{
			Timeout:    oneOf(d, 5*time.Millisecond, 200*time.Millisecond, waitlist.Forever),
			Capacity:   oneOf(d, 0, 0, callersPerGroup-2),
			TrackPeers: oneOf(d, false, true),
			Clock:      oneOf[waitlist.Clock](d, nil, nil, lateClock{waitlist.SystemClock()}),
			OnPanic:    func(_, _ any, _ []byte) { g.caught.Add(1) },
			OnEnd:      func(e waitlist.Ended) { g.heard[e.End].Add(1) },
		},
		MaxInFlight:   oneOf(d, 0, 0, 8),
		MaxStragglers: oneOf(d, 0, 0, 8),
		PreferOutage:  oneOf(d, false, true),
		Go:            oneOf(d, nil, g.spawn),
	}
	g.faults, g.totals, g.name = w.faults, w.totals, fmt.Sprintf("group %+v", g.config)
	g.Group = fanout.NewWithRoster(g.config, roster)
	return g
}

// spawn is a worker pool for Config.Go.
func (g *group) spawn(run func()) {
	if g.spawned.Add(1)%1000 == 0 {
		g.List().FailAll(errOutage) // deadlocks if the call that starts this RPC holds its lock
	}
	select {
	case g.idle <- run:
	default:
		go func() {
			for ; run != nil; run = <-g.idle {
				run()
			}
		}()
	}
}

// disturb does what a failure detector, an operator or a metrics scrape might.
func (c *cluster) disturb(d dice) {
	g, peer := oneOf(d, c.groups[:]...), int(c.first.Load())+d.IntN(clusterSize)
	switch n := d.IntN(32); {
	case n < 4:
		g.PeerDown(peer, errDown)
	case n < 20:
		g.PeerUp(peer)
	case n < 24:
		first := int(c.first.Add(1))
		for _, g := range c.groups {
			g.Prune(func(p int) bool { return p >= first })
		}
	case n < 25:
		g.List().FailAll(errOutage)
	default:
		for _, p := range g.Stats().Peers {
			if p.Stragglers < 0 || p.Failures > p.RPCs {
				g.found("impossible counts: %+v", p)
			}
		}
	}
}

// shutdown closes the group at once, drains it, or gives up draining it. It then waits for Done.
func (g *group) shutdown(d dice) {
	switch n := d.IntN(3); {
	case n == 0:
		_ = g.List().Close()
	case n == 1 && g.config.Timeout != waitlist.Forever:
		if err := g.List().Shutdown(context.Background()); err != nil || g.List().Stats().Closed > 0 {
			g.found("a Shutdown without a deadline aborted calls: %v", err)
		}
	default:
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		if err := g.List().Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			g.found("Shutdown: %w", err)
		}
	}
	<-g.List().Done()
}

func (g *group) checkNotDone(what string) {
	select {
	case <-g.List().Done():
		g.found("Done was closed before %s returned", what)
	default:
	}
}

// checkCounts compares the counters of a group that is done with what its callers saw.
func (g *group) checkCounts() {
	equal := func(what string, got, want uint64) {
		if got != want {
			g.found("%s: got %d, want %d", what, got, want)
		}
	}
	st := g.List().Stats()
	var returned uint64
	for end, n := range st.Ends() {
		if returned += g.told[end].Load(); !g.gathers { // a Gather keeps its results if the list ends it at the last moment
			equal(fmt.Sprint("calls that returned as ", end), g.told[end].Load(), n)
		}
		equal(fmt.Sprint("calls of OnEnd with ", end), g.heard[end].Load(), n)
	}
	equal("calls that returned", returned, st.Added)
	equal("rejections", st.Refused, g.refused.Load())
	equal("entries and callbacks left", uint64(st.Parked+st.Settling+st.Running), 0)
	equal("calls of Settled", g.settled.Load(), g.toSettle.Load())
	equal("calls of OnPanic", g.caught.Load(), g.panicked.Load())
	if g.config.Go != nil {
		equal("calls of Config.Go", g.spawned.Load(), g.rpcs.Load())
	}
	for _, p := range g.records() {
		equal("stragglers left", uint64(p.Stragglers), 0)
	}
}

// records returns all of the group's records. Stats leaves out those of peers that the roster has forgotten.
func (g *group) records() []seam.Peer { return seam.GroupOf(g.List()).Peers() }

func (g *group) checkPruneLeavesNothing() {
	g.Prune(func(int) bool { return false })
	if records, peers := g.records(), g.List().Peers(); len(records)+len(peers) > 0 {
		g.found("Prune left %d records, and %d peers in the list", len(records), len(peers))
	}
	for _, peer := range g.Roster().All() {
		g.found("Prune left peer %d in the roster", peer)
	}
}
