package recipes

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

// unbatchedConn sends each message in a frame of its own, so that the peer responds to each as soon as it has served it.
type unbatchedConn struct{ messageConn }

func (c unbatchedConn) Send(batch []message) error {
	for i := range batch {
		if err := c.messageConn.Send(batch[i : i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) dialHealthy(ctx context.Context, peer string) (conn, error) {
	c, err := dialPeer(ctx, w, peer, func(message) error { return nil })
	return unbatchedConn{c}, err
}

// writeTo connects a node with the options of newNode, and returns a write.
func writeTo(w *world, timeout time.Duration, peerRate int, dial func(context.Context, string) (conn, error)) func(context.Context) error {
	n := newNode(waitlist.Majority(roster.IDs(three...)...), timeout, peerRate)
	connectAll(w, n, dial)
	return func(context.Context) error {
		return await(func(done func(error)) { n.write(row{value: "v"}, done) })
	}
}

func writeToHealthyPeers(w *world) func(context.Context) error {
	return writeTo(w, timeout, speed, w.dialHealthy)
}

func TestWrite_SlowPeerThatBecomesNeededServesAllThatItCan(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const rate = speed / 0.87
		w.setSpeed("a", 2*speed)
		w.setSpeed("b", 2*speed)
		l := &load{world: w, request: writeToHealthyPeers(w)}
		l.checkAllSucceed(rate, 20*timeout) // by then an unbounded queue is three timeouts long
		w.freeze("b", time.Minute)
		assert.Zero(w, l.checkGoodput(rate, 10*timeout, speed, 0.95).failed)
	})
}

func TestWrite_OverloadKeepsItsGoodputAndEndsWithTheLoad(t *testing.T) {
	checkOverload(t, speed, shares{0.95, 0.95, 0.85}, writeToHealthyPeers)
}

// busyConn is a connection to a peer that refuses more than so many unanswered messages.
type busyConn struct {
	conn
	room atomic.Int64
}

func (c *busyConn) Send(batch []message) error {
	if c.room.Add(int64(-len(batch))) < 0 {
		return errStarting
	}
	return c.conn.Send(batch)
}

func (c *busyConn) Recv() ([]response, error) {
	responses, err := c.conn.Recv()
	c.room.Add(int64(len(responses)))
	return responses, err
}

func TestWrite_WritesThatPileUpInAnOutageDoNotOverflowThePeersQueues(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const rate, queue, outageBegins, outageEnds = 2000, 1024, time.Second, 2 * time.Second
		for _, peer := range three {
			w.setSpeed(peer, 10*rate)
		}
		l := &load{world: w, request: writeTo(w, 4*time.Second, rate, func(ctx context.Context, peer string) (conn, error) {
			if now := w.now(); outageBegins <= now && now < outageEnds {
				return nil, errOutage
			}
			c, err := w.dialHealthy(ctx, peer)
			if w.now() < outageBegins {
				time.AfterFunc(outageBegins-w.now(), func() { c.Close() })
			}
			busy := &busyConn{conn: c}
			busy.room.Store(queue)
			return busy, err
		})}
		l.checkAllSucceed(rate, outageEnds+2*time.Second)
	})
}

// hungConn is a connection whose handler hangs, while another goroutine of the peer sends heartbeats.
type hungConn struct{ ctx context.Context }

func (hungConn) Send([]message) error { return nil }
func (hungConn) Close() error         { return nil }

func (c hungConn) Recv() ([]response, error) {
	time.Sleep(timeout / 10)
	return nil, c.ctx.Err()
}

func TestWrite_HeartbeatsDoNotKeepAConnectionWhoseHandlerHangs(t *testing.T) {
	withoutFaults(t, func(w *world) {
		var dialed set[string]
		l := &load{world: w, request: writeTo(w, timeout, speed, func(ctx context.Context, peer string) (conn, error) {
			if dialed.add(peer) && peer != "a" {
				return hungConn{ctx}, nil
			}
			return w.dialHealthy(ctx, peer)
		})}
		assert.Zero(w, l.offer(speed/2, 5*time.Second).succeeded)
		l.offer(speed/2, 7*time.Second) // the pipeline's default timeout passes
		l.checkAllSucceed(speed/2, timeout)
	})
}
