package recipes

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// quorumRecipe adapts a recipe that waits for peers to the tests in this file. It has either read or write.
type quorumRecipe struct {
	read  func(ctx context.Context, c *cluster, key string) (row, error)
	write func(ctx context.Context, n *node, r row) error
}

var quorumRecipes = map[string]quorumRecipe{
	"write": {write: func(_ context.Context, n *node, r row) error {
		reply := make(chan error, 1)
		write(n, r, func(err error) { reply <- err })
		return <-reply
	}},
	"writeWithHints": {write: func(ctx context.Context, n *node, r row) error {
		return writeWithHints(ctx, n, r, new(hintQueue))
	}},
	"writeWithResend": {write: writeWithResend},
	"commit": {write: func(ctx context.Context, n *node, r row) error {
		return commit(ctx, n, r, func(uint64) error { return nil })
	}},
	"loggedWrite": {write: func(ctx context.Context, n *node, r row) error {
		return loggedWrite(ctx, n, r, slog.New(slog.DiscardHandler))
	}},
	"writeOnce": {write: func(ctx context.Context, n *node, r row) error {
		return writeOnceWithHints(ctx, n, n.lastID.Add(1), r)
	}},
	"addOrJoin": {write: func(ctx context.Context, n *node, r row) error {
		return writeByAddOrJoin(ctx, n, n.lastID.Add(1), r)
	}},
	"readWithRepair": {read: func(ctx context.Context, c *cluster, key string) (row, error) {
		return readWithRepair(ctx, c.node, key)
	}},
	"hedgedRead": {read: func(ctx context.Context, c *cluster, _ string) (row, error) {
		return hedgedRead(ctx, c.group, replicas, c.rpc)
	}},
	"sharedRead": {read: func(ctx context.Context, c *cluster, key string) (row, error) {
		return sharedRead(ctx, c.readers, key, func(ctx context.Context, key string) (row, error) {
			return readWithRepair(ctx, c.node, key)
		})
	}},
}

func (r quorumRecipe) start(c *cluster, key string) *caller {
	if r.read != nil {
		return c.start(func(ctx context.Context) (row, error) { return r.read(ctx, c, key) })
	}
	return c.startWrite(func(ctx context.Context) error { return r.write(ctx, c.node, row{key: key}) })
}

func (r quorumRecipe) succeeds(k *caller, want row) {
	k.t.Helper()
	if got := k.succeeds(); r.read != nil {
		require.Equal(k.t, want, got)
	}
}

func eachQuorumRecipe(t *testing.T, test func(*cluster, quorumRecipe)) {
	for name, r := range quorumRecipes {
		t.Run(name, func(t *testing.T) { simulate(t, func(c *cluster) { test(c, r) }) })
	}
}

func TestTimeoutIsAnErrorNotAStaleOrEmptyValue(t *testing.T) {
	eachQuorumRecipe(t, func(c *cluster, r quorumRecipe) {
		stale := r.start(c, "k")
		c.sent().to(1).ack(oldRow)
		silent := r.start(c, "other")
		stale.waits()
		expire()
		stale.fails(waitlist.ErrTimeout)
		silent.fails(waitlist.ErrTimeout)
	})
}

func TestLostQuorumIsAnErrorNotAStaleValue(t *testing.T) {
	eachQuorumRecipe(t, func(c *cluster, r quorumRecipe) {
		call, sent := r.start(c, "k"), c.sent()
		sent.to(1).ack(oldRow)
		sent.to(2, 3).nack(errOutage)
		call.fails(errOutage)
	})
}

func TestLateResponseDoesNotCountForTheNextRequest(t *testing.T) {
	eachQuorumRecipe(t, func(c *cluster, r quorumRecipe) {
		for _, slow := range []int{1, 3} { // a straggler, and a timeout
			first, sent := r.start(c, "k"), c.sent()
			sent[slow:].ack(oldRow)
			if !first.returned() {
				expire()
			}
			c.sent() // resends and decisions

			second, fresh := r.start(c, "k"), c.sent()
			sent[:slow].ack(oldRow)
			fresh.to(sent[1].to).ack(newRow)
			second.waits()
			fresh.to(sent[0].to, sent[2].to).ack(newRow)
			r.succeeds(second, newRow)
			c.sent()
		}
	})
}

func TestTwoCallersGetTheirOwnResults(t *testing.T) {
	eachQuorumRecipe(t, func(c *cluster, r quorumRecipe) {
		first, toFirst := r.start(c, "k"), c.sent()
		second, toSecond := r.start(c, "other"), c.sent()
		toSecond.ack(newRow)
		r.succeeds(second, newRow)
		first.waits()
		toFirst.ack(oldRow)
		r.succeeds(first, oldRow)
	})
}

func TestRejectedRequestGetsAnErrorAndSendsNothing(t *testing.T) {
	eachQuorumRecipe(t, func(c *cluster, r quorumRecipe) {
		c.close()
		r.start(c, "k").fails(waitlist.ErrClosed)
		require.Empty(c, c.sent())
	})
}
