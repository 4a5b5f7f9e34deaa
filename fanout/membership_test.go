package fanout_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestPeerUp_ForgetsStragglersFromBeforeTheRestart(t *testing.T) {
	scenarioWith(t, "busy", fanout.Config{MaxStragglers: 1}, func(t *testing.T, c *cluster) {
		open, old := c.call("abc", options{}), c.call("abc", options{}).ok("ab")
		c.PeerUp("c") // was not down
		c.call("c", options{}).wantError(0, fanout.ErrBusy)
		c.PeerDown("c", errDown)
		c.PeerUp("c")
		open.ok("ab")
		c.call("abc", options{}).wantWaiting("abc").ok("ab")
		old.fail("c", errOutage)
		assert.Equal(t, fanout.PeerStats[string]{Peer: "c", RPCs: 1, Stragglers: 1}, c.Stats().Peers[2])
	})
}

func TestPrune(t *testing.T) {
	keep := func(peer string) bool { return peer == "a" }
	wantOnlyA := func(t *testing.T, c *cluster) {
		t.Helper()
		assert.Len(t, c.List().Peers(), 1)
		assert.Len(t, c.Stats().Peers, 1)
		for _, name := range c.Roster().All() {
			assert.Equal(t, "a", name)
		}
	}
	scenario(t, "leaves nothing, and spares calls in flight", func(t *testing.T, c *cluster) {
		c.PeerDown("x", errDown)
		c.Roster().ID("y")
		p := c.call("abc", options{Hedge: hedge})
		c.Prune(keep)
		c.PeerUp("z")
		p.fail("a", errOutage).ok("bc").wantSuccess("bc")
		wantOnlyA(t, c)
		c.call("ace", options{Zone: pairs}).ok("cea").wantSuccess("ce") // a handler with the old topology
		c.Prune(keep)
		wantOnlyA(t, c)
	})
	scenario(t, "in groups that share a roster", func(t *testing.T, c *cluster) {
		other := &cluster{t: t, Group: fanout.NewWithRoster(fanout.Config{Options: waitlist.Options{TrackPeers: true}}, c.Roster())}
		quorum := c.zones()
		other.PeerDown("f", errDown)
		p := other.call("fbdace", options{Quorum: quorum})
		c.Prune(keep)
		p.ok("aecbd").wantSuccess("acbd")
		other.Prune(keep)
		wantOnlyA(t, other)
	})
}
