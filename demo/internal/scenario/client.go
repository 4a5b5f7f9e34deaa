package scenario

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Client writes to the leader over one connection. It does not wait for one
// reply before it sends the next write, but it never has more writes in flight
// than its window. That also bounds the leader's list.
type Client struct {
	conn    net.Conn
	token   uint64
	window  chan struct{}     // one element per write in flight
	onReply func(replied int) // called on the reading goroutine; must not block
	broken  context.Context   // ends when no further reply can come, and closes conn
	abort   context.CancelCauseFunc

	keep int // how many of the last writes it remembers at least; 0: all

	mu         sync.Mutex
	base       int      // the writes up to this id are forgotten; all have a reply
	parked     int      // of those that are forgotten
	repeated   int      // replies to those that are forgotten
	sent       []record // the write with id i is sent[i-1-base]
	replied    int
	unexpected int // replies to writes that were never sent
	ends       [waitlist.EndClosed + 1]int
	rejected   [wire.NumRejections]int // by reason; their sum is ends[0]
	lastMove   time.Time               // the last write or reply
}

// A record is what the client knows of one write.
type record struct {
	write   wire.Op
	replies int
	end     waitlist.End
	stored  uint64 // the id under which the stores have it
}

func Dial(ctx context.Context, addr string, token uint64, window int, onReply func(int)) (*Client, error) {
	dialer := net.Dialer{Timeout: wire.Patience}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, token: token, window: make(chan struct{}, window), onReply: onReply, lastMove: time.Now()}
	c.broken, c.abort = context.WithCancelCause(context.Background())
	context.AfterFunc(c.broken, func() { conn.Close() })
	return c, nil
}

// Run sends what the channel has until it is closed or ctx ends, and returns
// when every write that was sent has a reply. Only a connection that
// breaks keeps it from that.
func (c *Client) Run(ctx context.Context, writes <-chan wire.Op) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	defer c.conn.Close() // ends the reader
	in := wire.NewFrameReader(c.conn)
	if _, err := wire.Handshake(c.conn, in, wire.Hello{Token: c.token, Client: true}); err != nil {
		return err
	}
	reader.Go(func() { c.abort(c.read(in)) })
	c.write(ctx, writes)
	// All of the window can be taken once nothing is in flight.
	for range cap(c.window) {
		if !send(c.broken, c.window, struct{}{}) {
			return context.Cause(c.broken)
		}
	}
	return nil
}

// send puts v on c. It returns false if ctx ends first.
func send[T any](ctx context.Context, c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	case <-ctx.Done():
		return false
	}
}

// write sends the writes, as many to a frame as are there and the window has
// room for.
func (c *Client) write(ctx context.Context, writes <-chan wire.Op) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(c.broken, stop)()
	out := wire.StallGuard{Conn: c.conn}
	var buf []byte
	for {
		batch := c.collect(ctx, writes)
		if len(batch) == 0 {
			return
		}
		c.mu.Lock()
		c.forgetLocked()
		for i := range batch {
			batch[i].ID = uint64(c.base+len(c.sent)) + 1
			c.sent = append(c.sent, record{write: batch[i]})
		}
		c.lastMove = time.Now()
		c.mu.Unlock()
		buf = wire.AppendOps(buf[:0], wire.KindWrite, batch)
		if _, err := out.Write(buf); err != nil {
			c.abort(err)
			return
		}
	}
}

// forgetLocked drops old records, more than a few at a time, if they have a reply.
func (c *Client) forgetLocked() {
	if c.keep == 0 || len(c.sent) < 2*c.keep {
		return
	}
	old := 0
	for ; old < len(c.sent)-c.keep && c.sent[old].replies > 0; old++ {
		if c.sent[old].stored > 0 {
			c.parked++
		}
		c.repeated += c.sent[old].replies - 1
	}
	c.base += old
	c.sent = slices.Clone(c.sent[old:])
}

// collect waits for one write and for room in the window, and then takes what
// else is there. It returns nothing when there is nothing more to send.
func (c *Client) collect(ctx context.Context, writes <-chan wire.Op) (batch []wire.Op) {
	for bytes := 0; ctx.Err() == nil && len(batch) < wire.MaxBatch && bytes < wire.MaxBatchBytes; {
		// No other goroutine takes writes or fills the window, so their lengths tell whether this one would block.
		if len(batch) > 0 && (len(writes) == 0 || len(c.window) == cap(c.window)) {
			break
		}
		select {
		case o, ok := <-writes:
			if !ok || !send(ctx, c.window, struct{}{}) {
				return batch
			}
			batch = append(batch, o)
			bytes += o.Size()
		case <-ctx.Done():
		}
	}
	return batch
}

// read takes replies until the connection ends.
func (c *Client) read(in *wire.FrameReader) error {
	for {
		k, body, err := in.Next()
		if err != nil {
			return err
		}
		if k != wire.KindReply {
			return fmt.Errorf("%w: kind %d from the leader", wire.ErrMalformed, k)
		}
		replies, err := wire.DecodeReplies(body)
		if err != nil {
			return err
		}
		for _, a := range replies {
			if n, ok := c.take(a); ok {
				c.onReply(n)
				<-c.window
			}
		}
	}
}

// take notes a reply, and reports whether it is the first to its write.
func (c *Client) take(a wire.Reply) (replied int, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.ID < 1 || a.ID > uint64(c.base+len(c.sent)) || int(a.End) >= len(c.ends) || int(a.Reason) >= len(c.rejected) {
		c.unexpected++
		return c.replied, false
	}
	if a.ID <= uint64(c.base) {
		c.repeated++
		return c.replied, false
	}
	r := &c.sent[a.ID-1-uint64(c.base)]
	if r.replies++; r.replies > 1 {
		return c.replied, false
	}
	r.end, r.stored = a.End, a.Stored
	c.replied++
	c.ends[a.End]++
	if a.End == 0 {
		c.rejected[a.Reason]++
	}
	c.lastMove = time.Now()
	return c.replied, true
}

func (c *Client) Progress() Progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := Progress{Sent: c.base + len(c.sent), Replied: c.replied, Ends: c.ends, Rejected: c.rejected}
	if p.Replied < p.Sent {
		p.Stalled = time.Since(c.lastMove)
	}
	return p
}
