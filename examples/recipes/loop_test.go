package recipes

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

// The loop stands in for the Raft library that propose needs.
func TestLoopAndPropose_AreLinearizableWhileLeadersChangeOrAreCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		c := startCluster(w, leadByLoop)
		c.checkLinearizable()
		c.checkFailover()
	})
}

func leadByLoop(c *cluster, l *leader, committed, last uint64, _ config) {
	proposals, acks := make(chan string), make(chan ack)
	loop := &leaderLoop{term: l.number, voters: waitlist.Majority(roster.IDs(three...)...), proposals: proposals, acks: acks,
		enqueue: func(e entry) { c.enqueue(l, e) },
		commit:  func(index uint64) { c.commit(l, index) },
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
		endedAt.Store(int64(c.now()))
		term.End(errSteppedDown)
	}()

	l.startRound = func() (uint64, bool) { return 0, leading.Err() == nil }
	l.acked = func(a ack) { _ = give(leading, acks, a) } // dropped after the step down
	l.stepDown = func() {
		resign()
		<-stopped
	}
	run := func(ctx context.Context, value string) (string, error) {
		id, called := c.lastID.Add(1), c.now()
		result, err := propose(ctx, l.results, &term, id, func() error { return give(leading, proposals, fmt.Sprint(id, "=", value)) })
		if ended := time.Duration(endedAt.Load()); ended > 0 {
			assert.LessOrEqual(c, c.now(), max(called, ended), "outlived its term")
		}
		return result, err
	}
	l.read = func(ctx context.Context) (string, error) { return run(ctx, "") }
	l.write = func(ctx context.Context, value string) error {
		_, err := run(ctx, value)
		return err
	}
}
