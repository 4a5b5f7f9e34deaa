package bench

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

// A blocker parks requests whose callers block.
type blocker struct {
	wait  func(ctx context.Context, key uint64, send func() error) error
	ack   func(key, peer uint64)
	close func()
}

// A "full" request has responses, a session and OnEnd.
var blockers = []struct {
	name string
	open func() blocker
}{
	{"request=bare/impl=waitlist", func() blocker {
		l := waitlist.New[uint64](waitlist.Options{Timeout: timeout})
		return waitlistBlocker(l, func(key, peer uint64) { l.Ack(key, waitlist.PeerID(peer)) })
	}},
	{"request=bare/impl=Blocking", func() blocker {
		h := baselines.NewBlocking()
		return blocker{h.Wait, h.Ack, func() {}}
	}},
	{"request=bare/impl=etcd", func() blocker {
		e := baselines.NewEtcd()
		return blocker{e.Wait, e.Ack, func() {}}
	}},
	{"request=full/impl=waitlist", func() blocker {
		l := waitlist.New[uint64](waitlist.Options{Timeout: timeout, OnEnd: func(waitlist.Ended) {}})
		ack := func(key, peer uint64) { l.AckWith(key, waitlist.PeerID(peer), payload) }
		return waitlistBlocker(l, ack, waitlist.InSession(new(waitlist.Session)))
	}},
	{"request=full/impl=Full", func() blocker {
		f := baselines.NewFull(baselines.FullConfig{
			Now: baselines.SystemClock, Timeout: timeout, OnEnd: func(baselines.Outcome, time.Duration) {},
		})
		r := baselines.Request{Peers: [3]uint64{1, 2, 3}, Session: new(baselines.Session)}
		wait := func(ctx context.Context, key uint64, send func() error) error { return f.Wait(ctx, key, r, send).Err }
		return blocker{wait, func(key, peer uint64) { f.Respond(key, peer, payload, nil) }, f.Close}
	}},
}

func waitlistBlocker(l *waitlist.WaitingList[uint64], ack func(key, peer uint64), opts ...waitlist.AddOption) blocker {
	wait := func(ctx context.Context, key uint64, send func() error) error {
		_, err := l.Wait(ctx, key, majority, send, opts...)
		return err
	}
	return blocker{wait, ack, func() { must(l.Close()) }}
}

func TestBlockersWaitForQuorumOrContext(t *testing.T) {
	for _, impl := range blockers {
		synctest.Test(t, func(t *testing.T) {
			bl, results := impl.open(), make(chan error, 2)
			defer bl.close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			for key := range uint64(2) {
				go func() { results <- bl.wait(ctx, key, func() error { bl.ack(key, 1); bl.ack(key, 1); return nil }) }()
			}
			synctest.Wait()
			require.Empty(t, results, impl.name)
			bl.ack(0, 2)
			require.NoError(t, <-results, impl.name)
			cancel()
			require.ErrorIs(t, <-results, context.Canceled, impl.name)
			require.ErrorIs(t, bl.wait(t.Context(), 2, func() error { return errNack }), errNack, impl.name)
		})
	}
}

// BenchmarkWait has 16 callers block while one goroutine acks for all peers.
func BenchmarkWait(b *testing.B) {
	const callers = 16
	for _, impl := range blockers {
		b.Run(impl.name, func(b *testing.B) {
			bl, sent := impl.open(), make(chan uint64, callers)
			defer bl.close()
			b.ReportAllocs()
			b.ResetTimer()
			var peers, clients sync.WaitGroup
			peers.Go(func() {
				for key := range sent {
					ackAll(bl.ack, key)
				}
			})
			for key := range uint64(callers) {
				clients.Go(func() {
					ctx, cancel := context.WithCancel(b.Context())
					defer cancel()
					send := func() error { sent <- key; return nil }
					for ; key < uint64(b.N); key += callers {
						must(bl.wait(ctx, key, send))
					}
				})
			}
			clients.Wait()
			close(sent)
			peers.Wait()
			b.StopTimer()
		})
	}
}

// BenchmarkWaitInline acks inside send, so the scheduler has no part in the time.
func BenchmarkWaitInline(b *testing.B) {
	for _, impl := range blockers {
		b.Run(impl.name, func(b *testing.B) {
			bl, ctx := impl.open(), b.Context()
			defer bl.close()
			var key uint64
			send := func() error { ackAll(bl.ack, key); return nil }
			measure(b, warmUp, func(next uint64) {
				key = next
				must(bl.wait(ctx, key, send))
			})
		})
	}
}
