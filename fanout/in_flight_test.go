package fanout_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var oneInFlight = fanout.Config{MaxInFlight: 1}

// busy returns the peers that a call would skip as busy now.
func (c *cluster) busy(peers string) string {
	return where(peers, func(peer string) bool {
		_, err := fanout.Call(c.t.Context(), c.Group, []string{peer}, succeed, options{})
		if err != nil {
			require.ErrorIs(c.t, err, fanout.ErrBusy)
		}
		return err != nil
	})
}

func TestMaxStragglers_ZeroMeans10000(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, fanout.Config{})
		for range 10_001 {
			_, err := fanout.Call(t.Context(), c.Group, split("ab"), func(ctx context.Context, peer string) (int, error) {
				if peer == "b" {
					<-ctx.Done()
				}
				return 1, nil
			}, options{Need: 1})
			require.NoError(t, err)
		}
		assert.Equal(t, fanout.PeerStats[string]{Peer: "b", Stragglers: 10_000, RPCs: 10_000}, c.Stats().Peers[1], "only the last call must skip b")
	})
}

func TestMaxInFlight_NegativePanics(t *testing.T) {
	assert.PanicsWithValue(t, "fanout: Config.MaxInFlight is negative: -1", func() { fanout.New[int](fanout.Config{MaxInFlight: -1}) })
}

func TestMaxInFlight_SkipsABusyPeer(t *testing.T) {
	scenarioWith(t, "every kind of call counts, and so do stragglers", fanout.Config{MaxInFlight: 3}, func(t *testing.T, c *cluster) {
		call, batch := c.call("abc", options{}), c.batch("abc", "abc", "abc", "abc")
		require.Empty(t, c.busy("abc"))
		gather := c.gather(gatherOptions{}, "abc", "abc")
		require.Equal(t, "abc", c.busy("abcd"))
		call.ok("ab").wantSuccess("ab")
		require.Equal(t, "c", c.busy("abc"))
		assert.ErrorIs(t, c.call("abc", options{}).wantWaiting("ab").ok("ab").all[2].Err, fanout.ErrBusy)
		assert.ErrorIs(t, c.batch("abc").wantWaiting("ab").ok("ab").all[2].Err, fanout.ErrBusy)
		batch.fail("c", errOutage)
		require.Empty(t, c.busy("abc"))
		gather.wantWaiting("abc")
	})
	scenarioWith(t, "calls that need it are rejected", oneInFlight, func(t *testing.T, c *cluster) {
		c.call("ab", options{})
		for _, opts := range []options{{}, {Hedge: hedge}, {Adaptive: true}} {
			c.call("abc", opts).wantError(0, fanout.ErrBusy, waitlist.ErrUnreachable)
			c.gather(gatherOptions{Hedge: opts.Hedge, Adaptive: opts.Adaptive}, "abc").wantError(0, fanout.ErrBusy, waitlist.ErrUnreachable)
		}
		c.batch("cde", "abc").wantError(0, fanout.ErrBusy, waitlist.ErrUnreachable)
		require.Empty(t, c.busy("cde"), "a rejected call takes no place")

		g := c.gather(gatherOptions{}, "abc", "ade")
		g.wantWaiting("de").ok("de")
		assert.ErrorIs(t, g.items[0].Err, fanout.ErrBusy)
		assert.ErrorIs(t, g.items[0].Err, waitlist.ErrNotParked)
		assert.NoError(t, g.items[1].Err)
	})
	scenarioWith(t, "the rejection says so even if another peer is down", oneInFlight, func(t *testing.T, c *cluster) {
		c.call("a", options{})
		c.down("b")
		for _, peers := range []string{"abc", "bac"} {
			_, err := fanout.Call(t.Context(), c.Group, split(peers), succeed, options{})
			assert.ErrorIs(t, err, fanout.ErrBusy, peers)
		}
		_, err := fanout.Call(t.Context(), c.Group, split("bc"), succeed, options{})
		require.ErrorIs(t, err, waitlist.ErrNotParked)
		assert.NotErrorIs(t, err, fanout.ErrBusy)
	})
	scenarioWith(t, "hedged calls start without it", oneInFlight, func(t *testing.T, c *cluster) {
		c.call("a", options{})
		for _, opts := range []options{{Hedge: hedge}, {Adaptive: true}} {
			c.call("abcde", opts).wantWaiting("bcd").ok("bcd").wantSuccess("bcd")
			c.gather(gatherOptions{Hedge: opts.Hedge, Adaptive: opts.Adaptive}, "abc").wantWaiting("bc").ok("bc")
		}
	})
	scenarioWith(t, "a peer that has responded is not busy", oneInFlight, func(t *testing.T, c *cluster) {
		for range kit.Rounds(500) {
			_, err := fanout.Call(t.Context(), c.Group, split("abc"), succeed, options{Need: 3})
			require.NoError(t, err)
		}
	})
}

