package bench

import (
	"context"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/wire"
	"github.com/waitlist-go/waitlist/fanout"
)

// fanoutNode writes with one RPC to each replica.
func fanoutNode(maxInFlight int) startNode {
	return func(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, s nodeShape) writeFunc {
		group := fanout.New[*rpcClient](fanout.Config{Options: waitlist.Options{Timeout: s.timeout}, MaxInFlight: maxInFlight})
		var replicas []*rpcClient
		for _, conn := range conns {
			client := &rpcClient{conn: conn, calls: waitlist.New[uint64](waitlist.Options{}), unsent: make(chan wire.Write)}
			context.AfterFunc(ctx, func() { conn.Close() })
			tasks.Go(client.send)
			tasks.Go(client.receive)
			replicas = append(replicas, client)
		}
		return func(ctx context.Context, w wire.Write) error {
			rpc := func(ctx context.Context, replica *rpcClient) (struct{}, error) {
				return struct{}{}, replica.call(ctx, w)
			}
			_, err := fanout.Call(ctx, group, replicas, rpc, fanout.Options[*rpcClient, struct{}]{})
			return err
		}
	}
}

// An rpcClient makes concurrent calls on one connection. The replica serves a call that has been
// sent, even if its caller has left. Once the connection has broken, every call fails at once.
type rpcClient struct {
	conn   *wire.Conn
	calls  *waitlist.WaitingList[uint64] // closed when the connection breaks
	unsent chan wire.Write
}

func (c *rpcClient) call(ctx context.Context, w wire.Write) error {
	_, err := c.calls.Wait(ctx, w.ID, waitlist.External(), func() error {
		select {
		case c.unsent <- w:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return err
}

func (c *rpcClient) send() {
	for {
		select {
		case w := <-c.unsent:
			c.conn.Buffer(w)
			_ = c.conn.Flush() // receive notices a broken connection
		case <-c.calls.Done():
			return
		}
	}
}

func (c *rpcClient) receive() {
	defer c.calls.Close()
	for {
		ids, err := c.conn.Responses()
		if err != nil {
			return
		}
		for _, id := range ids {
			c.calls.Complete(id, nil)
		}
	}
}
