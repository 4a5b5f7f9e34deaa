package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/health"
)

func TestPeerName_DoesNotReadThroughAPointer(t *testing.T) {
	type client struct{ token string }
	g, peer := fanout.New[*client](fanout.Config{}), &client{"secret"}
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
			peers, cause := manyPeers(400), errors.New(text)
			err := c.call(string(peers), options{}).fail(string(peers[:200]), cause).wantLost(cause)
			assert.Less(t, len(err.Error()), 4096)
			assert.Regexp(t, `; Ā: .*; and \d+ more; no response from .*, and 72 more$`, err.Error())
		})
	}
}
