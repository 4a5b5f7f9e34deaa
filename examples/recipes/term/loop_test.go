package term

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
)

// The loop stands in for the Raft library that propose needs.
func TestLoopAndPropose_AreLinearizableWhileLeadersChangeOrAreCutOff(t *testing.T) {
	sim.Simulate(t, func(w *sim.World) {
		c := startCluster(w, leadByLoop)
		c.checkLinearizable()
		c.checkFailover()
	})
}

func leadByLoop(c *cluster, l *leader, committed, last uint64, _ config) {
	proposals, acks := make(chan string), make(chan ack)
	loop := &leaderLoop{term: l.number, voters: waitlist.Majority(sim.Roster.IDs(sim.Three...)...), proposals: proposals, acks: acks,
		enqueue:  func(e entry) { c.enqueue(l, e) },
		commit:   func(index uint64) { c.commit(l, index) },
		capacity: uint64(2 + c.IntN(8)),
		reject:   func(command string) { l.results.Fail(idOf(command), waitlist.ErrFull) },
	}
	leading, resign := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	var term waitlist.Session
	var endedAt atomic.Int64
	go func() {
		defer close(stopped)
		if err := loop.run(leading, committed, last); err != nil {
			assert.ErrorIs(c, err, errSteppedDown)
		}
		resign()
		endedAt.Store(int64(c.Now()))
		term.End(errSteppedDown)
	}()

	l.startRound = func() (uint64, bool) { return 0, leading.Err() == nil }
	l.acked = func(a ack) { _ = sim.Give(leading, acks, a) } // dropped after the step down
	l.stepDown = func() {
		resign()
		<-stopped
	}
	run := func(ctx context.Context, value string) (string, error) {
		id, called := c.LastID.Add(1), c.Now()
		result, err := propose(ctx, l.results, &term, id, func() error { return sim.Give(leading, proposals, fmt.Sprint(id, "=", value)) })
		if ended := time.Duration(endedAt.Load()); ended > 0 {
			assert.LessOrEqual(c, c.Now(), max(called, ended), "outlived its term")
		}
		return result, err
	}
	l.read = func(ctx context.Context) (string, error) { return run(ctx, "") }
	l.write = func(ctx context.Context, value string) error {
		_, err := run(ctx, value)
		return err
	}
}

// idOf returns the id of a command, or 0 for a no-op.
func idOf(command string) uint64 {
	id, _, _ := strings.Cut(command, "=")
	n, _ := strconv.ParseUint(id, 10, 64)
	return n
}

// proposeToLoop returns a proposal to a loop with that capacity, whose clients wait in a list with these options.
func proposeToLoop(w *sim.World, capacity uint64, opts waitlist.Options) func(context.Context) error {
	results, proposals, acks := waitlist.New[uint64](opts), make(chan string), make(chan ack)
	replicate := sendEntries(w, func(a ack) { _ = sim.Give(w.Ctx, acks, a) }) // dropped after the scenario
	var uncommitted []entry
	loop := &leaderLoop{term: 1, voters: waitlist.Majority(sim.Roster.IDs(sim.Three...)...), capacity: capacity, proposals: proposals, acks: acks,
		enqueue: func(e entry) {
			uncommitted = append(uncommitted, e)
			replicate(e)
		},
		reject: func(command string) { results.Fail(idOf(command), waitlist.ErrFull) },
		commit: func(index uint64) {
			for ; len(uncommitted) > 0 && uncommitted[0].index <= index; uncommitted = uncommitted[1:] {
				results.Complete(idOf(uncommitted[0].command), "")
			}
		},
	}
	go func() { assert.NoError(w, loop.run(w.Ctx, 0, 0)) }()
	return func(ctx context.Context) error {
		id := w.LastID.Add(1)
		_, err := propose(ctx, results, nil, id, func() error { return sim.Give(ctx, proposals, fmt.Sprint(id, "=")) })
		return err
	}
}

func TestLoop_TermsWithoutACommitDoNotMultiplyTheCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, terms = 100, 10
		var last uint64
		for number := uint64(1); number <= terms; number++ {
			proposals := make(chan string, capacity)
			for range capacity {
				proposals <- "x"
			}
			loop := &leaderLoop{term: number, voters: waitlist.Majority(1, 2, 3), capacity: capacity, proposals: proposals,
				enqueue: func(e entry) { last = e.index }, reject: func(string) {}}
			assert.ErrorIs(t, loop.run(t.Context(), 0, last), errSteppedDown)
		}
		assert.EqualValues(t, capacity+terms-1, last, "each later term adds only its no-op")
	})
}

func TestLoop_OverloadKeepsItsGoodput(t *testing.T) {
	sim.CheckOverload(t, sim.Speed, sim.NearlyAll, func(w *sim.World) func(context.Context) error {
		return proposeToLoop(w, uint64(sim.AdvisedLimit), waitlist.Options{})
	})
}

func TestPropose_OverloadKeepsItsGoodputEvenIfRaftAcceptsEveryProposal(t *testing.T) {
	sim.CheckOverload(t, sim.Speed, sim.NearlyAll, func(w *sim.World) func(context.Context) error {
		return proposeToLoop(w, math.MaxUint64, waitlist.Options{Capacity: sim.AdvisedLimit})
	})
}
