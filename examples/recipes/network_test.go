package recipes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"
)

var errOutage = errors.New("outage")

// travel takes as long as one message between these peers. It may be late, and waits while one of them is paused.
func (w *world) travel(peers ...string) { w.travelSince(time.Now(), peers...) }

// travelSince is the rest of travel, for a message that is already on its way.
func (w *world) travelSince(sent time.Time, peers ...string) {
	delay := w.upTo(5 * time.Millisecond)
	if w.fault() {
		delay = w.upTo(timeout * 3 / 2)
	}
	time.Sleep(delay - time.Since(sent))
	for _, peer := range peers {
		for _, p := range w.pauses[peer] {
			if now := w.now(); p.from <= now && now < p.to {
				time.Sleep(p.to - now + w.upTo(time.Millisecond))
			}
		}
	}
}

// send delivers a message never, once or twice, and in any order with others.
func (w *world) send(deliver func(), peers ...string) {
	copies := 1
	if w.fault() {
		copies = 2 * w.intN(2)
	}
	for range copies {
		go func() {
			w.travel(peers...)
			deliver()
		}()
	}
}

// call is an RPC. handle may run twice, and after the call has failed.
func call[T any](ctx context.Context, w *world, peer string, handle func() (T, error)) (value T, err error) {
	if w.fault() {
		return value, errOutage
	}
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 4)
	w.send(func() {
		w.serve(peer)
		value, err := handle()
		w.send(func() { results <- result{value, err} }, peer)
	}, peer)
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		return value, ctx.Err()
	}
}

// maxFrame is the size limit of a link, which stands for gRPC's 4 MiB.
const maxFrame = 4096

var errFrameTooLarge = errors.New("received message larger than max")

// sized is a request that knows its size on the wire.
type sized interface{ size() int }

// link is a connection with the habits of a gRPC stream. It keeps the order of frames. Send returns once a frame is
// buffered, and the end of the connection loses the buffers. Only Recv tells why it has ended.
type link[Request sized, Response any] struct {
	ctx       context.Context
	end       context.CancelCauseFunc
	requests  chan *inTransit[Request]
	responses chan Response
}

type inTransit[Request any] struct {
	request Request
	sent    time.Time
}

// The buffers of a link hold this many frames. A deep one holds many seconds of work, as a socket's does.
const shallowBuffer, deepBuffer = 16, 4096

func newLink[Request sized, Response any](ctx context.Context) *link[Request, Response] {
	ctx, end := context.WithCancelCause(ctx)
	return &link[Request, Response]{ctx, end, make(chan *inTransit[Request], shallowBuffer), make(chan Response, shallowBuffer)}
}

// dial connects to a peer that handles each request. A dial may fail or hang. A connection may
// break or freeze for good, before a request or before its response.
func dial[Request sized, Response any](ctx context.Context, w *world, peer string, handle func(Request) Response) (*link[Request, Response], error) {
	if err := w.connectionFault(ctx); err != nil {
		return nil, err
	}
	l := newLink[Request, Response](ctx)
	l.requests = make(chan *inTransit[Request], w.buffered)
	go func() { l.end(l.serve(w, peer, handle)) }()
	return l, nil
}

func (l *link[Request, Response]) serve(w *world, peer string, handle func(Request) Response) error {
	for {
		var response Response
		select {
		case <-l.ctx.Done():
			return nil
		case next := <-l.requests:
			if err := cmp.Or(l.ctx.Err(), w.connectionFault(l.ctx)); err != nil {
				return err
			}
			if w.travelSince(next.sent, peer); next.request.size() > maxFrame {
				return errFrameTooLarge
			}
			response = handle(next.request)
		}
		if err := w.connectionFault(l.ctx); err != nil {
			return err
		}
		if err := give(l.ctx, l.responses, response); err != nil {
			return err
		}
	}
}

// connectionFault usually returns nil. Otherwise it fails at once, or hangs until ctx ends.
func (w *world) connectionFault(ctx context.Context) error {
	if !w.fault() {
		return nil
	}
	if w.intN(4) == 0 {
		<-ctx.Done()
	}
	return cmp.Or(ctx.Err(), errOutage)
}

func (l *link[Request, Response]) Send(r Request) error {
	if give(l.ctx, l.requests, &inTransit[Request]{r, time.Now()}) != nil {
		return io.EOF
	}
	return nil
}

func (l *link[Request, Response]) Recv() (Response, error) { return take(l.ctx, l.responses) }

func (l *link[Request, Response]) Close() error {
	l.end(nil)
	return nil
}

func give[T any](ctx context.Context, c chan<- T, v T) error {
	select {
	case c <- v:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func take[T any](ctx context.Context, c <-chan T) (v T, err error) {
	select {
	case v = <-c:
		return v, nil
	case <-ctx.Done():
		return v, context.Cause(ctx)
	}
}
