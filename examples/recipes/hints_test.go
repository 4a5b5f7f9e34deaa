package recipes

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// drain shuts a group down, and returns the hints that it has queued.
func drain(t *testing.T, g *fanout.Group[string], q *hintQueue) (hints []hint) {
	require.NoError(t, shutdown(t.Context(), g.List()))
	for len(q.pending) > 0 {
		hints = append(hints, <-q.pending)
	}
	return hints
}

func TestHints_EveryReplicaAcksOrGetsAHint(t *testing.T) {
	simulate(t, func(w *world) {
		g, queue := w.group(), &hintQueue{pending: make(chan hint, w.intN(100))} // its workers have stalled
		for _, peer := range three {
			go monitor(w.ctx, peer, w.probe(peer), g)
		}
		var acked set[at[row]]
		var rows locked[[]row]
		w.clients(func(ctx context.Context, _ int) error {
			r := w.newRow()
			rows.with(func(rows *[]row) { *rows = append(*rows, r) })
			err := writeWithHints(ctx, g, three, r, queue, func(ctx context.Context, replica string, r row) error {
				_, err := call(ctx, w, replica, func() (struct{}, error) { return struct{}{}, nil })
				if err == nil {
					acked.add(at[row]{replica, r})
				}
				return err
			})
			assert.True(w, err != nil || count(&acked, r) >= 2, "succeeded without a majority")
			return err
		})
		for _, h := range drain(w.T, g, queue) {
			assert.GreaterOrEqual(w, count(&acked, h.row), 2, "a hint for a write without a majority")
			assert.True(w, acked.add(at[row]{h.replica, h.row}), "a hint for a replica that has the row")
		}
		var unhinted uint64
		for _, r := range rows.v {
			if count(&acked, r) == 2 {
				unhinted++
			}
		}
		assert.Equal(w, queue.dropped.Load(), unhinted, "hints are missing")
	})
}

func TestHints_WriteThatSucceedsAfterItsClientLeftGetsAHintByName(t *testing.T) {
	for _, latency := range []time.Duration{timeout / 2, 2 * timeout} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: timeout}})
			queue, r := &hintQueue{pending: make(chan hint, 3)}, row{version: 1}
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			err := writeWithHints(ctx, g, five[:4], r, queue, func(_ context.Context, replica string, _ row) error {
				if time.Sleep(latency); replica == "c" {
					return errOutage
				}
				return nil
			})
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, []hint{{"c", r}}, drain(t, g, queue), "after %v", latency)
		})
	}
}

// writeAndReplay returns a write to three monitored replicas, whose hints two workers replay.
func writeAndReplay(w *world) func(context.Context) error {
	g, hints := limitedGroup(), &hintQueue{pending: make(chan hint, 100)}
	replay(w, hints)
	for _, peer := range three {
		go monitor(w.ctx, peer, w.probe(peer), g)
	}
	return func(ctx context.Context) error {
		return writeWithHints(ctx, g, three, row{}, hints, func(ctx context.Context, replica string, _ row) error { return w.ping(ctx, replica) })
	}
}

func replay(w *world, q *hintQueue) {
	for range 2 {
		go func() {
			for h, err := take(w.ctx, q.pending); err == nil; h, err = take(w.ctx, q.pending) {
				ctx, cancel := context.WithTimeout(w.ctx, timeout)
				_ = w.ping(ctx, h.replica) // a hint that fails is dropped
				cancel()
			}
		}()
	}
}

func TestHints_OverloadKeepsItsGoodputAndMonitorsMarkNoReplicaDown(t *testing.T) {
	checkOverload(t, speed, nearlyAll, writeAndReplay)
}

func TestHints_SlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const rate = speed / 0.87
		w.setSpeed("a", 2*speed)
		w.setSpeed("b", 2*speed)
		l := &load{world: w, request: writeAndReplay(w)}
		l.checkAllSucceed(rate, 10*timeout)
		w.freeze("b", time.Minute)
		l.checkGoodput(rate, 10*timeout, speed, 0.95)
	})
}
