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
	assert.Zero(t, fanout.AttemptOf(t.Context()))
	assert.Equal(t, "Attempt(0)", fanout.Attempt(0).String())
}
