package recipes

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestPropose_EndsWithItsResultItsTimeoutOrItsTerm(t *testing.T) {
	simulate(t, func(c *cluster) {
		var term waitlist.Session
		call := func(ctx context.Context) (row, error) {
			return propose(ctx, c.node, &term, func(id uint64) error {
				c.deliver(packet{respond: func(r row, _ error) { c.node.list.Complete(id, r) }})
				return nil
			})
		}
		first, late := c.start(call), c.sent()
		expire()
		first.fails(waitlist.ErrTimeout)

		second, third := c.start(call), c.start(call)
		late.ack(oldRow)
		c.sent()[:1].ack(newRow)
		require.Equal(c, newRow, second.succeeds())

		term.End(errNotLeader)
		third.fails(errNotLeader)
		c.start(call).fails(waitlist.ErrNotParked)
		require.Empty(c, c.sent())
	})
}

// elect returns the leader of term 1, whose log ends at 100, and a function that proposes.
func elect(c *cluster) (*leader, func() *caller) {
	l := &leader{commits: waitlist.NewWatermarkList(uint64(90), waitlist.Options{Timeout: timeout, Executor: waitlist.InOrder()})}
	require.NoError(c, l.elected(1, 100, c.node.quorum))
	replicate := func(term, index uint64) {
		for _, peer := range c.node.quorum.Members() {
			c.deliver(packet{to: peer, respond: func(row, error) { l.stored(peer, term, index) }})
		}
	}
	return l, func() *caller {
		return c.startWrite(func(context.Context) error {
			reply := make(chan error, 1)
			if err := l.propose(replicate, func(err error) { reply <- err }); err != nil {
				return err
			}
			return <-reply
		})
	}
}

func TestLeader_CommitsOnlyItsOwnEntriesAtAMajority(t *testing.T) {
	simulate(t, func(c *cluster) {
		l, propose := elect(c)
		for _, index := range []uint64{100, 500} { // of an earlier term, and beyond the log
			l.stored(1, 1, index)
			l.stored(2, 1, index)
		}
		require.EqualValues(c, 90, l.commits.Watermark())

		first, toFirst := propose(), c.sent()
		second, toSecond := propose(), c.sent()
		toSecond.to(1).ack(row{})
		toFirst.to(2).ack(row{})
		first.succeeds()
		expire()
		second.fails(waitlist.ErrTimeout)
	})
}

func TestLeader_LateAckDoesNotCountInTheNextTerm(t *testing.T) {
	simulate(t, func(c *cluster) {
		l, propose := elect(c)
		deposed, late := propose(), c.sent()
		l.stepDown()
		require.True(c, deposed.returned())
		require.ErrorContains(c, deposed.err, "leadership lost")
		propose().fails(errNotLeader)

		require.NoError(c, l.elected(3, 100, c.node.quorum))
		sameIndex := propose()
		late.ack(row{})
		sameIndex.waits()
		c.sent().ack(row{})
		sameIndex.succeeds()
	})
}

func TestInSyncSet_NeverAcknowledgesWithTooFewReplicas(t *testing.T) {
	simulate(t, func(c *cluster) {
		partition := waitlist.NewWatermarkList(int64(-1), waitlist.Options{Timeout: timeout})
		produce := func(offset int64) *caller {
			return c.startWrite(func(ctx context.Context) error {
				_, err := partition.Wait(ctx, offset)
				return err
			})
		}
		_, err := partition.SetQuorum(waitlist.All(1, 2, 3), nil)
		require.NoError(c, err)
		first, second := produce(4), produce(5)
		partition.Ack(5, 1)
		partition.Ack(4, 2)
		first.waits()
		require.NoError(c, shrink(partition, 3, 2))
		first.succeeds()

		require.Error(c, shrink(partition, 2, 2))
		require.Equal(c, waitlist.AckNotMember, partition.Ack(2, 3))
		expire()
		second.fails(waitlist.ErrTimeout)

		require.ErrorIs(c, expand(partition, 3, 2), waitlist.ErrBehind)
		require.NoError(c, expand(partition, 3, 4))
		require.Len(c, partition.Quorum().Members(), 3)
	})
}

func TestReadAfter_LaggingFollowerReturnsAnErrorNotAStaleValue(t *testing.T) {
	simulate(t, func(c *cluster) {
		applied := waitlist.NewWatermarkList(uint64(17), waitlist.Options{Timeout: timeout})
		read := func(lastWrite uint64) *caller {
			return c.start(func(ctx context.Context) (row, error) {
				return readAfter(ctx, applied, lastWrite, func() row { return row{version: applied.Watermark()} })
			})
		}
		require.EqualValues(c, 17, read(12).succeeds().version)
		near, far := read(18), read(19)
		applied.Advance(18)
		require.EqualValues(c, 18, near.succeeds().version)
		expire()
		far.fails(waitlist.ErrTimeout)
	})
}
