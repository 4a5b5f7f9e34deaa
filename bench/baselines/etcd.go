package baselines

import (
	"context"

	"go.etcd.io/etcd/pkg/v3/wait"
)

// Etcd uses etcd's wait as etcd's server does. It has no timeouts and counts no acks,
// which in etcd is Raft's job.
type Etcd struct{ list wait.Wait }

// NewEtcd returns an empty table.
func NewEtcd() *Etcd { return &Etcd{wait.New()} }

// Add parks a request. The channel receives true when it succeeds.
func (e *Etcd) Add(key uint64) <-chan any { return e.list.Register(key) }

// Ack takes peer 2's ack as the one that makes the quorum, and ignores the others.
func (e *Etcd) Ack(key, peer uint64) {
	if peer == 2 {
		e.list.Trigger(key, true)
	}
}

// Wait parks a request, calls send, and blocks until the request succeeds or ctx ends.
func (e *Etcd) Wait(ctx context.Context, key uint64, send func() error) error {
	result := e.Add(key)
	err := send()
	if err == nil {
		select {
		case <-result:
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	e.list.Trigger(key, nil)
	return err
}
