package logs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist/raftwait"
)

// replica is the waiting of one Raft log, in the terms of raftwait.
type replica interface {
	Propose(ctx context.Context, submit func(context.Context, uint64) error) (uint64, error)
	Read(ctx context.Context, ask func(id uint64)) error
	Wait(ctx context.Context, index uint64) error
	Observe(raftwait.State)
	ReadIndex(id, index uint64)
	Complete(id, result uint64)
	Applied(term, index uint64)
	Close() error
}

const requestTimeout = time.Minute

// etcdHost waits as etcd's server does: with its package wait, a context with a timeout, and a
// goroutine that shares one read index among the reads of a log. Its logs share one table of ids.
type etcdHost struct {
	byID    wait.Wait
	lastID  atomic.Uint64
	stopped context.Context
}

type etcdReplica struct {
	host    *etcdHost
	applied wait.WaitTime
	leader  atomic.Uint64

	startReading sync.Once // so that a log without reads pays nothing for them
	reads        *etcdReads
}

// etcdReads is the state of a log's goroutine for reads.
type etcdReads struct {
	wanted    chan struct{}
	responses chan readState

	mu   sync.RWMutex
	next *readBatch
}

type readState struct{ id, index uint64 }

// readBatch is the reads that share a question.
type readBatch struct {
	done chan struct{}
	err  error
}

func (h *etcdHost) open() replica { return &etcdReplica{host: h, applied: wait.NewTimeList()} }

func (r *etcdReplica) Propose(ctx context.Context, submit func(context.Context, uint64) error) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	id := r.host.lastID.Add(1)
	response := r.host.byID.Register(id)
	if err := submit(ctx, id); err != nil {
		r.host.byID.Trigger(id, nil)
		return 0, err
	}
	select {
	case value := <-response:
		return value.(uint64), nil
	case <-ctx.Done():
		r.host.byID.Trigger(id, nil)
		return 0, ctx.Err()
	}
}

// Read has no timeout of its own, since that of its question ends it. All reads use the first ask.
func (r *etcdReplica) Read(ctx context.Context, ask func(uint64)) error {
	r.startReading.Do(func() {
		r.reads = &etcdReads{
			wanted: make(chan struct{}, 1), responses: make(chan readState, 1),
			next: &readBatch{done: make(chan struct{})},
		}
		go r.serveReads(ask)
	})
	r.reads.mu.RLock()
	batch := r.reads.next
	r.reads.mu.RUnlock()
	select {
	case r.reads.wanted <- struct{}{}:
	default:
	}
	select {
	case <-batch.done:
		return batch.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *etcdReplica) serveReads(ask func(uint64)) {
	for {
		select {
		case <-r.reads.wanted:
		case <-r.host.stopped.Done():
			return
		}
		next := &readBatch{done: make(chan struct{})}
		r.reads.mu.Lock()
		batch := r.reads.next
		r.reads.next = next
		r.reads.mu.Unlock()

		var index uint64
		if index, batch.err = r.readIndex(ask); batch.err == nil {
			batch.err = r.awaitApplied(r.host.stopped, index)
		}
		close(batch.done)
	}
}

// readIndex asks one question, and repeats it until it has a response or times out.
func (r *etcdReplica) readIndex(ask func(uint64)) (uint64, error) {
	const repeatAfter = 500 * time.Millisecond
	id := r.host.lastID.Add(1)
	ask(id)
	timeout, repeat := time.NewTimer(requestTimeout), time.NewTimer(repeatAfter)
	defer timeout.Stop()
	defer repeat.Stop()
	for {
		select {
		case response := <-r.reads.responses:
			if response.id == id {
				return response.index, nil
			}
		case <-repeat.C:
			ask(id)
			repeat.Reset(repeatAfter)
		case <-timeout.C:
			return 0, context.DeadlineExceeded
		}
	}
}

func (r *etcdReplica) ReadIndex(id, index uint64) {
	select {
	case r.reads.responses <- readState{id, index}:
	default: // a repeated response has the place, so the question will be repeated
	}
}

func (r *etcdReplica) Wait(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.awaitApplied(ctx, index)
}

func (r *etcdReplica) awaitApplied(ctx context.Context, index uint64) error {
	select {
	case <-r.applied.Wait(index):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *etcdReplica) Observe(s raftwait.State)   { r.leader.Store(s.Leader) }
func (r *etcdReplica) Complete(id, result uint64) { r.host.byID.Trigger(id, result) }
func (r *etcdReplica) Applied(_, index uint64)    { r.applied.Trigger(index) }
func (r *etcdReplica) Close() error               { return nil }
