//go:build unix

package dskit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/grafana/dskit/ring"

	"github.com/waitlist-go/waitlist/fanout"
)

// table is a ring whose lookup is a slice expression, so that the benchmarks measure only the fan-out.
type table struct {
	addrs     []string // the first two are repeated at the end
	instances []ring.InstanceDesc
	keys      []uint32 // each is the index of its first replica
}

func newTable(items, peers int) *table {
	addrs, instances := cluster(peers)
	t := &table{addrs: append(addrs, addrs[:2]...), instances: append(instances, instances[:2]...)}
	random := rand.New(rand.NewPCG(1, 2))
	for range items {
		t.keys = append(t.keys, random.Uint32N(uint32(peers)))
	}
	return t
}

func (t *table) ReplicationFactor() int { return 3 }
func (t *table) InstancesCount() int    { return len(t.addrs) - 2 }

func (t *table) Get(key uint32, _ ring.Operation, _ []ring.InstanceDesc, _, _ []string) (ring.ReplicationSet, error) {
	return ring.ReplicationSet{Instances: t.instances[key:][:3], MaxErrors: 1}, nil
}

func (t *table) replicas(item int) ([]string, int, error) { return t.addrs[t.keys[item]:][:3], 0, nil }

func batch(ctx context.Context, name string, t *table) contender {
	g := fanout.New[string](fanout.Config{})
	push := func(context.Context, string, []int) error { return nil }
	return contender{name, func() error {
		return fanout.Batch(ctx, g, len(t.keys), t.replicas, push, fanout.BatchOptions[string]{})
	}}
}

// gather's RPCs allocate their results, and fail each item with failure.
func gather(ctx context.Context, name string, t *table, failure error) contender {
	g := fanout.New[string](fanout.Config{})
	get := func(_ context.Context, _ string, items []int) ([]fanout.Result[int], error) {
		results := make([]fanout.Result[int], len(items))
		for i, item := range items {
			results[i] = fanout.Result[int]{Value: item, Err: failure}
		}
		return results, nil
	}
	return contender{name, func() error {
		if _, err := fanout.Gather(ctx, g, len(t.keys), t.replicas, get, fanout.GatherOptions[string, int]{}); !errors.Is(err, failure) {
			return fmt.Errorf("got %v, want %v", err, failure)
		}
		return nil
	}}
}

// BenchmarkBatchGrowth and BenchmarkGatherGrowth have ratios of 10 if the cost is linear in the items.
func BenchmarkBatchGrowth(b *testing.B) {
	compare(b, batch(b.Context(), "100k", newTable(100_000, 100)), batch(b.Context(), "10k", newTable(10_000, 100)))
}

func BenchmarkGatherGrowth(b *testing.B) {
	for _, failure := range []error{nil, errors.New("conflict")} {
		b.Run(fmt.Sprint("failing=", failure != nil), func(b *testing.B) {
			compare(b, gather(b.Context(), "100k", newTable(100_000, 100), failure), gather(b.Context(), "10k", newTable(10_000, 100), failure))
		})
	}
}
