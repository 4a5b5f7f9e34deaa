// Package transport connects Raft nodes, and injects delays and partitions.
package transport

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A Transport carries Raft messages over TCP. Raft tolerates loss and reordering, so sending never blocks.
type Transport struct {
	Partitioned atomic.Bool // drops all messages, in both directions

	id          uint64
	peers       map[uint64]string
	listener    net.Listener
	queues      map[uint64]chan []byte
	delay       time.Duration
	deliver     func(*raftpb.Message)
	unreachable func(peer uint64)

	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
}

const (
	queueSize  = 1024
	maxMessage = 64 << 20
	ioTimeout  = time.Second
)

// New returns a transport that delays each message by up to delay. It calls deliver for each
// message that arrives, and unreachable if a message to a peer may have been lost.
func New(id uint64, peers map[uint64]string, delay time.Duration,
	deliver func(*raftpb.Message), unreachable func(peer uint64)) *Transport {
	t := &Transport{id: id, peers: peers, queues: make(map[uint64]chan []byte), delay: delay, deliver: deliver, unreachable: unreachable}
	for peer := range peers {
		if peer != id {
			t.queues[peer] = make(chan []byte, queueSize)
		}
	}
	return t
}

// Start connects to the peers, and accepts their connections on l.
func (t *Transport) Start(l net.Listener) {
	t.listener = l
	t.ctx, t.stop = context.WithCancel(context.Background())
	for peer, queue := range t.queues {
		t.wg.Go(func() {
			_ = retry.Do(t.ctx, func() error {
				err := t.stream(t.peers[peer], queue)
				for range len(queue) { // Raft resends what is still needed
					<-queue
				}
				t.unreachable(peer)
				return err
			})
		})
	}
	t.wg.Go(t.accept)
}

// Close ends all connections and returns when all goroutines are gone.
func (t *Transport) Close() {
	t.stop()
	t.listener.Close()
	t.wg.Wait()
}

// Send queues a message, or drops it. It marshals at once, since m shares memory with Raft's log.
func (t *Transport) Send(m *raftpb.Message) {
	peer := m.GetTo()
	if t.queues[peer] == nil || t.Partitioned.Load() {
		return
	}
	var frame bytes.Buffer
	if _, err := protodelim.MarshalTo(&frame, m); err != nil {
		panic(err) // a bug in raft
	}
	enqueue := func() {
		select {
		case t.queues[peer] <- frame.Bytes():
		default:
			t.unreachable(peer)
		}
	}
	if t.delay == 0 {
		enqueue()
	} else {
		time.AfterFunc(rand.N(t.delay), enqueue)
	}
}

func (t *Transport) accept() {
	for t.ctx.Err() == nil {
		conn, err := t.listener.Accept()
		if err != nil {
			retry.Sleep(t.ctx, retry.Interval) // out of descriptors, most likely, or closed
			continue
		}
		t.wg.Go(func() {
			defer context.AfterFunc(t.ctx, func() { conn.Close() })()
			defer conn.Close()
			t.receive(conn)
		})
	}
}

// receive delivers messages until the connection ends or carries an invalid one.
func (t *Transport) receive(conn net.Conn) {
	r := bufio.NewReaderSize(conn, 64<<10)
	for {
		m := new(raftpb.Message)
		err := protodelim.UnmarshalOptions{MaxSize: maxMessage}.UnmarshalFrom(r, m)
		if err != nil || t.queues[m.GetFrom()] == nil || m.GetTo() != t.id {
			return
		}
		if !t.Partitioned.Load() {
			t.deliver(m)
		}
	}
}

// stream connects to a peer and writes queued frames until the connection fails. It never returns nil.
func (t *Transport) stream(addr string, queue <-chan []byte) error {
	conn, err := (&net.Dialer{Timeout: ioTimeout}).DialContext(t.ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	// The peer never writes, so reading detects its exit before frames are lost on a dead connection.
	ctx, cancel := context.WithCancel(t.ctx)
	t.wg.Go(func() { io.Copy(io.Discard, conn); cancel() })
	w := bufio.NewWriterSize(conn, 64<<10)
	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case frame := <-queue:
			conn.SetWriteDeadline(time.Now().Add(ioTimeout))
			if !t.Partitioned.Load() {
				_, err = w.Write(frame)
			}
			if len(queue) == 0 {
				err = w.Flush()
			}
		}
	}
	return err
}
