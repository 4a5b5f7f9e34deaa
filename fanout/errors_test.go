package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/health"
)

func TestPeerName_DoesNotReadThroughAPointer(t *testing.T) {
	type client struct{ token string }
	g, peer := fanout.New[*client](untimed), &client{"secret"}
	want := fmt.Sprintf("*fanout_test.client(%p)", peer)
	fail := func(context.Context, *client) (int, error) { return 0, errOutage }
	for _, peers := range [][]*client{{peer}, {peer, peer}} {
		_, err := fanout.Call(t.Context(), g, peers, fail, fanout.Options[*client, int]{})
		assert.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "secret")
	}
	label, _ := health.GroupNames(g.List())(g.Roster().ID(peer))
	assert.Equal(t, want, label)
}

func manyPeers(n int) []rune {
	peers := make([]rune, n)
	for i := range peers {
		peers[i] = rune('Ā' + i)
	}
	return peers
}

func TestError_TextIsBounded(t *testing.T) {
	for name, text := range map[string]string{"short": "connection refused", "huge": strings.Repeat("\xff", 1<<16)} {
		scenario(t, name, func(t *testing.T, c *cluster) {
			if name == "huge" {
				long(t)
			}
			peers, cause := manyPeers(400), errors.New(text)
			err := c.call(string(peers), options{}).fail(string(peers[:200]), cause).wantLost(cause)
			assert.Less(t, len(err.Error()), 4096)
			assert.Regexp(t, `; Ā: .*; and \d+ more; no response from .*, and 72 more$`, err.Error())
		})
	}
}

func TestError_TextHasTheDecidingErrorOnceAndFirst(t *testing.T) {
	scenario(t, "lost and fatal", func(t *testing.T, c *cluster) {
		assert.EqualError(t, c.call("abc", options{}).fail("a", errors.New("refused")).fail("c", errors.New("disk full")).err,
			"fanout: quorum is unreachable: disk full (from c); a: refused; no response from b")
		assert.EqualError(t, c.call("ab", options{Classify: classify}).fail("b", errFatal).err, "fanout: out of order (from b); no response from a")
	})
}

func TestError_Class(t *testing.T) {
	wantClass := func(t *testing.T, err error, want waitlist.Class, fromPeer bool) {
		t.Helper()
		class, ok := err.(*fanout.Error).Class()
		assert.Equal(t, want, class)
		assert.Equal(t, fromPeer, ok)
	}
	scenarioWith(t, "is that of the Cause", fanout.Config{PreferOutage: true}, func(t *testing.T, c *cluster) {
		opts := options{Classify: classify}
		wantClass(t, c.call("abc", opts).fail("a", errOutage).fail("bc", errConflict).err, 1, true)
		wantClass(t, c.call("abc", opts).fail("a", errOutage).fail("b", errConflict).ok("c").err, 0, true)
		wantClass(t, c.call("abc", opts).fail("a", errFatal).err, waitlist.Fatal, true)
		wantClass(t, c.batch("abc").fail("ab", errConflict).err, 1, true)
		g := c.gather(gatherOptions{}, "a", "b")
		g.fail("a", &failure{2}).fail("b", errConflict)
		wantClass(t, g.items[0].Err, 2, true)
		wantClass(t, g.err, 1, true)
		c.down("x")
		wantClass(t, c.call("x", opts).err, 0, true)
	})
	scenario(t, "is absent if no peer's error is the Cause", func(t *testing.T, c *cluster) {
		wantClass(t, c.call("", options{}).err, 0, false)
		wantClass(t, c.gather(gatherOptions{}, "?").err, 0, false)
		wantClass(t, c.call("abc", options{Equal: equal}).ok("a").reply("b", 2, nil).fail("c", errOutage).err, 0, false)
		aborted := c.call("abc", options{Classify: classify}).fail("a", errConflict)
		c.List().FailAll(errConflict)
		late := c.call("abc", options{Classify: classify}).fail("a", errConflict)
		c.advance(timeout)
		wantClass(t, aborted.err, 0, false)
		wantClass(t, late.err, 0, false)
	})
}
