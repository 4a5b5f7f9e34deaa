package bench

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"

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

var blockers = []struct {
	name string
	open func() blocker
}{
	{"impl=waitlist", func() blocker {
		l := waitlist.New[uint64](waitlist.Options{Timeout: timeout})
		wait := func(ctx context.Context, key uint64, send func() error) error {
			_, err := l.Wait(ctx, key, majority, send)
			return err
		}
		return blocker{wait, func(key, peer uint64) { l.Ack(key, waitlist.PeerID(peer)) }, func() { must(l.Close()) }}
	}},
	{"impl=Blocking", func() blocker {
		h := baselines.NewBlocking()
		return blocker{h.Wait, h.Ack, func() {}}
	}},
	{"impl=etcd", func() blocker {
		e := baselines.NewEtcd()
		return blocker{e.Wait, e.Ack, func() {}}
	}},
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
			require.ErrorIs(t, bl.wait(t.Context(), 2, func() error { return io.ErrClosedPipe }), io.ErrClosedPipe, impl.name)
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
