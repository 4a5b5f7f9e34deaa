package fanout_test

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestAllocations(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	ctx, g := t.Context(), fanout.New[int](fanout.Config{Options: waitlist.Options{Shards: 1, Timeout: time.Hour}})
	peers := make([]int, 100)
	for i := range peers {
		peers[i] = i
	}
	ids := g.Roster().IDs(peers...)
	zones := waitlist.AtLeastOf(2, waitlist.All(ids[:10]...), waitlist.All(ids[10:20]...), waitlist.All(ids[20:30]...))

	// A garbage collection resets every sync.Pool, so the next call allocates more. Larger calls
	// would cause more collections, so collect only between the rounds of a measurement.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	measure := func(op func() error) int {
		rounds := make([]float64, 5)
		for i := range rounds {
			runtime.GC()
			rounds[i] = testing.AllocsPerRun(20, func() {
				if err := op(); err != nil {
					t.Fatal(err)
				}
				for g.List().Stats().Settling > 0 {
					runtime.Gosched()
				}
			})
		}
		return int(slices.Min(rounds)) // scheduling can add allocations to a round
	}
	rpc := func(ctx context.Context, _ int) (int, error) { ctx.Done(); return 1, nil } // as a transport does
	call := func(n int, opts fanout.Options[int, int]) int {
		return measure(func() error {
			_, err := fanout.Call(ctx, g, peers[:n], rpc, opts)
			return err
		})
	}
	batch := func(n int) int {
		return measure(func() error {
			return fanout.Batch(ctx, g, n, func(i int) ([]int, int, error) { return peers[i%98:][:3], 0, nil },
				func(context.Context, int, []int) error { return nil }, fanout.BatchOptions[int]{})
		})
	}
	assert.LessOrEqual(t, call(3, fanout.Options[int, int]{}), 27)
	assert.LessOrEqual(t, call(30, fanout.Options[int, int]{Quorum: zones, CancelUnused: true}), 145)
	zone := func(peer int) string { return "abc"[peer%3:][:1] }
	assert.LessOrEqual(t, call(3, fanout.Options[int, int]{Zone: zone}), call(3, fanout.Options[int, int]{})+6)
	assert.LessOrEqual(t, batch(1_000), 370)
	assert.LessOrEqual(t, batch(10_000), 370)

	results := make([]result, 10_000)
	gather := func(n int, opts fanout.GatherOptions[int, int]) int {
		return measure(func() error {
			_, err := fanout.Gather(ctx, g, n, func(i int) ([]int, int, error) { return peers[i%98:][:3], 0, nil },
				func(_ context.Context, peer int, items []int) ([]result, error) {
					if peer == 7 {
						return nil, errOutage
					}
					return results[:len(items)], nil
				}, opts)
			return err
		})
	}
	for _, opts := range []fanout.GatherOptions[int, int]{{}, {Zone: zone}} {
		assert.InDelta(t, gather(1_000, opts), gather(10_000, opts), 5)
	}

	// Peer 2 reports its cancellation in each Result, with an error of its own, as gRPC does.
	g = fanout.New[int](fanout.Config{Options: waitlist.Options{Shards: 1, Timeout: time.Hour, TrackPeers: true}})
	outages := slices.Repeat([]result{{Err: errOutage}}, len(results))
	allocatingClassify := func(err error) waitlist.Class {
		var f *failure
		errors.As(err, &f)
		return f.class
	}
	canceling := func(n int) int {
		return measure(func() error {
			_, err := fanout.Gather(ctx, g, n, func(int) ([]int, int, error) { return peers[:3], 0, nil },
				func(ctx context.Context, peer int, _ []int) ([]result, error) {
					if peer == 2 {
						<-ctx.Done()
						return outages[:n], nil
					}
					return results[:n], nil
				}, keyOptions{CancelUnused: true, Classify: allocatingClassify})
			return err
		})
	}
	assert.InDelta(t, canceling(100), canceling(1_000), 5, "a canceled RPC must not allocate for each key")

	// On the system clock, scheduling would decide how many hedges are sent.
	g = fanout.New[int](fanout.Config{Options: waitlist.Options{Shards: 1, Clock: waitlist.NewFakeClock(time.Unix(0, 0))}})
	for _, n := range []int{3, 30} {
		assert.LessOrEqual(t, call(n, fanout.Options[int, int]{Adaptive: true}), call(n, fanout.Options[int, int]{Hedge: hedge}))
	}
}
