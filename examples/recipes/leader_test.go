package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
)

func TestBareLeader_AppliesACommandWhoseClientHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var applied []string
		send := func(uint64, string) {}
		apply := func(_ uint64, command string) { applied = append(applied, command) }
		l, err := newBareLeader(0, waitlist.Majority(1, 2, 3), 100, send, apply)
		require.NoError(t, err)
		defer l.stepDown()

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // passes in virtual time
		defer cancel()
		require.ErrorIs(t, l.propose(ctx, "x=1"), context.DeadlineExceeded)
		l.ack(1, 1)
		l.ack(1, 3)
		synctest.Wait() // for the callback, which runs on another goroutine
		require.Equal(t, []string{"x=1"}, applied)
	})
}

func TestBareLeader_SlowApplyDelaysStepDownButNoAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var applied atomic.Int32
		apply := func(uint64, string) {
			time.Sleep(time.Second)
			applied.Add(1)
		}
		l, err := newBareLeader(0, waitlist.All(1), 100, func(uint64, string) {}, apply)
		require.NoError(t, err)
		l.ack(5, 1)
		require.Zero(t, l.commits.Watermark(), "an ack beyond the log must not count")

		go func() { assert.NoError(t, l.propose(context.Background(), "x=1")) }()
		synctest.Wait()
		l.ack(1, 1)
		assert.Zero(t, applied.Load(), "ack must not wait for apply")
		l.stepDown()
		assert.EqualValues(t, 1, applied.Load(), "stepDown must wait for apply")
	})
}

// leaderCluster is a leader with three members, whose messages may be lost, late or duplicated. It
// checks each command that the leader applies.
type leaderCluster struct {
	*sim.World
	leader        *bareLeader
	stored        map[string]*atomic.Uint64 // the last index of each member
	sent, applied sim.Set[string]
	lastApplied   uint64
}

func newLeaderCluster(w *sim.World, capacity int) *leaderCluster {
	c := &leaderCluster{World: w, stored: map[string]*atomic.Uint64{"a": {}, "b": {}, "c": {}}}
	var err error
	c.leader, err = newBareLeader(0, waitlist.Majority(sim.Roster.IDs(sim.Three...)...), capacity, c.send, c.apply)
	require.NoError(w, err)
	return c
}

// send repeats a message until its ack arrives. A message carries the whole log up to its index.
func (c *leaderCluster) send(index uint64, command string) {
	c.sent.Add(command)
	for _, peer := range sim.Three {
		store := func() (uint64, error) {
			for last := c.stored[peer].Load(); last < index; last = c.stored[peer].Load() {
				c.stored[peer].CompareAndSwap(last, index)
			}
			return index, nil
		}
		go func() {
			for c.Ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(c.Ctx, sim.Timeout)
				stored, err := sim.Call(ctx, c.World, peer, store)
				cancel()
				if err == nil {
					c.leader.ack(stored, sim.Roster.ID(peer))
					return
				}
			}
		}()
	}
}

func (c *leaderCluster) apply(index uint64, command string) {
	copies := 0
	for _, last := range c.stored {
		if last.Load() >= index {
			copies++
		}
	}
	assert.GreaterOrEqual(c, copies, 2, "index %d was applied without a majority", index)
	assert.Equal(c, c.lastApplied+1, index, "applied out of order")
	c.lastApplied = index
	c.applied.Add(command)
}

func (c *leaderCluster) propose(ctx context.Context) error {
	command := fmt.Sprint(c.LastID.Add(1))
	err := c.leader.propose(ctx, command)
	assert.Equal(c, !errors.Is(err, waitlist.ErrNotParked), c.sent.Has(command), "whether it is in the log after %v", err)
	if ctx.Err() == nil {
		assert.Equal(c, err == nil, c.applied.Has(command), "whether it is applied after %v", err)
	}
	return err
}

func TestBareLeader_AppliesCommittedCommandsInOrder(t *testing.T) {
	sim.Simulate(t, func(w *sim.World) {
		c := newLeaderCluster(w, 2+w.IntN(10))
		w.Clients(func(ctx context.Context, _ int) error { return c.propose(ctx) })

		// Step down with proposals in flight, whose clients have no deadline.
		results := make(chan error)
		for range 10 {
			time.Sleep(w.UpTo(2 * time.Millisecond))
			go func() { results <- c.propose(context.Background()) }()
		}
		c.leader.stepDown()
		applied := c.lastApplied
		for range 10 {
			<-results
		}
		assert.ErrorIs(w, c.propose(w.Ctx), waitlist.ErrClosed)
		time.Sleep(sim.Recovery)
		assert.Equal(w, applied, c.lastApplied, "applied a command after stepDown")
	})
}

func TestBareLeader_KeepsItsGoodputUnderOverload(t *testing.T) {
	sim.CheckOverload(t, sim.Speed, sim.NearlyAll, func(w *sim.World) func(context.Context) error {
		return newLeaderCluster(w, sim.AdvisedLimit).propose
	})
}
