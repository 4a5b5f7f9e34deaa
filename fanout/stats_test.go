package fanout_test

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestStats(t *testing.T) {
	scenario(t, "failures count after the quorum, and other errors never", func(t *testing.T, c *cluster) {
		unsure := &failure{waitlist.Inconclusive}
		p := c.call("abcdef", options{Need: 1, Classify: classify})
		c.advance(hedge)
		p.ok("a").fail("b", errOutage).fail("c", errConflict).fail("d", unsure).fail("e", errFatal)
		assert.Equal(t, []fanout.PeerStats[string]{
			{Peer: "a", RPCs: 1, Latency: hedge},
			{Peer: "b", RPCs: 1, Failures: 1, LastError: errOutage},
			{Peer: "c", RPCs: 1, Latency: hedge},
			{Peer: "d", RPCs: 1, Failures: 1, LastError: unsure},
			{Peer: "e", RPCs: 1, Latency: hedge},
			{Peer: "f", RPCs: 1, Stragglers: 1},
		}, c.Stats().Peers)
		c.advance(timeout)
		p.fail("f", context.Canceled)
		assert.EqualValues(t, 1, c.Stats().Peers[5].Failures, "a timeout")
		c.call("d", options{}).fail("d", errOutage)
		assert.Same(t, errOutage, c.Stats().Peers[3].LastError)
	})
	scenario(t, "a canceled RPC is no evidence, and its hedge has won", func(t *testing.T, c *cluster) {
		opts := options{Need: 1, Hedge: hedge, CancelUnused: true}
		won, lost := c.call("ab", opts), c.call("cd", opts)
		c.advance(hedge)
		won.ok("b").fail("a", context.Canceled)
		lost.ok("c")
		c.call("ef", opts).fail("e", errOutage).ok("f") // a replacement is no hedge
		stats := c.Stats()
		assert.Equal(t, fanout.PeerStats[string]{Peer: "a", RPCs: 1}, stats.Peers[0])
		assert.Equal(t, fanout.Stats[string]{HedgesSent: 2, HedgesWon: 1, Peers: stats.Peers}, stats)
	})
	scenario(t, "the latency of a hedge counts from its own start, and is averaged", func(t *testing.T, c *cluster) {
		latencyAfter := func(took time.Duration) time.Duration {
			p := c.call("ab", options{Need: 1, Hedge: hedge})
			c.advance(hedge + took)
			p.ok("b")
			return c.Stats().Peers[1].Latency
		}
		assert.Equal(t, 2*hedge, latencyAfter(2*hedge))
		assert.IsIncreasing(t, []time.Duration{2 * hedge, latencyAfter(4 * hedge), 4 * hedge})
	})
}

func TestPeerStats_LatencyIsAMovingAverage(t *testing.T) {
	scenario(t, "a slow peer recovers", func(t *testing.T, c *cluster) {
		for _, took := range []time.Duration{3 * hedge, hedge} {
			for range 100 {
				p := c.call("a", options{})
				c.advance(took)
				p.ok("a")
			}
			assert.InEpsilon(t, took, c.Stats().Peers[0].Latency, 0.5)
		}
	})
}

// An RPC on net/http returns the cause of its context.
func TestStats_ACanceledRPCIsNoTimeoutWhateverItsCause(t *testing.T) {
	for name, cause := range map[string]error{"bare": context.DeadlineExceeded, "wrapped": fmt.Errorf("other work: %w", context.DeadlineExceeded)} {
		scenario(t, name, func(t *testing.T, c *cluster) {
			ctx, cancel := context.WithCancelCause(t.Context())
			p := c.callIn(ctx, "a", options{CancelUnused: true})
			cancel(cause)
			synctest.Wait()
			p.fail("a", &url.Error{Op: "Get", Err: context.Cause(p.contexts["a"])})
			peer := c.List().Peers()[0]
			assert.EqualValues(t, 1, peer.Answers)
			assert.Zero(t, c.Stats().Peers[0].Failures)
		})
	}
}

func TestGroup_ForgetsUnusedPeersExceptTheirTotalsAndRunningRPCs(t *testing.T) {
	for _, track := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{Group: fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: waitlist.Forever, TrackPeers: track}, MaxInFlight: 9}), t: t}
			r := reader{cluster: c, errs: map[string]error{"a": errOutage, "b": errOutage}}
			r.read(20, "abc", options{Need: 1})
			c.call("cd", options{Need: 1, CancelUnused: true}).ok("c") // d has a straggler
			c.call("e", options{})                                     // e is awaited
			want := c.Stats().Peers[1:]
			assert.True(t, want[0].Avoided)
			assert.Equal(t, track, want[0].Failures > 0)
			for range 8200 { // enough for two sweeps of the peers
				_, _ = fanout.Call(t.Context(), c.Group, []string{"a"}, succeed, options{})
			}
			want[0].Avoided = false
			if !track {
				want = want[2:] // nothing is left of b and c
			}
			assert.Equal(t, want, c.Stats().Peers[1:])
			assert.True(t, c.Stats().Peers[0].Avoided, "a peer that calls still name was forgotten")
		})
	}
}
