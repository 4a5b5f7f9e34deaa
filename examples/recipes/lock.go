package recipes

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/waitlist-go/waitlist/fanout"
)

// locker takes a lock on a majority of nodes. The lock has one owner at a time, until that owner releases it or its
// lease expires. An attempt that fails unlocks the nodes that it won before it returns, so that a retry can win at once.
//
// A node must grant the lock to one token at a time, keep it for ttl even across a restart, and unlock only for that
// token. If an unlock is lost, or overtakes a lock call that has timed out, that node stays locked for the rest of ttl.
// Clocks must run at the same rate, so let the nodes add a margin. An owner can be paused beyond its lease: whatever
// the lock protects must reject its late writes.
//
// For overload, set the group's MaxInFlight. That bounds the unlocks too, since a node that is skipped gets none.
// Compute MaxInFlight by the formula in docs/overload.md with a T of at most a second, since an
// unlock times out after a second. With a longer queue at the nodes, unlocks are lost, and one
// stall can fail most attempts indefinitely. Also keep MaxInFlight at or below half of what a node
// serves for this process in a second, since each lock call brings an unlock.
type locker struct {
	group  *fanout.Group[string]
	nodes  []string
	ttl    time.Duration
	lock   func(ctx context.Context, node, token string) error
	unlock func(ctx context.Context, node, token string)
}

// acquire makes one attempt, of at most half of ttl, so that an owner has the other half. If the vote is split while a
// node hangs, the attempt takes that long, or until ctx ends. Retry after a random delay.
//
// release waits up to a second for the nodes that had granted the lock when acquire returned, and unlocks the others in
// the background.
func (l *locker) acquire(ctx context.Context) (expires time.Time, release func(), err error) {
	token := rand.Text() // for each attempt, so that a late unlock cannot undo the next one
	expires = time.Now().Add(l.ttl)
	ctx, cancel := context.WithTimeout(ctx, l.ttl/2)
	defer cancel()

	// Each node is unlocked on its own, once its call has returned and the lock is released. Settled would wait for the
	// slowest node, and leave the others locked meanwhile.
	released, startUnlocks := context.WithCancel(context.Background())
	lock := func(ctx context.Context, node string) (unlocked chan struct{}, err error) {
		err = l.lock(ctx, node, token)
		unlocked = make(chan struct{})
		context.AfterFunc(released, func() { // even a node that returned an error may have granted it
			defer close(unlocked)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			l.unlock(ctx, node, token)
		})
		return unlocked, err
	}
	replies, err := fanout.Call(ctx, l.group, l.nodes, lock, fanout.Options[string, chan struct{}]{
		Linger: 50 * time.Millisecond, // so that release waits for every node that is reachable
	})
	release = func() {
		startUnlocks()
		for _, r := range replies {
			if r.Err == nil {
				<-r.Value
			}
		}
	}
	if err != nil {
		release()
		return time.Time{}, nil, err
	}
	return expires, release, nil
}
