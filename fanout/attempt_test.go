package fanout_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/fanout"
)

func TestAttemptOf_SaysWhyAnRPCWasStarted(t *testing.T) {
	scenario(t, "hedge, then failure", func(t *testing.T, c *cluster) {
		attempts := make(chan string, 3)
		rpc := func(ctx context.Context, peer string) (int, error) {
			attempts <- fmt.Sprint(peer, " ", fanout.AttemptOf(ctx))
			switch peer {
			case "a":
				<-ctx.Done()
				return 0, ctx.Err()
			case "b":
				return 0, errOutage
			}
			return 1, nil
		}
		go fanout.Call(t.Context(), c.Group, split("abc"), rpc, options{Need: 1, Hedge: hedge, CancelUnused: true})
		assert.Equal(t, "a first", <-attempts)
		c.advance(hedge)
		assert.Equal(t, "b hedge", <-attempts)
		assert.Equal(t, "c replacement", <-attempts)
	})
	scenario(t, "a probe", func(t *testing.T, c *cluster) {
		for range 100 {
			p := c.call("ab", options{Need: 1, Adaptive: true})
			if probe := p.contexts["b"]; probe != nil {
				assert.Equal(t, fanout.AttemptProbe, fanout.AttemptOf(probe))
				return
			}
			p.ok("a")
		}
		t.Error("no spare was probed")
	})
	assert.Zero(t, fanout.AttemptOf(t.Context()))
	assert.Equal(t, "Attempt(0)", fanout.Attempt(0).String())
	assert.Equal(t, "probe Attempt(77)", fmt.Sprint(fanout.AttemptProbe, fanout.Attempt(77)))
	assert.NotEmpty(t, (fanout.AttemptProbe + 1).String())
}
