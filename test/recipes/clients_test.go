package recipes

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// writeByAddOrJoin is writeOnce for a client whose connection ends with ctx.
func writeByAddOrJoin(ctx context.Context, n *node, id uint64, r row) error {
	var conn waitlist.Session
	defer context.AfterFunc(ctx, func() { conn.End(ctx.Err()) })()
	reply := make(chan error, 1)
	if err := addOrJoin(n, id, r, &conn, func(err error) { reply <- err }); err != nil {
		return err
	}
	return <-reply
}

func writeOnceWithHints(ctx context.Context, n *node, id uint64, r row) error {
	return writeOnce(ctx, n, id, r, func(ctx context.Context, n *node, r row) error {
		return writeWithHints(ctx, n, r, new(hintQueue))
	})
}

var receivers = map[string]func(context.Context, *node, uint64, row) error{"writeOnce": writeOnceWithHints, "addOrJoin": writeByAddOrJoin}

func eachReceiver(t *testing.T, test func(c *cluster, attempt func() *caller)) {
	for name, handle := range receivers {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *cluster) {
				test(c, func() *caller {
					return c.startWrite(func(ctx context.Context) error { return handle(ctx, c.node, 7, newRow) })
				})
			})
		})
	}
}

func TestReceiver_RetryGetsTheSuccessThatItsClientMissed(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		attempt().leaves()
		c.sent().to(1, 2).ack(row{})
		time.Sleep(59 * time.Second)
		attempt().succeeds()
		require.Empty(c, c.sent())
	})
}

func TestReceiver_RetriesJoinTheAttemptInFlight(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		attempt().leaves()
		second, third, sent := attempt(), attempt(), c.sent()
		require.Len(c, sent, 3)
		sent.ack(row{})
		second.succeeds()
		third.succeeds()
	})
}

func TestReceiver_RetryAfterAFailureIsSentAgain(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		first := attempt()
		c.sent().nack(errOutage)
		first.fails(errOutage)
		retry := attempt()
		c.sent().ack(row{})
		retry.succeeds()
	})
}

func TestReceiver_ClientIDDoesNotCollideWithTheNodesOwn(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		c.node.lastID.Store(6) // the next id is also the client's
		other, toOther := quorumRecipes["write"].start(c, "other"), c.sent()
		client, sent := attempt(), c.sent()
		require.Len(c, sent, 3)
		require.EqualValues(c, 7, toOther[0].id)
		toOther.ack(row{})
		other.succeeds()
		client.waits()
		sent.ack(row{})
		client.succeeds()
	})
}

func TestReceiver_LateNackDoesNotFailTheNextAttempt(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		first, late := attempt(), c.sent()
		expire()
		first.fails(waitlist.ErrTimeout)
		retry, sent := attempt(), c.sent()
		late.nack(errOutage)
		sent.to(1, 2).ack(row{})
		retry.succeeds()
	})
}

func TestReceiver_SettlingAttemptDoesNotBlockItsRetry(t *testing.T) {
	eachReceiver(t, func(c *cluster, attempt func() *caller) {
		first := attempt()
		c.sent().to(1, 2).nack(errOutage)
		first.fails(errOutage)
		time.Sleep(14 * time.Second)
		retry := attempt()
		c.sent().ack(row{})
		retry.succeeds()
	})
}

func TestReceiver_AnotherBodyDoesNotSucceedUnsent(t *testing.T) {
	for _, handle := range receivers {
		simulate(t, func(c *cluster) {
			attempt := func(r row) *caller {
				return c.startWrite(func(ctx context.Context) error { return handle(ctx, c.node, 7, r) })
			}
			first, joined := attempt(oldRow), attempt(newRow)
			c.sent().ack(row{})
			first.succeeds()
			joined.fails(errReusedID)
			attempt(newRow).fails(errReusedID)
			attempt(oldRow).succeeds()
			require.Empty(c, c.sent())
		})
	}
}

func nodeWithoutTimeouts(quorum waitlist.Quorum) *node {
	opts := waitlist.Options{ManualSweep: true}
	return &node{list: waitlist.New[uint64](opts), once: waitlist.New[uint64](opts), quorum: quorum}
}

func TestReceiver_RacingAttemptsSendOnce(t *testing.T) {
	for name, handle := range receivers {
		var sent atomic.Uint64
		n := nodeWithoutTimeouts(waitlist.All(1))
		n.transmit = func(to waitlist.PeerID, m message) {
			sent.Add(1)
			receive(n, to, m, nil)
		}
		var id uint64
		attempt := func() { assert.NoError(t, handle(t.Context(), n, id, newRow), name) }
		kit.Collide(kit.Rounds(20_000), func() { id++ }, func() { require.Equal(t, id, sent.Load(), name) }, attempt, attempt, attempt)
	}
}

func TestAddOrJoin_RaceWithTheEndLosesNoCallback(t *testing.T) {
	n := nodeWithoutTimeouts(waitlist.External())
	var unanswered atomic.Int32
	attempt := func() {
		unanswered.Add(1)
		assert.NoError(t, addOrJoin(n, 1, newRow, nil, func(error) { unanswered.Add(-1) }))
	}
	end := func() { n.list.Fail(n.lastID.Load(), errOutage) }
	kit.Collide(kit.Rounds(100_000), attempt, func() {
		end()
		require.Zero(t, unanswered.Load())
	}, attempt, end)
}

