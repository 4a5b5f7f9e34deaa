package logs

import (
	"context"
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

// etcdHost waits as etcd's server does: with its package wait, and a context with a timeout. Its
// logs share one table of ids.
type etcdHost struct {
	byID   wait.Wait
	lastID atomic.Uint64
}

type etcdReplica struct {
	host    *etcdHost
	applied wait.WaitTime
	leader  atomic.Uint64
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
	return r.await(ctx, id, response)
}

func (r *etcdReplica) Read(ctx context.Context, ask func(uint64)) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	id := r.host.lastID.Add(1)
	response := r.host.byID.Register(id)
	ask(id)
	index, err := r.await(ctx, id, response)
	if err != nil {
		return err
	}
	return r.awaitApplied(ctx, index)
}

func (r *etcdReplica) Wait(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.awaitApplied(ctx, index)
}

func (r *etcdReplica) await(ctx context.Context, id uint64, response <-chan any) (uint64, error) {
	select {
	case value := <-response:
		return value.(uint64), nil
	case <-ctx.Done():
		r.host.byID.Trigger(id, nil)
		return 0, ctx.Err()
	}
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
func (r *etcdReplica) ReadIndex(id, index uint64) { r.host.byID.Trigger(id, index) }
func (r *etcdReplica) Complete(id, result uint64) { r.host.byID.Trigger(id, result) }
func (r *etcdReplica) Applied(_, index uint64)    { r.applied.Trigger(index) }
func (r *etcdReplica) Close() error               { return nil }
