package recipes

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

var errReusedID = errors.New("request id was used for another write")

// writeOnce is an idempotent receiver. The client repeats id in each retry; in a multi-tenant server, key by client and
// sequence number. attempt is any write with a timeout of its own. It is sent once, and continues if its client leaves.
// A retry joins it, or gets its success for a minute afterwards. The same id with another body gets errReusedID.
//
// Client ids need their own list, and each attempt its own request id. If peers responded under the client's id, a late
// nack of one attempt could fail the next, and an attempt that is still settling would reject its retry. Only the
// attempt may end the entry in once, so do not call FailAll on that list.
//
// Peers must still deduplicate: a retry is sent again after a failure, after that minute, after a restart, or by
// another node. Here the row's version does that; otherwise put the client's id in the message.
func writeOnce(ctx context.Context, n *node, id uint64, r row, attempt func(context.Context, *node, row) error) error {
	out, _ := n.once.Wait(ctx, id, waitlist.External(), func() error {
		n.tasks.Go(func() { endAttempt(n, id, r, attempt(context.Background(), n, r)) })
		return nil
	}, waitlist.OrJoin(), waitlist.Retain(time.Minute), waitlist.Timeout(waitlist.Forever))
	return resultFor(r, out)
}

func endAttempt(n *node, id uint64, r row, err error) {
	if err != nil {
		n.once.Fail(id, err)
	} else {
		n.once.Complete(id, r) // for large requests, retain a SHA-256 instead
	}
}

func resultFor(r row, out waitlist.Outcome[uint64]) error {
	if out.Err == nil && out.Value != r {
		return errReusedID
	}
	return out.Err
}

// addOrJoin is writeOnce with a callback. It calls reply exactly once, unless it returns an error.
func addOrJoin(n *node, id uint64, r row, conn *waitlist.Session, reply func(error)) error {
	added, err := n.once.AddOrJoin(id, waitlist.External(), func(out waitlist.Outcome[uint64]) { reply(resultFor(r, out)) },
		waitlist.InSession(conn), waitlist.Retain(time.Minute), waitlist.Timeout(waitlist.Forever))
	if added {
		write(n, r, func(err error) { endAttempt(n, id, r, err) })
	}
	return err
}

// sharedRead lets concurrent readers of a key share one fetch, as singleflight does, and each can cancel alone. Put
// whatever they must not share, such as the tenant or consistency level, in the key.
//
// It may return a row that was read before it was called, so do not use it for reads that must be linearizable or see
// the caller's own writes.
//
// fetch, such as hedgedRead, has its own timeout and request id. Only the fetch ends the entry, so a late response
// cannot complete a later read. For the same reason, do not call FailAll on readers.
func sharedRead(ctx context.Context, readers *waitlist.WaitingList[string], key string,
	fetch func(ctx context.Context, key string) (row, error)) (row, error) {
	out, err := readers.Wait(ctx, key, waitlist.External(), func() error {
		// The fetch joins too, so that the entry stays even if every caller leaves.
		if err := readers.Join(key, func(waitlist.Outcome[string]) {}); err != nil {
			return err
		}
		go func() {
			if r, err := fetch(context.WithoutCancel(ctx), key); err != nil {
				readers.Fail(key, err)
			} else {
				readers.Complete(key, r)
			}
		}()
		return nil
	}, waitlist.OrJoin(), waitlist.Timeout(waitlist.Forever))
	if err != nil {
		return row{}, err
	}
	return out.Value.(row), nil
}

const server waitlist.PeerID = 1

// conn multiplexes calls for a protocol with few stream ids, where the id of a call that timed out must stay reserved
// until its response arrives. All(server) with OnSettled does that; External would free it at once. With 64-bit ids, a
// counter with External and Complete is enough.
//
// Callers wait for a free id, which is backpressure. A server that drops requests eventually uses up the ids, so
// reconnect when Stats().Settling stays high. Pass an application error as a response, not as a nack.
type conn struct {
	calls *waitlist.WaitingList[uint16]
	free  chan uint16                           // buffered, and filled with every stream id
	write func(id uint16, request string) error // must have a deadline
}

func (c *conn) call(ctx context.Context, request string) (response string, err error) {
	var id uint16
	select {
	case id = <-c.free:
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	out, err := c.calls.Wait(ctx, id, waitlist.All(server), func() error {
		err := c.write(id, request)
		if err != nil {
			c.broken(err)
		}
		return err
	}, waitlist.OnSettled(waitlist.Forever, func(waitlist.Tally) { c.free <- id }))
	if out.End == 0 {
		c.free <- id // rejected, so OnSettled will not run
	}
	if err != nil {
		return "", err
	}
	for _, payload := range out.Tally.Responses() {
		response = payload.(string)
	}
	return response, nil
}

// received is called by the reader for each response.
func (c *conn) received(id uint16, response string) { c.calls.AckWith(id, server, response) }

// broken fails the calls in flight and rejects later ones. Reconnect with a new conn.
func (c *conn) broken(err error) { c.calls.PeerDown(server, err) }

func publish(polls *waitlist.WaitingList[string], store *sync.Map, r row) {
	store.Store(r.key, r)
	polls.Complete(r.key, nil)
}

// poll is a long poll, with ctx as its only deadline. The entry only wakes the callers, and the value comes from the
// store, so a late wake-up is harmless.
func poll(ctx context.Context, polls *waitlist.WaitingList[string], store *sync.Map, key string) (row, error) {
	for {
		if r, ok := store.Load(key); ok {
			return r.(row), nil
		}
		_, err := polls.Wait(ctx, key, waitlist.External(), func() error {
			if _, ok := store.Load(key); ok { // published just before the entry was parked
				polls.Complete(key, nil)
			}
			return nil
		}, waitlist.OrJoin(), waitlist.Timeout(waitlist.Forever))
		if err != nil {
			return row{}, err
		}
	}
}
