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
		assert.Equal(t, waitlist.Stats{Added: 1, Reached: 1, Settling: 1}, c.List().Stats())
		c.advance(1)
		assert.Empty(t, p.wantSuccess("ebc").live())
		assert.Zero(t, c.List().Stats().Running, "Settled is not running yet")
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
		blocked := func(int, int) bool { <-t.Context().Done(); return true }
		c.call("abc", options{Need: 3, Linger: waitlist.Forever, Equal: blocked}).ok("ab").fail("c", errOutage).wantLost(errOutage)
	})
	scenario(t, "keeps the successes of a failed zone", func(t *testing.T, c *cluster) {
		p := c.call("abcdef", options{Zone: pairs, Linger: time.Second, CancelUnused: true}).fail("a", errOutage)
		assert.Equal(t, "bcdef", p.live())
		p.ok("bcdef").wantSuccess("bcdef")
	})
	scenario(t, "keeps the values that agree with the first quorum", func(t *testing.T, c *cluster) {
		p := c.call("abcdef", options{Need: 2, Equal: equal, Linger: time.Second})
		p.reply("a", 2, nil).ok("bc").reply("de", 2, nil).ok("f").wantSuccess("bcf")
		c.call("abcd", options{Need: 2, Equal: equal, Linger: time.Second}).ok("ab").reply("cd", 2, nil).wantSuccess("ab")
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
	scenario(t, "the cause of ctx reaches the RPCs only with CancelUnused", func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithCancelCause(t.Context())
		read := c.callIn(ctx, "abc", options{Linger: time.Second, CancelUnused: true}).ok("ab")
		write := c.callIn(ctx, "abc", options{Linger: time.Second}).ok("ab")
		cancel(errConflict)
		synctest.Wait()
		assert.Equal(t, errConflict, context.Cause(read.wantSuccess("ab").contexts["c"]))
		assert.Equal(t, "c", write.wantSuccess("ab").live())
	})
	scenario(t, "a Fatal error adds no reply, even under Answered", func(t *testing.T, c *cluster) {
		opts := options{Quorum: waitlist.Answered(waitlist.AtLeast(1, c.ids("abcd")...)), Linger: time.Second, Classify: classify}
		c.call("abcd", opts).ok("a").fail("b", errOutage).fail("c", errFatal).wantSuccess("ab")
	})
	scenario(t, "with Equal, a straggler may return before the caller does", func(t *testing.T, c *cluster) {
		ctx := stalled{t.Context(), make(chan struct{})}
		p := c.callIn(ctx, "abc", options{Linger: time.Second, Equal: equal}).ok("ab")
		c.advance(time.Second)
		p.ok("c")
		close(ctx.resume)
		synctest.Wait()
		p.wantSuccess("ab")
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