func TestMaxInFlight_PeerStaysBusyWhileCallsNameOnlyOthers(t *testing.T) {
	quick.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Group: fanout.New[string](oneInFlight), t: t} // without TrackPeers, idle peers are forgotten
		c.call("a", options{})
		for range 10_000 {
			c.busy("b")
		}
		require.Equal(t, "a", c.busy("a"))
	})
}

func TestMaxInFlight_HedgesCountAndMayExceedIt(t *testing.T) {
	for name, start := range map[string]func(*cluster) *probe[int]{
		"Call":   func(c *cluster) *probe[int] { return c.call("abc", options{Hedge: hedge}) },
		"Gather": func(c *cluster) *probe[int] { return c.gather(gatherOptions{Hedge: hedge}, "abc").probe },
	} {
		scenarioWith(t, name, oneInFlight, func(t *testing.T, c *cluster) {
			hedged := start(c)
			require.Equal(t, "ab", c.busy("abc"), "a spare takes no place")
			other := c.call("c", options{})
			c.advance(hedge)
			hedged.wantWaiting("abc")
			other.ok("c")
			require.Equal(t, "abc", c.busy("abc"))
			hedged.ok("abc")
			require.Empty(t, c.busy("abc"))
		})
	}
}

func TestMaxInFlight_CanceledRPCsDoNotCount(t *testing.T) {
	// Each leaves an RPC to c running, with a context that has ended.
	for name, abandon := range map[string]func(*cluster) *probe[int]{
		"unused": func(c *cluster) *probe[int] { return c.call("abc", options{CancelUnused: true}).ok("ab") },
		"failed zone": func(c *cluster) *probe[int] {
			return c.call("abcdef", options{Zone: pairs, CancelUnused: true}).fail("d", errOutage)
		},
		"Timeout of a call": func(c *cluster) *probe[int] {
			defer c.advance(timeout)
			return c.call("c", options{})
		},
		"Timeout of a straggler": func(c *cluster) *probe[int] {
			defer c.advance(timeout)
			return c.call("abc", options{}).ok("ab")
		},
	} {
		scenarioWith(t, name, oneInFlight, func(t *testing.T, c *cluster) {
			abandoned := abandon(c)
			require.Error(t, abandoned.contexts["c"].Err())
			c.call("c", options{}).wantWaiting("c")
			abandoned.ok("c")
			require.Equal(t, "c", c.busy("c"), "its return frees no second place")
		})
	}
	scenarioWith(t, "a write whose caller has left still counts", oneInFlight, func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		write := c.callIn(ctx, "a", options{})
		c.callIn(ctx, "b", options{CancelUnused: true})
		cancel()
		c.advance(0)
		write.wantError(waitlist.EndCanceled, context.Canceled)
		require.Equal(t, "a", c.busy("ab"))
	})
}

func TestMaxInFlight_RPCsFromBeforePeerUpDoNotCount(t *testing.T) {
	scenarioWith(t, "restart", oneInFlight, func(t *testing.T, c *cluster) {
		old := c.call("abc", options{})
		c.down("c")
		c.PeerUp("c")
		c.call("c", options{}).wantWaiting("c")
		old.ok("c")
		require.Equal(t, "c", c.busy("c"), "its return frees no place of the new ones")
	})
}

func TestMaxInFlight_ErrorBlamesNoStragglers(t *testing.T) {
	scenarioWith(t, "text", fanout.Config{MaxInFlight: 1, MaxStragglers: 1}, func(t *testing.T, c *cluster) {
		first := c.call("abc", options{})
		assert.EqualError(t, c.call("c", options{}).err, "fanout: nothing sent: quorum is unreachable: peer has too many RPCs in flight (from c)")
		first.ok("ab")
		assert.EqualError(t, c.call("c", options{}).err, "fanout: nothing sent: quorum is unreachable: peer has too many stragglers (from c)")
	})
}

func TestMaxInFlight_SkipsADeadPeerOnlyWhileAnotherIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Group: fanout.New[string](oneInFlight), t: t} // TrackPeers is not needed
		// Peer a fails every item, and b only one of two.
		for range 20 {
			g := c.gather(gatherOptions{}, "a", "b", "b")
			g.results = func(_ string, item int) result { return result{Err: []error{errOutage, errOutage, nil}[item]} }
			g.ok("ab")
		}
		c.call("c", options{}).ok("c")
		load := c.call("c", options{})
		c.call("abc", options{Need: 1}).wantWaiting("b").ok("b")
		c.down("x")
		assert.ErrorIs(t, c.gather(gatherOptions{}, "axy", "c").items[0].Err, fanout.ErrBusy)
		load.ok("c")
		c.call("ac", options{}).wantWaiting("ac")
		for _, peer := range c.List().Peers() {
			assert.Zero(t, peer.Requests, "without TrackPeers")
		}
	})
}
