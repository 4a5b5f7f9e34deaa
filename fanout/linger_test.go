package fanout_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestLinger(t *testing.T) {
	scenario(t, "waits that long after the quorum, and only then cancels", func(t *testing.T, c *cluster) {
		p := c.call("abcde", options{Need: 2, Linger: time.Second, CancelUnused: true}).ok("e")
		c.advance(2 * time.Second)
		p.ok("b")
		c.advance(time.Second - 1)
		assert.Equal(t, "d", p.fail("a", errOutage).ok("c").wantWaiting("abcde").live())
		assert.Zero(t, c.Stats().Peers[3].Stragglers)
		c.advance(1)
		assert.Empty(t, p.wantSuccess("ebc").live())
		assert.Equal(t, []reply{
			{"a", 0, errOutage, false}, {"b", 1, nil, true}, {"c", 1, nil, true}, {"d", 1, nil, false}, {"e", 1, nil, true},
		}, p.ok("d").all)
	})
	scenario(t, "returns when all have responded or are down", func(t *testing.T, c *cluster) {
		opts := options{Linger: waitlist.Forever}
		c.call("abc", opts).ok("ab").wantWaiting("abc").ok("c").wantSuccess("abc")
		p := c.call("abc", opts).ok("ab")
		c.down("c")
		p.wantSuccess("ab")
		c.call("abc", opts).ok("ab").wantSuccess("ab")
	})
	scenario(t, "a lost quorum fails at once", func(t *testing.T, c *cluster) {
		c.call("abc", options{Linger: waitlist.Forever}).fail("ab", errOutage).wantLost(errOutage)
	})
	scenario(t, "keeps the successes of a failed zone", func(t *testing.T, c *cluster) {
		p := c.call("abcdef", options{Zone: pairs, Linger: time.Second, CancelUnused: true}).fail("a", errOutage)
		assert.Equal(t, "bcdef", p.live())
		p.ok("bcdef").wantSuccess("bcdef")
	})
	scenario(t, "keeps the values that agree with the first quorum", func(t *testing.T, c *cluster) {
		p := c.call("abcdef", options{Need: 2, Equal: equal, Linger: time.Second})
		p.reply("a", 2, nil).ok("bc").reply("de", 2, nil).ok("f").wantSuccess("bcf")
	})
	scenario(t, "does not return a value that Equal is reading", func(t *testing.T, c *cluster) {
		compared := make(chan bool)
		p := c.call("abc", options{Need: 1, Linger: time.Second, Equal: func(int, int) bool { return <-compared }}).ok("ab")
		c.advance(time.Second)
		p.wantWaiting("abc")
		compared <- true
		synctest.Wait()
		p.wantSuccess("a")
	})
}

func TestLinger_NothingFailsACallThatHasItsQuorum(t *testing.T) {
	for name, end := range map[string]func(*cluster, *probe[int], context.CancelFunc){
		"ctx":     func(_ *cluster, _ *probe[int], cancel context.CancelFunc) { cancel() },
		"Timeout": func(c *cluster, _ *probe[int], _ context.CancelFunc) { c.advance(timeout) },
		"Close":   func(c *cluster, _ *probe[int], _ context.CancelFunc) { c.List().Close() },
		"Fatal":   func(_ *cluster, p *probe[int], _ context.CancelFunc) { p.fail("d", errFatal) },
	} {
		scenario(t, name, func(t *testing.T, c *cluster) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			p := c.callIn(ctx, "abcde", options{Need: 2, Linger: waitlist.Forever, Classify: classify}).ok("abc")
			assert.Zero(t, c.List().FailAll(errOutage))
			end(c, p.wantWaiting("abcde"), cancel)
			synctest.Wait()
			p.wantSuccess("abc")
			assert.EqualValues(t, 1, c.List().Stats().Reached)
		})
	}
}
