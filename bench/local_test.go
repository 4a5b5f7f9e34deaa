package bench

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

const localReplica waitlist.PeerID = 1

var onlyLocal = waitlist.All(localReplica)

// A localWrite gives a write to the node's own replica, which stores nothing, and waits for its ack.
// The request has a message either way, as it would for the remote replicas.
type localWrite func(ctx context.Context, id uint64) error

func storeInline(_ *testing.B, l *waitlist.WaitingList[uint64]) localWrite {
	return func(ctx context.Context, id uint64) error {
		store := func() error {
			l.Ack(id, localReplica)
			return nil
		}
		_, err := l.Wait(ctx, id, onlyLocal, store, waitlist.SizedMessage(id, 100))
		return err
	}
}

func storeByLocal(b *testing.B, l *waitlist.WaitingList[uint64]) localWrite {
	peers := pipeline.NewPeers[uint64](l, pipeline.Options{MaxInFlight: 1024, MaxQueueTime: time.Second})
	peers.Start(localReplica, pipeline.Local(func(_ context.Context, ids []uint64) error {
		l.AckBatch(ids, localReplica)
		return nil
	}))
	b.Cleanup(func() { must(peers.Shutdown(context.Background())) })
	return func(ctx context.Context, id uint64) error {
		_, err := l.Wait(ctx, id, onlyLocal, nil, waitlist.SizedMessage(id, 100))
		return err
	}
}

// BenchmarkLocal runs on two processors. Each writer blocks on one write after another.
func BenchmarkLocal(b *testing.B) {
	for _, writers := range []int{1, 64, 640} {
		b.Run(fmt.Sprintf("writers=%d/impl=inline", writers), func(b *testing.B) { measureLocal(b, writers, storeInline) })
		b.Run(fmt.Sprintf("writers=%d/impl=waitlist", writers), func(b *testing.B) { measureLocal(b, writers, storeByLocal) })
	}
}

func measureLocal(b *testing.B, writers int, start func(*testing.B, *waitlist.WaitingList[uint64]) localWrite) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	write := start(b, waitlist.New[uint64](waitlist.Options{Timeout: time.Minute}))
	b.ReportAllocs()
	b.ResetTimer()
	var lastID atomic.Uint64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			ctx, cancel := context.WithCancel(b.Context())
			defer cancel()
			for id := lastID.Add(1); id <= uint64(b.N); id = lastID.Add(1) {
				must(write(ctx, id))
			}
		})
	}
	all.Wait()
	b.StopTimer()
}
