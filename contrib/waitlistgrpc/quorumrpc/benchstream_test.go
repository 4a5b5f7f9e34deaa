package quorumrpc_test

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
)

// streamCaller is the strongest baseline: one bidirectional stream and one channel for each remote
// replica. The calls that wait in a channel share a message, and so do their acks. It returns no
// responses to its caller, and has no reconnects, resends, errors or limits.
type streamCaller struct {
	bed    *testbed
	queues map[string]chan *wire.Request // by remote replica

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]*streamCall
}

type streamCall struct {
	missingAcks int
	done        chan struct{}
}

const (
	streamQueueLength = 1024
	streamBatchBytes  = 64 << 10 // a message takes no further call once its payloads have this size
)

func startStream(bed *testbed) writeFunc {
	c := &streamCaller{bed: bed, queues: map[string]chan *wire.Request{}, pending: map[uint64]*streamCall{}}
	desc := grpc.StreamDesc{StreamName: "Write", ClientStreams: true, ServerStreams: true}
	desc.Handler = func(_ any, stream grpc.ServerStream) error { return serveStream(bed, stream) }
	for _, name := range bed.names[1:] {
		conn := bed.serve(name, &grpc.ServiceDesc{ServiceName: "Store", Streams: []grpc.StreamDesc{desc}})
		stream, err := conn.NewStream(context.Background(), &desc, "/Store/Write")
		require.NoError(bed, err)
		queue, acks := make(chan *wire.Request, streamQueueLength), make(chan uint64, 1)
		c.queues[name] = queue
		go sendAll(stream, queue)
		go func() { acks <- c.receiveAll(stream) }()
		bed.Cleanup(func() {
			close(queue)
			if name != bed.frozen {
				assert.Equal(bed, c.lastID, <-acks, "replica %s must handle every call", name)
			}
		})
	}
	return c.write
}

// serveStream runs each handler inline, so a handler that blocks would hold up the whole stream.
func serveStream(bed *testbed, stream grpc.ServerStream) error {
	for {
		var batch wire.Requests
		if err := stream.RecvMsg(&batch); err != nil {
			return err
		}
		responses := make([]*wire.Response, len(batch.Requests))
		for i, request := range batch.Requests {
			if _, err := bed.handle(stream.Context(), wrapperspb.Bytes(request.Payload)); err != nil {
				return err
			}
			responses[i] = &wire.Response{Id: request.Id}
		}
		if err := stream.SendMsg(&wire.Responses{Responses: responses}); err != nil {
			return err
		}
	}
}

func sendAll(stream grpc.ClientStream, queue <-chan *wire.Request) {
	for first := range queue {
		runtime.Gosched() // lets the writers that are ready to run queue their calls
		requests, size := []*wire.Request{first}, len(first.Payload)
		for size < streamBatchBytes && len(queue) > 0 {
			next := <-queue
			requests = append(requests, next)
			size += len(next.Payload)
		}
		if stream.SendMsg(&wire.Requests{Requests: requests}) != nil {
			return
		}
	}
	_ = stream.CloseSend() // always returns nil
}

// receiveAll returns the number of acks once the stream has ended.
func (c *streamCaller) receiveAll(stream grpc.ClientStream) (acks uint64) {
	var batch wire.Responses
	for stream.RecvMsg(&batch) == nil {
		for _, response := range batch.Responses {
			c.ack(response.Id)
			acks++
		}
	}
	return acks
}

func (c *streamCaller) ack(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.pending[id]; call != nil {
		if call.missingAcks--; call.missingAcks == 0 {
			delete(c.pending, id)
			close(call.done)
		}
	}
}

func (c *streamCaller) write(v value) error {
	call := &streamCall{missingAcks: len(c.bed.names)/2 + 1, done: make(chan struct{})}
	c.mu.Lock()
	c.lastID++
	request := &wire.Request{Id: c.lastID, Payload: v.GetValue()}
	c.pending[request.Id] = call
	c.mu.Unlock()
	timer := time.NewTimer(benchTimeout)
	defer timer.Stop()

	for name, queue := range c.queues {
		// Only a frozen replica may miss a call. A real caller would have to detect that replica.
		if name != c.bed.frozen {
			queue <- request
			continue
		}
		select {
		case queue <- request:
		default:
		}
	}
	if _, err := c.bed.handle(context.Background(), v); err == nil { // the local replica
		c.ack(request.Id)
	}

	select {
	case <-call.done:
		return nil
	case <-timer.C:
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pending, request.Id)
		return context.DeadlineExceeded
	}
}
