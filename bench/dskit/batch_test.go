//go:build unix

package dskit

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/grafana/dskit/ring"

	"github.com/waitlist-go/waitlist/fanout"
)

// table is a ring of 100 peers whose lookup is a slice expression, so that the benchmarks measure only the fan-out.
type table struct {
	addrs     []string // the first two are repeated at the end
	instances []ring.InstanceDesc
	keys      []uint32 // each is the index of its first replica
}

func newTable(items int) *table {
	addrs, instances := cluster(100)
	t := &table{addrs: append(addrs, addrs[:2]...), instances: append(instances, instances[:2]...)}
	random := rand.New(rand.NewPCG(1, 2))
	for range items {
		t.keys = append(t.keys, random.Uint32N(100))
	}
	return t
}

func (t *table) ReplicationFactor() int { return 3 }
func (t *table) InstancesCount() int    { return 100 }

func (t *table) Get(key uint32, _ ring.Operation, _ []ring.InstanceDesc, _, _ []string) (ring.ReplicationSet, error) {
	return ring.ReplicationSet{Instances: t.instances[key:][:3], MaxErrors: 1}, nil
}

func batch(ctx context.Context, name string, t *table) contender {
	g := fanout.New[string](fanout.Config{})
	replicas := func(item int) ([]string, int, error) { return t.addrs[t.keys[item]:][:3], 0, nil }
	push := func(context.Context, string, []int) error { return nil }
	return contender{name, func() error {
		return fanout.Batch(ctx, g, len(t.keys), replicas, push, fanout.BatchOptions[string]{})
	}}
}

func BenchmarkBatch(b *testing.B) {
	t := newTable(1_000)
	push := func(ring.InstanceDesc, []int) error { return nil }
	compare(b, batch(b.Context(), "fanout", t), contender{"dskit", func() error {
		return ring.DoBatchWithOptions(b.Context(), ring.Write, t, t.keys, push, ring.DoBatchOptions{})
	}})
}

// BenchmarkBatchGrowth has ratios of 10 if the cost of a batch is linear in its items.
func BenchmarkBatchGrowth(b *testing.B) {
	compare(b, batch(b.Context(), "100k", newTable(100_000)), batch(b.Context(), "10k", newTable(10_000)))
}
