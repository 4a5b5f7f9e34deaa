package fanout_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestAdaptiveGather_OneBadKeyTeachesNothingAboutHealthyPeers(t *testing.T) {
	const latency = 50 * time.Millisecond
	for name, rejected := range map[string]bool{"rejected by replicas": true, "fails on every replica": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := fanout.New[string](fanout.Config{})
				replicas := func(item int) ([]string, int, error) {
					if item == 0 && rejected {
						return nil, 0, errOutage
					}
					return split("abcab")[item%3:][:3], 1, nil
				}
				get := func(_ context.Context, _ string, items []int) ([]fanout.Result[int], error) {
					time.Sleep(latency)
					results := make([]fanout.Result[int], len(items))
					if items[0] == 0 {
						results[0].Err = errOutage
					}
					return results, nil
				}
				for range quick.FullOrShort(100, 40) {
					_, err := fanout.Gather(t.Context(), g, 10, replicas, get, fanout.GatherOptions[string, int]{Adaptive: true})
					require.ErrorIs(t, err, errOutage)
				}
				time.Sleep(latency)
				stats := g.Stats()
				assert.GreaterOrEqual(t, stats.Delay, latency)
				for _, p := range stats.Peers {
					assert.False(t, p.Avoided, p.Peer)
				}
			})
		})
	}
}
