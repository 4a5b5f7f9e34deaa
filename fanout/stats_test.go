package fanout_test

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"testing/synctest"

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
