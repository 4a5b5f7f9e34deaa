package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// LeaseKey is the one key over which the workers of a queue compete.
const LeaseKey = "holder"

// ErrTaken means that the lease has expired or another worker holds it.
var ErrTaken = errors.New("another worker holds the lease")

// A Lease is a key in a bucket with a TTL. Creating the key acquires the lease, and a compare-and-set renews it.
// It is not safe for concurrent use.
//
// A paused process may act after its lease has expired, so correctness rests on Queue.Apply.
//
// The NATS server grants the lease and stores it, so it outlives the worker. A server of your own must not grant a lease
// again after it shuts down or restarts, until the last one has expired.
type Lease struct {
	bucket   jetstream.KeyValue
	TTL      time.Duration
	ID       string    // the key's value, unique to this holder
	Term     uint64    // the revision that acquired it
	revision uint64    // of the last write; 0 before the first
	sent     time.Time // when the last write was sent
}

// AcquireLease waits for the lease. It fails only if ctx ends first, and reports other errors to warn.
func AcquireLease(ctx context.Context, bucket jetstream.KeyValue, name string, ttl time.Duration, warn func(error)) (*Lease, error) {
	l := &Lease{bucket: bucket, TTL: ttl, ID: name + " " + rand.Text()}
	// Watch before the first attempt, so that no release is missed. Polling is the fallback.
	var freed <-chan jetstream.KeyValueEntry
	watch, err := bucket.Watch(ctx, LeaseKey, jetstream.UpdatesOnly())
	switch {
	case err == nil:
		defer func() { _ = watch.Stop() }()
		freed = watch.Updates()
	case ctx.Err() == nil:
		warn(err)
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, ttl)
		err := l.Write(attempt)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			// The write may have succeeded without a response.
			l.Delete()
			return nil, ctx.Err()
		}
		if !errors.Is(err, ErrTaken) {
			warn(err)
		}
		l.await(ctx, freed)
	}
	l.Term = l.revision
	return l, nil
}

// await waits until the key is deleted, for at most a second.
func (l *Lease) await(ctx context.Context, freed <-chan jetstream.KeyValueEntry) {
	timer := time.NewTimer(time.Second)
	defer timer.Stop()
	for {
		select {
		case entry, open := <-freed:
			if !open {
				freed = nil
			} else if entry != nil && entry.Operation() != jetstream.KeyValuePut {
				return // deleted, or expired
			}
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Write acquires or renews the lease. The TTL is counted from before the request, so it expires here first.
func (l *Lease) Write(ctx context.Context) error {
	sent := time.Now()
	var revision uint64
	var err error
	if l.revision == 0 {
		revision, err = l.bucket.Create(ctx, LeaseKey, []byte(l.ID))
	} else {
		revision, err = l.bucket.Update(ctx, LeaseKey, []byte(l.ID), l.revision)
	}
	if errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
		// The conflict may be with an earlier write of ours whose response was lost.
		var entry jetstream.KeyValueEntry
		entry, err = l.bucket.Get(ctx, LeaseKey)
		switch {
		case errors.Is(err, jetstream.ErrKeyNotFound), err == nil && string(entry.Value()) != l.ID:
			return ErrTaken
		case err == nil:
			sent = time.Now()
			revision, err = l.bucket.Update(ctx, LeaseKey, []byte(l.ID), entry.Revision())
		}
	}
	if err != nil {
		return err
	}
	l.revision, l.sent = revision, sent
	return nil
}

// Remaining returns the time until the lease expires.
func (l *Lease) Remaining() time.Duration { return l.TTL - time.Since(l.sent) }

// Delete removes the key if it is still ours. If that fails, the key expires.
func (l *Lease) Delete() {
	ctx, cancel := context.WithTimeout(context.Background(), min(l.TTL, 2*time.Second))
	defer cancel()
	entry, err := l.bucket.Get(ctx, LeaseKey)
	if err == nil && string(entry.Value()) == l.ID {
		_ = l.bucket.Delete(ctx, LeaseKey, jetstream.LastRevision(entry.Revision()))
	}
}
