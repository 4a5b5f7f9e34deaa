package fanout_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestHedge(t *testing.T) {
	scenario(t, "one more replica each time", func(t *testing.T, c *cluster) {
		p := c.call("abcde", options{Need: 2, Hedge: hedge})
		c.advance(hedge - 1)
		p.wantWaiting("ab")
		c.advance(1)
		p.wantWaiting("abc")
		c.advance(2 * hedge)
		p.wantWaiting("abcde")
	})
	scenario(t, "nobody after the end", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{Hedge: hedge}).ok("ab")
		c.advance(timeout)
		assert.Equal(t, "ab", p.called())
		assert.Equal(t, "ab", peersOf(p.all))
	})
	scenario(t, "nobody at the timeout", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{Hedge: timeout})
		c.advance(timeout)
		assert.Equal(t, "ab", p.called())
	})
	scenario(t, "Forever waits for a failure", func(t *testing.T, c *cluster) {
		p := c.call("abcd", options{Need: 2, Hedge: waitlist.Forever})
		c.advance(timeout - 1)
		p.wantWaiting("ab").fail("a", errOutage).wantWaiting("abc")
	})
	scenario(t, "a failure is replaced even if the others are enough", func(t *testing.T, c *cluster) {
		p := c.call("abcd", options{Need: 1, Hedge: hedge})
		c.advance(hedge)
		p.fail("a", errOutage).wantWaiting("abc")
	})
	scenario(t, "order matters under a joint quorum", func(t *testing.T, c *cluster) {
		q := waitlist.AtLeastOf(2, waitlist.Majority(c.ids("abc")...), waitlist.Majority(c.ids("def")...))
		c.call("abcdef", options{Quorum: q, Hedge: hedge}).wantWaiting("abcde")
		c.call("adbecf", options{Quorum: q, Hedge: hedge}).wantWaiting("abde")
	})
	scenario(t, "a whole zone", func(t *testing.T, c *cluster) {
		p := c.call("abcdef", options{Quorum: c.zones(), Hedge: hedge}).wantWaiting("abcd")
		c.advance(hedge)
		p.wantWaiting("abcdef")
	})
	scenario(t, "a failed zone is replaced once", func(t *testing.T, c *cluster) {
		q := waitlist.AtLeastOf(1, waitlist.All(c.ids("ab")...), waitlist.All(c.ids("cd")...), waitlist.All(c.ids("ef")...))
		c.call("abcdef", options{Quorum: q, Hedge: hedge}).fail("ab", errOutage).wantWaiting("abcd")
	})
	scenario(t, "the rest of a failed zone is passed over until the quorum is lost", func(t *testing.T, c *cluster) {
		c.down("a")
		p := c.call("abcdef", options{Quorum: c.zones(), Hedge: hedge, Classify: classify})
		c.advance(5 * hedge)
		p.wantWaiting("cdef").fail("c", errConflict).wantWaiting("bcdef").fail("b", errConflict).wantLost(errConflict)
	})
	scenario(t, "a disagreement calls more at once", func(t *testing.T, c *cluster) {
		c.call("abcd", options{Need: 2, Hedge: hedge, Equal: equal}).ok("a").reply("b", 2, nil).wantWaiting("abc")
	})
	scenario(t, "among many values, a late one that leads needs no more peers", func(t *testing.T, c *cluster) {
		p := c.call("abcdefghijkl", options{Need: 3, Hedge: hedge, Equal: equal})
		for i, peer := range split("abcdefg") {
			p.reply(peer, i, nil)
		}
		p.wantWaiting("abcdefghi").reply("h", 6, nil).wantWaiting("abcdefghi").reply("i", 6, nil).wantSuccess("ghi")
	})
	scenario(t, "a spare that goes down is neither replaced nor called", func(t *testing.T, c *cluster) {
		p := c.call("abcd", options{Need: 1, Hedge: hedge})
		c.down("b")
		p.wantWaiting("a")
		c.down("a")
		p.wantWaiting("ac")
	})
	scenario(t, "a spare that goes down has failed in the tally", func(t *testing.T, c *cluster) {
		c.call("abc", options{Hedge: hedge})
		c.down("c")
		c.wantTally(c.tally(), "", "c", "ab")
	})
	scenario(t, "a disagreement does not speed up the hedges", func(t *testing.T, c *cluster) {
		p := c.call("abcde", options{Need: 2, Hedge: hedge, Equal: equal}).ok("a").reply("b", 2, nil)
		c.advance(hedge)
		p.wantWaiting("abcd")
	})
	scenario(t, "a skipped peer has responded under Answered", func(t *testing.T, c *cluster) {
		c.down("a")
		c.call("abc", options{Quorum: waitlist.Answered(waitlist.Majority(c.ids("abc")...)), Hedge: hedge}).wantWaiting("b")
	})
	scenario(t, "after a disagreement, only the spares that can help are called", func(t *testing.T, c *cluster) {
		either := func(peers string) waitlist.Quorum { return waitlist.AtLeast(1, c.ids(peers)...) }
		opts := options{Quorum: waitlist.AllOf(either("ac"), either("bd")), Hedge: hedge, Equal: equal}
		p := c.call("bdac", opts).ok("a")
		c.advance(hedge)
		p.reply("b", 2, nil).wantWaiting("abd")
		c.advance(hedge)
		p.wantWaiting("abcd")
		opts.Quorum = waitlist.AllOf(either("ad"), waitlist.AtLeastOf(1, either("b"), waitlist.All(c.ids("ce")...)))
		c.call("abcde", opts).ok("a").reply("b", 2, nil).wantWaiting("abd")
	})
}

