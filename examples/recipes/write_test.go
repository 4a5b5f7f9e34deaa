package recipes

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

type messages []message

func (batch messages) size() (sum int) {
	for _, m := range batch {
		sum += m.row.size()
	}
	return sum
}

type messageConn struct{ *link[messages, []response] }

func (c messageConn) Send(batch []message) error { return c.link.Send(batch) }

// startNode connects a node to three peers, and also returns a group that waits for each connect. accept returns the
// handler of a new connection.
func startNode(w *world, opts waitlist.Options, maxQueueTime time.Duration,
	accept func(peer string) func(message) error) (*node, *sync.WaitGroup) {
	opts.MaxBatchBytes = maxFrame / 2
	n := &node{
		writes: waitlist.New[uint64](opts), quorum: waitlist.Majority(roster.IDs(three...)...),
		opts: pipeline.Options{Timeout: 2 * timeout, MaxInFlight: w.intN(8), MaxQueueTime: maxQueueTime},
	}
	return n, connectAll(w, n, func(ctx context.Context, peer string) (conn, error) { return dialPeer(ctx, w, peer, accept(peer)) })
}

// connectAll connects a node to three peers, and returns a group that waits for each connect.
func connectAll(w *world, n *node, dial func(ctx context.Context, peer string) (conn, error)) *sync.WaitGroup {
	n.opts.Logger = quiet
	connections := new(sync.WaitGroup)
	for _, peer := range three {
		connections.Go(func() {
			err := n.connect(w.ctx, roster.ID(peer), func(ctx context.Context) (conn, error) { return dial(ctx, peer) })
			assert.True(w, err == nil || w.ctx.Err() != nil, "%v", err)
		})
	}
	return connections
}

func dialPeer(ctx context.Context, w *world, peer string, handle func(message) error) (messageConn, error) {
	l, err := dial(ctx, w, peer, func(batch messages) (responses []response) {
		for _, m := range batch {
			w.serve(peer)
			responses = append(responses, response{m.id, handle(m)})
		}
		return responses
	}, nil)
	return messageConn{l}, err
}

// newLargeRow returns a row of which a few fill a frame.
func (w *world) newLargeRow() row {
	r := w.newRow()
	r.value += strings.Repeat(" ", w.intN(maxFrame/3))
	return r
}

// await returns what start passes to its callback.
func await(start func(done func(error))) error {
	result := make(chan error, 1)
	start(func(err error) { result <- err })
	return <-result
}

func TestWrite_SucceedsOnlyAtAMajorityAndIsSentInOrder(t *testing.T) {
	simulate(t, func(w *world) {
		var stored, conflicted set[at[row]]
		n, _ := startNode(w, w.options(), w.upTo(timeout/5), func(peer string) func(message) error {
			var last uint64
			return func(m message) error {
				assert.Greater(w, m.id, last, "out of order")
				last = m.id
				switch {
				case w.fault():
					return errOutage
				case w.fault():
					conflicted.add(at[row]{peer, m.row})
					return errConflict
				}
				stored.add(at[row]{peer, m.row})
				return nil
			}
		})
		var turn sync.Mutex // so that the order of ids is that of the Adds
		var replied set[row]
		w.clients(func(context.Context, int) error {
			r := w.newRow()
			err := await(func(done func(error)) {
				turn.Lock()
				defer turn.Unlock()
				n.write(r, func(err error) {
					assert.True(w, replied.add(r), "two replies")
					done(err)
				})
			})
			assert.True(w, err != nil || count(&stored, r) >= 2, "succeeded without a majority")
			if errors.Is(err, waitlist.ErrNotParked) {
				time.AfterFunc(recovery, func() { assert.Zero(w, count(&stored, r), "a rejected write was sent") })
			}
			assert.True(w, !errors.Is(err, errConflict) || count(&conflicted, r) >= 2, "a conflict hides an outage")
			return err
		})
	})
}

func TestWrite_BrokenConnectionsAndStartingPeersFailNoWrite(t *testing.T) {
	simulate(t, func(w *world) {
		n, _ := startNode(w, waitlist.Options{Timeout: faultsLast + recovery, MaxBacklog: 1}, waitlist.Forever, func(string) func(message) error {
			return func(message) error {
				if w.fault() {
					return errStarting
				}
				return nil
			}
		})
		for ; w.faulty(); w.sleep(w.upTo(timeout / 4)) { // these pile up during an outage
			n.write(w.newLargeRow(), func(err error) { assert.NoError(w, err) })
			if w.fault() {
				tooLarge := row{value: strings.Repeat(" ", maxFrame)}
				assert.ErrorIs(w, await(func(done func(error)) { n.write(tooLarge, done) }), waitlist.ErrTooLarge)
			}
		}
		assert.NoError(w, n.writes.Shutdown(w.ctx))
	})
}

func TestWrite_ShutdownLeavesNoAcknowledgedWriteInABuffer(t *testing.T) {
	simulate(t, func(w *world) {
		var stored set[at[row]]
		n, connections := startNode(w, waitlist.Options{}, waitlist.Forever, func(peer string) func(message) error {
			return func(m message) error {
				if peer == "c" {
					time.Sleep(10 * time.Millisecond)
				}
				stored.add(at[row]{peer, m.row})
				return nil
			}
		})
		time.Sleep(faultsLast + recovery)
		var rows []row
		for range 50 {
			rows = append(rows, w.newLargeRow())
			n.write(rows[len(rows)-1], func(err error) { assert.NoError(w, err) })
		}
		assert.NoError(w, n.writes.Shutdown(w.ctx))
		connections.Wait()
		for _, r := range rows {
			assert.Equal(w, 3, count(&stored, r))
		}
	})
}

func TestWrite_ShutdownAmidFaultsIsBounded(t *testing.T) {
	simulate(t, func(w *world) {
		n, connections := startNode(w, w.options(), w.upTo(timeout/5), func(string) func(message) error {
			return func(message) error { return nil }
		})
		for w.sleep(w.upTo(timeout/4)) && w.intN(20) > 0 {
			n.write(w.newLargeRow(), func(error) {})
		}
		assert.NoError(w, n.writes.Shutdown(w.ctx))
		done := time.Now()
		connections.Wait()
		assert.LessOrEqual(w, time.Since(done), n.opts.Timeout)
	})
}