func TestSharedRead_CanceledCallersDoNotStartMoreFetches(t *testing.T) {
	simulate(t, func(c *cluster) {
		read := quorumRecipes["sharedRead"]
		var patient []*caller
		for range 2 { // with nobody else waiting, and then with somebody
			for range 10 {
				read.start(c, "k").leaves()
			}
			patient = append(patient, read.start(c, "k"))
		}
		sent := c.sent()
		require.Len(c, sent, len(replicas))
		sent.ack(newRow)
		for _, k := range patient {
			require.Equal(c, newRow, k.succeeds())
		}
	})
}

// This is the limitation that the recipe warns about.
func TestSharedRead_JoinedReadCanMissAnEarlierWrite(t *testing.T) {
	simulate(t, func(c *cluster) {
		read := quorumRecipes["sharedRead"]
		read.start(c, "k")
		beforeWrite := c.sent()

		put := quorumRecipes["write"].start(c, "k")
		c.sent().ack(newRow)
		put.succeeds()

		joined := read.start(c, "k")
		beforeWrite.ack(oldRow)
		require.Equal(c, oldRow, joined.succeeds())
	})
}

func dial(c *cluster, streams uint16) (*conn, func() *caller) {
	link := &conn{calls: waitlist.New[uint16](waitlist.Options{Timeout: timeout}), free: make(chan uint16, streams)}
	for id := range streams {
		link.free <- id
	}
	link.write = func(id uint16, _ string) error {
		c.deliver(packet{respond: func(r row, _ error) { link.received(id, r.value) }})
		return nil
	}
	return link, func() *caller {
		return c.start(func(ctx context.Context) (row, error) {
			value, err := link.call(ctx, "query")
			return row{value: value}, err
		})
	}
}

func TestConn_AbandonedStreamIDIsReservedUntilItsResponse(t *testing.T) {
	simulate(t, func(c *cluster) {
		_, call := dial(c, 1)
		timesOut := func(k *caller) {
			expire()
			k.fails(waitlist.ErrTimeout)
		}
		for _, abandon := range []func(*caller){timesOut, (*caller).leaves} {
			abandon(call())
			late, next := c.sent(), call()
			time.Sleep(time.Hour)
			call().leaves()
			require.Empty(c, c.sent())
			late.ack(oldRow)
			next.waits()
			c.sent().ack(newRow)
			require.Equal(c, "new", next.succeeds().value)
		}
	})
}

func TestConn_MatchesResponsesOutOfOrder(t *testing.T) {
	simulate(t, func(c *cluster) {
		_, call := dial(c, 2)
		first, second, sent := call(), call(), c.sent()
		sent[1:].ack(newRow)
		sent[:1].ack(oldRow)
		require.Equal(c, "old", first.succeeds().value)
		require.Equal(c, "new", second.succeeds().value)
	})
}

func TestConn_FailedWriteEndsAllCallsAndLeaksNoID(t *testing.T) {
	simulate(t, func(c *cluster) {
		link, call := dial(c, 2)
		inFlight := call()
		link.write = func(uint16, string) error { return io.EOF }
		call().fails(waitlist.ErrUnreachable)
		inFlight.fails(waitlist.ErrUnreachable)
		call().fails(waitlist.ErrNotParked)
		require.Len(c, link.free, 2)
	})
}

func TestPoll_EachCallerHasItsOwnDeadline(t *testing.T) {
	simulate(t, func(c *cluster) {
		var store sync.Map
		pollFor := func(d time.Duration) *caller {
			return c.start(func(ctx context.Context) (row, error) {
				ctx, cancel := context.WithTimeout(ctx, d)
				defer cancel()
				return poll(ctx, c.readers, &store, "k")
			})
		}
		short, long := pollFor(time.Second), pollFor(time.Hour)
		time.Sleep(time.Minute)
		short.fails(context.DeadlineExceeded)
		c.readers.Complete("k", nil) // a late wake-up for a row that is gone
		long.waits()
		publish(c.readers, &store, newRow)
		require.Equal(c, newRow, long.succeeds())
	})
}

// hookClock calls a function whenever it is read.
type hookClock struct {
	waitlist.FakeClock
	hook func()
}

func (c *hookClock) Now() time.Time {
	c.hook()
	return c.FakeClock.Now()
}

func TestPoll_MissesNoRowPublishedJustBeforeItParks(t *testing.T) {
	simulate(t, func(c *cluster) {
		var store sync.Map
		clock := &hookClock{hook: func() {}}
		polls := waitlist.New[string](waitlist.Options{Clock: clock})
		clock.hook = func() { store.Store("k", newRow) } // Wait reads the clock before it parks
		k := c.start(func(ctx context.Context) (row, error) { return poll(ctx, polls, &store, "k") })
		require.Equal(c, newRow, k.succeeds())
	})
}
