package recipes

import (
	"context"
	"errors"
	"time"
)

var errOutage = errors.New("outage")

// travel takes as long as one message between these peers. It may be late, and waits while one of them is paused.
func (w *world) travel(peers ...string) {
	delay := w.upTo(5 * time.Millisecond)
	if w.fault() {
		delay = w.upTo(timeout * 3 / 2)
	}
	time.Sleep(delay)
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

// link is a connection. It keeps the order of messages, and may break before a request or before its response.
type link[Request, Response any] struct {
	ctx       context.Context
	requests  chan Request
	responses chan Response
}

// dial connects to a peer, which sends the greetings and then handles each request.
func dial[Request, Response any](ctx context.Context, w *world, peer string, handle func(Request) Response,
	greetings ...Response) (*link[Request, Response], error) {
	if w.fault() {
		return nil, errOutage
	}
	ctx, cancel := context.WithCancelCause(ctx)
	l := &link[Request, Response]{ctx, make(chan Request, 2), make(chan Response, 2)}
	for _, r := range greetings {
		l.responses <- r
	}
	go func() {
		defer cancel(errOutage)
		for {
			request, err := take(ctx, l.requests)
			if err != nil || w.fault() {
				return
			}
			w.travel(peer)
			if response := handle(request); w.fault() || give(ctx, l.responses, response) != nil {
				return
			}
		}
	}()
	return l, nil
}

func (l *link[Request, Response]) Send(r Request) error    { return give(l.ctx, l.requests, r) }
func (l *link[Request, Response]) Recv() (Response, error) { return take(l.ctx, l.responses) }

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
