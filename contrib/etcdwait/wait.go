package etcdwait

import (
	"errors"
	"fmt"
	"log"

	"github.com/waitlist-go/waitlist"
)

// Wait is etcd's interface of the same name: goroutines wait for an id until it is triggered.
// It is safe for concurrent use.
type Wait interface {
	// Register returns the channel on which the value of Trigger for the same id arrives.
	// The channel is closed after the value. Register panics if the id is registered.
	Register(id uint64) <-chan any
	// Trigger sends x on the id's channel and never blocks. It does nothing if the
	// id is not registered.
	Trigger(id uint64, x any)
	// IsRegistered reports whether the id is registered and not yet triggered.
	IsRegistered(id uint64) bool
}

// List is a [Wait] on a [waitlist.WaitingList]. Make one with [New] or [NewWith].
type List struct {
	list *waitlist.WaitingList[uint64]
}

var _ Wait = (*List)(nil)

// New makes a Wait, as etcd's New does.
func New() Wait { return NewWith(waitlist.Options{}) }

// NewWith makes a [List] with a name, hooks or a shard count. It ignores
// Timeout, ManualSweep, Capacity and Executor of opts: registered ids never expire and are
// never rejected, and Trigger has sent its value when it returns. Without an OnEnd and a
// Clock the system's time is read at most every 10 ms, so ages are exact to 10 ms.
func NewWith(opts waitlist.Options) *List {
	return &List{waitlist.New[uint64](own(opts))}
}

// own returns the options with those that are not the caller's to choose.
func own(opts waitlist.Options) waitlist.Options {
	opts.Timeout, opts.ManualSweep = waitlist.Forever, false
	opts.Capacity, opts.Executor = 0, nil
	if opts.Clock == nil && opts.OnEnd == nil {
		opts.Clock = newCoarse()
	}
	return opts
}

// external is the quorum of every entry: no peer decides it, Trigger does.
var external = waitlist.External()

// Register implements [Wait].
func (l *List) Register(id uint64) <-chan any {
	ch := make(chan any, 1) // has room for the only value there will be
	err := l.list.Add(id, external, func(out waitlist.Outcome[uint64]) {
		ch <- out.Value
		close(ch)
	})
	switch {
	case err == nil:
	case errors.Is(err, waitlist.ErrDuplicateKey):
		log.Panicf("dup id %x", id) // etcd's own
	default:
		panic(fmt.Sprintf("etcdwait: %v", err))
	}
	return ch
}

// Trigger implements [Wait]. A nil x, with which a server abandons a wait, counts as Failed.
func (l *List) Trigger(id uint64, x any) {
	if x == nil {
		l.list.Fail(id, nil)
		return
	}
	l.list.Complete(id, x)
}

// IsRegistered implements [Wait].
func (l *List) IsRegistered(id uint64) bool { return l.list.Has(id) }

// Name returns the name from the options.
func (l *List) Name() string { return l.list.Name() }

// Len returns how many ids are registered.
func (l *List) Len() int { return l.list.Len() }

// Stats returns the list's counters. Registered ids are Parked, triggered ones are Completed
// (Failed if the value was nil), and duplicate registrations are Refused.
func (l *List) Stats() waitlist.Stats { return l.list.Stats() }

// Oldest returns the n ids that have been registered longest, oldest first.
func (l *List) Oldest(n int) []waitlist.Parked[uint64] { return l.list.Oldest(n) }

// NewWithResponse returns a Wait whose Register always returns ch, as etcd's does for tests.
func NewWithResponse(ch <-chan any) Wait { return response{ch} }

type response struct{ ch <-chan any }

func (r response) Register(uint64) <-chan any { return r.ch }
func (r response) Trigger(uint64, any)        {}
func (r response) IsRegistered(uint64) bool {
	panic("etcdwait: IsRegistered of NewWithResponse")
}
