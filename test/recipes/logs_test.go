package recipes

import (
	"context"
	"fmt"
	"testing"
	"time"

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

// replies collects what clients are told, on the test's goroutine.
type replies []error

func (r *replies) add(err error) { *r = append(*r, err) }

func onFakeClock() (waitlist.Options, *waitlist.FakeClock) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	return waitlist.Options{Timeout: timeout, Clock: clock}, clock
}

// elect returns a term whose log ends at 100, of which 90 is committed.
func elect(t *testing.T, number uint64, opts waitlist.Options) *term {
	elected, err := newTerm(number, 90, 100, waitlist.Majority(1, 2, 3), opts)
	require.NoError(t, err)
	return elected
}

func enqueueNowhere(_, _ uint64) {}

func TestTerm_CommitsOnlyItsOwnEntriesAtAMajority(t *testing.T) {
	opts, clock := onFakeClock()
	leader, got := elect(t, 1, opts), new(replies)
	for _, index := range []uint64{100, 500} { // of an earlier term, and beyond the log
		leader.stored(1, 1, index)
		leader.stored(2, 1, index)
	}
	require.EqualValues(t, 90, leader.commits.Watermark())

	require.NoError(t, leader.propose(enqueueNowhere, func(err error) {
		got.add(err)
		require.NoError(t, leader.propose(enqueueNowhere, got.add), "a callback may propose")
	}))
	leader.stored(1, 1, 101)
	leader.stored(2, 1, 101)
	clock.Advance(timeout)
	require.Equal(t, &replies{nil, waitlist.ErrTimeout}, got)
}

func TestLosingLeadership_EndsTheRequestsOfBothListsOnce(t *testing.T) {
	opts, clock := onFakeClock()
	deposed, got := elect(t, 1, opts), new(replies)
	writes := waitlist.New[uint64](opts)
	write := func() error {
		return writes.Add(7, waitlist.All(1), func(out waitlist.Outcome[uint64]) { got.add(out.Err) }, waitlist.InSession(&deposed.Session))
	}
	require.NoError(t, write())
	require.NoError(t, deposed.propose(enqueueNowhere, got.add))

	deposed.End(errNotLeader)
	require.ErrorIs(t, write(), errNotLeader)
	require.ErrorIs(t, deposed.propose(func(_, _ uint64) { t.Error("appended by a follower") }, got.add), errNotLeader)
	writes.Ack(7, 1)
	deposed.commits.Advance(101) // another leader's entry
	clock.Advance(time.Hour)
	require.Len(t, *got, 2)
	for _, err := range *got {
		require.ErrorIs(t, err, errNotLeader)
	}
}

func TestTerm_LateAckDoesNotCountInTheNextTerm(t *testing.T) {
	opts, _ := onFakeClock()
	leader, got := elect(t, 3, opts), new(replies)
	require.NoError(t, leader.propose(enqueueNowhere, got.add))
	leader.stored(1, 3, 101)
	leader.stored(2, 1, 101)
	require.Empty(t, got)
	leader.stored(2, 3, 101)
	require.Equal(t, &replies{nil}, got)
}

func TestInSyncSet_TooFewReplicasFailWritesAtOnceUntilOneReturns(t *testing.T) {
	opts, _ := onFakeClock()
	p, got := &partition{commits: waitlist.NewWatermarkList(int64(-1), opts), minInSync: 2, last: -1}, new(replies)
	p.commits.Appended(p.last)
	_, err := p.commits.SetQuorum(waitlist.All(1, 2, 3), nil)
	require.NoError(t, err)
	produce := func() error {
		err := p.produce(func(int64) {}, got.add)
		p.commits.Ack(p.last, 1)
		return err
	}
	require.NoError(t, produce())
	require.NoError(t, produce())
	p.commits.Ack(0, 2)
	require.NoError(t, p.shrink(3))
	require.Equal(t, &replies{nil}, got)

	require.NoError(t, p.shrink(2))
	require.Equal(t, &replies{nil, errTooFewReplicas}, got)
	require.ErrorIs(t, produce(), errTooFewReplicas)
	require.EqualValues(t, 1, p.last, "nothing was appended")

	require.ErrorIs(t, p.expand(3, 0), waitlist.ErrBehind)
	require.NoError(t, p.expand(3, 1))
	require.NoError(t, produce())
	p.commits.Ack(2, 3)
	require.Equal(t, &replies{nil, errTooFewReplicas, nil}, got)
}

func TestFlush_ReturnsAfterEveryCallback(t *testing.T) {
	for name, end := range map[string]func(*producer){
		"committed": func(p *producer) { p.commits.Advance(5) },
		"timed out": func(*producer) {},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *cluster) {
				p, proceed := &producer{commits: waitlist.NewWatermarkList(uint64(0), waitlist.Options{Timeout: timeout})}, make(chan struct{})
				for index := range uint64(5) {
					p.send(index+1, func(error) { <-proceed })
				}
				flush, impatient := c.startWrite(p.flush), c.startWrite(p.flush)
				go end(p)
				expire()
				impatient.leaves()
				for range 5 {
					flush.waits()
					proceed <- struct{}{}
				}
				flush.succeeds()
			})
		})
	}
}

func TestReadIndex_AReadNeverJoinsARoundThatHasStarted(t *testing.T) {
	opts, _ := onFakeClock()
	r := &readIndexer{rounds: waitlist.New[uint64](opts), wake: make(chan struct{}, 1)}
	var got []string
	read := func() {
		require.NoError(t, r.request(func(out waitlist.Outcome[uint64]) { got = append(got, fmt.Sprint(out.Value, out.Err)) }, nil))
	}
	round := func(index uint64, err error, meanwhile func()) {
		require.Len(t, r.wake, 1)
		<-r.wake
		r.round(func() (uint64, error) { meanwhile(); return index, err })
	}
	read()
	read()
	round(10, nil, read)
	round(0, errOutage, read)
	round(12, nil, func() {})
	require.Equal(t, []string{"10 <nil>", "10 <nil>", "<nil> outage", "12 <nil>"}, got)
	require.Empty(t, r.wake)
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
