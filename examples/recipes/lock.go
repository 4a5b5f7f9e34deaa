package recipes

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/fanout"
)

// locker takes a lock on a majority of nodes. The lock has one owner at a time, until that owner releases it or its
// lease expires. An attempt that fails unlocks the nodes that it won before it returns, so that a retry can win at once.
//
// A node must grant the lock to one token at a time, keep it for ttl even across a restart, and unlock only for that
// token. If an unlock is lost, that node stays locked for the rest of ttl. Clocks must run at the same rate, so let the
// nodes add a margin. An owner can be paused beyond its lease: whatever the lock protects must reject its late writes.
type locker struct {
	group  *fanout.Group[string]
	nodes  []string
	ttl    time.Duration
	lock   func(ctx context.Context, node, token string) error
	unlock func(ctx context.Context, node, token string)
}

// acquire makes one attempt. Give ctx a deadline well below ttl: if the vote is split while a node hangs, only that ends
// the attempt. Retry after a random delay.
func (l *locker) acquire(ctx context.Context) (expires time.Time, release func(), err error) {
	token := rand.Text() // for each attempt, so that a late unlock cannot undo the next one
	expires = time.Now().Add(l.ttl)
	replies, err := fanout.Call(ctx, l.group, l.nodes, func(ctx context.Context, node string) (struct{}, error) {
		return struct{}{}, l.lock(ctx, node, token)
	}, fanout.Options[string, struct{}]{
		Linger: 50 * time.Millisecond, // take every node that is reachable
		Settled: func(all []vote, _ error) { // even a node that returned an error may have granted it
			l.unlockIf(token, all, func(v vote) bool { return !v.Used })
		},
	})
	release = func() { l.unlockIf(token, replies, func(v vote) bool { return v.Err == nil }) }
	if err != nil {
		release() // Settled waits for the slowest node
		return time.Time{}, nil, err
	}
	return expires, release, nil
}

type vote = fanout.Reply[string, struct{}]

// unlockIf unlocks the nodes of the matching votes in parallel. It blocks for at most a second.
func (l *locker) unlockIf(token string, votes []vote, match func(vote) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, v := range votes {
		if match(v) {
			wg.Go(func() { l.unlock(ctx, v.Peer, token) })
		}
	}
	wg.Wait()
}
