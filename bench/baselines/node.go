package baselines

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/bench/wire"
)

// Node is a hand-written coordinator for three replicas: a map, a timer and a channel for each request, and a channel for
// each peer. It drops the writes that a peer's channel has no room for, and never reconnects.
type Node struct {
	timeout time.Duration
	queues  []chan wire.Write

	mu      sync.Mutex
	pending map[uint64]*nodeRequest
}

type nodeRequest struct {
	acked uint32
	done  chan struct{}
}

// StartNode serves the connections until ctx ends, on goroutines of tasks. With yield, each writer yields the processor
// after a flush.
func StartNode(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, timeout time.Duration, backlog int, yield bool) *Node {
	n := &Node{timeout: timeout, pending: map[uint64]*nodeRequest{}}
	for peer, conn := range conns {
		queue := make(chan wire.Write, backlog)
		n.queues = append(n.queues, queue)
		context.AfterFunc(ctx, func() { conn.Close() })
		tasks.Go(func() { n.send(ctx, conn, queue, yield) })
		tasks.Go(func() { n.receive(conn, peer) })
	}
	return n
}

// Write blocks until a majority has acked.
func (n *Node) Write(ctx context.Context, w wire.Write) error {
	r := &nodeRequest{done: make(chan struct{})}
	n.mu.Lock()
	n.pending[w.ID] = r
	n.mu.Unlock()
	for _, queue := range n.queues {
		select {
		case queue <- w:
		default:
		}
	}
	timer := time.NewTimer(n.timeout)
	defer timer.Stop()
	err := ErrTimeout
	select {
	case <-r.done:
		return nil
	case <-timer.C:
	case <-ctx.Done():
		err = ctx.Err()
	}
	n.mu.Lock()
	delete(n.pending, w.ID)
	n.mu.Unlock()
	return err
}

// send flushes whenever the queue is empty.
func (n *Node) send(ctx context.Context, conn *wire.Conn, queue <-chan wire.Write, yield bool) {
	for {
		select {
		case w := <-queue:
			conn.Buffer(w)
		case <-ctx.Done():
			return
		}
		for len(queue) > 0 {
			conn.Buffer(<-queue)
		}
		if conn.Flush() != nil {
			return
		}
		if yield {
			runtime.Gosched()
		}
	}
}

func (n *Node) receive(conn *wire.Conn, peer int) {
	for {
		ids, err := conn.Responses()
		if err != nil {
			return
		}
		n.ack(ids, peer)
	}
}

func (n *Node) ack(ids []uint64, peer int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range ids {
		if r := n.pending[id]; r != nil {
			if r.acked |= 1 << peer; isMajority(r.acked) {
				delete(n.pending, id)
				close(r.done)
			}
		}
	}
}