func TestHedge_ManyParts(t *testing.T) {
	const n = 50
	peers := manyPeers(2 * n) // the preferred owners, and then their twins
	start := func(c *cluster) *probe[int] {
		var parts []waitlist.Quorum
		for i := range n {
			parts = append(parts, waitlist.AtLeast(1, c.ids(string(peers[i])+string(peers[n+i]))...))
		}
		return c.call(string(peers), options{Quorum: waitlist.AllOf(parts...), Hedge: hedge}).wantWaiting(string(peers[:n]))
	}
	scenario(t, "each unmet part gets a spare, and no other", func(t *testing.T, c *cluster) {
		p := start(c).ok(string(peers[:n-3]))
		c.advance(hedge)
		p.wantWaiting(string(peers[:n]) + string(peers[2*n-3:]))
	})
	scenario(t, "a failure is replaced within its part", func(t *testing.T, c *cluster) {
		start(c).fail(string(peers[30]), errOutage).wantWaiting(string(peers[:n]) + string(peers[n+30]))
	})
}

func TestHedge_IsIndependentOfAdaptive(t *testing.T) {
	withReader(t, "it has no budget, sends no probes, and teaches the group nothing", func(t *testing.T, r reader) {
		for range 2 * burst {
			both := []*probe[int]{r.call("abc", options{Hedge: hedge}), r.gather(gatherOptions{Hedge: hedge}, "abc").wantWaiting("ab")}
			r.advance(hedge)
			for _, p := range both {
				p.wantWaiting("abc").ok("ab").fail("c", errOutage)
			}
		}
		assert.Zero(t, r.Stats().Delay)
		r.call("cab", options{Adaptive: true}).wantWaiting("ac")
	})
	withReader(t, "it keeps its order and delay, whatever the group has learned", func(t *testing.T, r reader) {
		r.errs["a"] = errOutage
		r.read(20, "abc", options{})
		assert.True(t, r.Stats().Peers[0].Avoided)
		call, gather := r.call("abc", options{Hedge: hedge}), r.gather(gatherOptions{Hedge: hedge}, "abc")
		r.advance(hedge - 1)
		call.wantWaiting("ab")
		gather.wantWaiting("ab")
	})
}
