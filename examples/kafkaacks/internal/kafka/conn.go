package kafka

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
)

const (
	// maxInFlight limits the requests of one connection. At the limit the reader stops, and notices a disconnect only
	// when a request ends.
	maxInFlight = 64

	idleTimeout  = 10 * time.Minute
	writeTimeout = 30 * time.Second
)

var errAcksNone = errors.New("a produce without acks has failed")

// A conn serves a client or a follower. One goroutine reads and starts requests, and another writes the responses
// in request order. A waiting request holds no goroutine.
type conn struct {
	broker  *Broker
	net     net.Conn
	ctx     context.Context // ends with the connection, and so with the broker
	replies chan *reply
	session waitlist.Session // of its parked requests
}

// reply is a pending response.
type reply struct {
	header protocol.Header
	ready  chan struct{}
	// body builds the response on the writer's goroutine. It is nil for acks=0.
	body func() kmsg.Response
}

func (r *reply) done() { close(r.ready) }

// serve handles a connection until it closes, and then ends its parked requests.
func (b *Broker) serve(nc net.Conn) {
	ctx, end := context.WithCancelCause(b.ctx)
	context.AfterFunc(ctx, func() { nc.Close() })
	c := &conn{broker: b, net: nc, ctx: ctx, replies: make(chan *reply, maxInFlight)}
	var writer sync.WaitGroup
	writer.Go(func() { end(c.write()) })
	err := c.read()
	if errors.Is(err, protocol.ErrTooLarge) {
		// The protocol has no response for an undecoded request, so only the log can say why.
		b.cluster.logf("broker %d closes the connection from %s: %v", b.ID, nc.RemoteAddr(), err)
	}
	end(err)
	c.session.End(context.Cause(ctx))
	writer.Wait()
}

func (c *conn) read() error {
	r := bufio.NewReaderSize(c.net, 32<<10)
	for {
		c.net.SetReadDeadline(time.Now().Add(idleTimeout))
		frame, err := protocol.ReadFrame(r, c.broker.cluster.maxStructure.Load)
		if err != nil {
			return err
		}
		h, req, err := protocol.ParseRequest(frame, c.broker.cluster.maxStructure.Load())
		if err != nil {
			return err // the response format is unknown
		}
		reply := &reply{header: h, ready: make(chan struct{})}
		// Queue the reply before the request can complete.
		select {
		case c.replies <- reply:
		case <-c.ctx.Done():
			return nil
		}
		if err := c.handle(req, reply); err != nil {
			return err
		}
	}
}

func (c *conn) write() error {
	for {
		var r *reply
		select {
		case r = <-c.replies:
		case <-c.ctx.Done():
			return nil
		}
		select {
		case <-r.ready:
		case <-c.ctx.Done():
		}
		if c.ctx.Err() != nil {
			return nil // the request may have ended only because the connection did
		}
		if r.body == nil {
			continue
		}
		c.net.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := c.net.Write(protocol.AppendResponse(nil, r.header, r.body())); err != nil {
			return err
		}
	}
}

// handle begins a request. An error ends the connection.
func (c *conn) handle(req kmsg.Request, r *reply) error {
	var resp kmsg.Response
	switch b := c.broker; req := req.(type) {
	case *kmsg.ProduceRequest:
		return c.produce(req, r)
	case *kmsg.FetchRequest:
		c.fetch(req, r)
		return nil
	case nil:
		resp = protocol.Versions(nil)
	case *kmsg.ApiVersionsRequest:
		resp = protocol.Versions(req)
	case *kmsg.MetadataRequest:
		resp = b.serveMetadata(req)
	case *kmsg.ListOffsetsRequest:
		resp = b.serveListOffsets(req)
	case *kmsg.InitProducerIDRequest:
		resp = b.serveInitProducerID(req)
	}
	r.body = func() kmsg.Response { return resp }
	r.done()
	return nil
}
