package fanout_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// wide is a write of items that all have the same replicas, of which the first few are down.
type wide struct{ items, replicas, down int }

func (w wide) group() (*fanout.Group[int], []int) {
	g, peers := fanout.New[int](untimed), make([]int, w.replicas)
	for i := range peers {
		if peers[i] = i; i < w.down {
			g.PeerDown(i, errDown)
		}
	}
	return g, peers
}

// writes returns each way to make that write, to peers that respond with respond.
func (w wide) writes(ctx context.Context, respond func(peer int) error) map[string]func() error {
	g, peers := w.group()
	replicas := func(int) ([]int, int, error) { return peers, 0, nil }
	batch := func(decideAll bool) func() error {
		return func() error {
			return fanout.Batch(ctx, g, w.items, replicas, func(_ context.Context, peer int, _ []int) error { return respond(peer) },
				fanout.BatchOptions[int]{Classify: classify, DecideAll: decideAll})
		}
	}
	gather := func(opts fanout.GatherOptions[int, int]) func() error {
		opts.Classify = classify
		return func() error {
			_, err := fanout.Gather(ctx, g, w.items, replicas, func(_ context.Context, peer int, items []int) ([]result, error) {
				return make([]result, len(items)), respond(peer)
			}, opts)
			return err
		}
	}
	return map[string]func() error{
		"Batch":     batch(false),
		"DecideAll": batch(true),
		"Gather":    gather(fanout.GatherOptions[int, int]{}),
		"zones":     gather(fanout.GatherOptions[int, int]{Zone: func(peer int) string { return strconv.Itoa(peer % 3) }, PerZone: majority}),
	}
}

func TestItems_WorkIsLinearInReplicasWhenPeersFail(t *testing.T) {
	for scene, errs := range map[string][]error{"healthy": {nil}, "conflicts": {errConflict}, "mixed": {nil, errOutage, errConflict, errOutage, errConflict}} {
		for _, w := range []wide{{quick.FullOrShort(1_000, 50), 3, 1}, {20, 65, 1}, {5, 1_000, 100}}[:quick.FullOrShort(3, 2)] {
			for name, write := range w.writes(t.Context(), func(peer int) error { return errs[peer%len(errs)] }) {
				visits := fanout.CountVisits(t, func() { assert.Equal(t, scene == "healthy", write() == nil) })
				assert.LessOrEqual(t, visits, 2*w.items*w.replicas, "%s, %s, %+v", name, scene, w) // to judge, and to report
				assert.True(t, visits > 0 || scene == "healthy")
			}
		}
	}
}

func TestBatch_WorkAfterARefusalIsLinearInItems(t *testing.T) {
	scenario(t, "each response decides one item", func(t *testing.T, c *cluster) {
		const peers = "abcdefghijklmnopqrstuvwxyz"
		visits := fanout.CountVisits(t, func() {
			c.batch(split(peers)...).fail("a", errConflict).ok(peers[1:]).wantLost(errConflict)
		})
		assert.Positive(t, visits)
		assert.LessOrEqual(t, visits, 3*len(peers))
	})
}

func disagree(ctx context.Context, g *fanout.Group[int], peers []int, hedge bool) error {
	opts := fanout.Options[int, int]{Equal: equal}
	if hedge {
		opts.Hedge = waitlist.Forever
	}
	_, err := fanout.Call(ctx, g, peers, func(_ context.Context, peer int) (int, error) { return peer, nil }, opts)
	return err
}

func TestEqual_WorkForAResponseDoesNotGrowWithTheDistinctValues(t *testing.T) {
	g, peers := wide{replicas: 200}.group()
	visits := fanout.CountVisits(t, func() { require.ErrorIs(t, disagree(t.Context(), g, peers, true), fanout.ErrDisagree) })
	assert.Positive(t, visits)
	assert.Less(t, visits, 5*len(peers)*len(peers))
}

func BenchmarkWideWrites(b *testing.B) {
	for _, shape := range []wide{{100_000, 3, 1}, {2_000, 65, 1}, {20, 1_000, 100}} {
		for _, w := range []wide{{shape.items, shape.replicas, 0}, shape} {
			writes := w.writes(b.Context(), func(int) error { return nil })
			for _, name := range []string{"Batch", "Gather", "zones"} {
				b.Run(fmt.Sprintf("%dx%d/%s/down=%d", w.items, w.replicas, name, w.down), func(b *testing.B) {
					for b.Loop() {
						require.NoError(b, writes[name]())
					}
				})
			}
		}
	}
}

func BenchmarkAllValuesDiffer(b *testing.B) {
	g, peers := wide{replicas: 1_000}.group()
	for _, hedge := range []bool{false, true} {
		b.Run(fmt.Sprint("hedge=", hedge), func(b *testing.B) {
			for b.Loop() {
				require.ErrorIs(b, disagree(b.Context(), g, peers, hedge), fanout.ErrDisagree)
			}
		})
	}
}
