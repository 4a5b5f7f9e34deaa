package recipes

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

type messageConn struct{ *link[message, response] }

func (c messageConn) Send(batch []message) error {
	for _, m := range batch {
		if err := c.link.Send(m); err != nil {
			return err
		}
	}
	return nil
}

// startNode connects a node to three peers. accept returns the handler of a new connection.
func startNode(w *world, opts waitlist.Options, accept func(peer string) func(message) error) *node {
	n := &node{writes: waitlist.New[uint64](opts), quorum: waitlist.Majority(roster.IDs(three...)...), log: quiet}
	for _, peer := range three {
		go n.connect(w.ctx, roster.ID(peer), func(ctx context.Context) (conn, error) {
			handle := accept(peer)
			l, err := dial(ctx, w, peer, func(m message) response { return response{m.id, handle(m)} })
			return messageConn{l}, err
		})
	}
	return n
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
		n := startNode(w, w.options(), func(peer string) func(message) error {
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
			assert.True(w, !errors.Is(err, errConflict) || count(&conflicted, r) >= 2, "a conflict hides an outage")
			return err
		})
	})
}

func TestWrite_BrokenConnectionsFailNoWrite(t *testing.T) {
	simulate(t, func(w *world) {
		n := startNode(w, waitlist.Options{Timeout: faultsLast + recovery, MaxBacklog: 1}, func(string) func(message) error {
			return func(message) error { return nil }
		})
		w.clients(func(context.Context, int) error {
			err := await(func(done func(error)) { n.write(w.newRow(), done) })
			assert.NoError(w, err)
			return err
		})
	})
}

func TestConnect_StopsDialingAfterShutdown(t *testing.T) {
	for _, dialErr := range []error{nil, errOutage} {
		synctest.Test(t, func(t *testing.T) {
			n := &node{writes: waitlist.New[uint64](waitlist.Options{}), log: quiet}
			time.AfterFunc(time.Second, func() { n.writes.Close() })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			n.connect(ctx, 1, func(ctx context.Context) (conn, error) {
				return messageConn{&link[message, response]{ctx: ctx}}, dialErr
			})
			require.NoError(t, ctx.Err())
		})
	}
}
