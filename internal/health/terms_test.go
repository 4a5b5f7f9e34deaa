package health

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func (n *node) laggingAfter(m *Monitor, d time.Duration) (peers []waitlist.PeerID) {
	n.clock.Advance(d)
	for _, p := range n.check(m).Peers {
		if p.State != OK {
			peers = append(peers, p.Peer)
		}
	}
	return peers
}

// The node follows the advice of BeginTerm. In each round it is an idle follower, is elected, and
// steps down with an entry that no member has acked.
func TestLag_OneListAcrossTermsShowsLagOnlyWhileTheNodeLeads(t *testing.T) {
	n := newNode(t, 100, waitlist.External())
	m := NewMonitor[int64](n.log)
	laggingAfter := func(d time.Duration) []waitlist.PeerID { return n.laggingAfter(m, d) }
	for last := int64(110); last <= 130; last += 10 {
		n.log.Appended(last)
		n.log.Advance(last - 1)
		require.Empty(t, laggingAfter(time.Minute), "as an idle follower")

		n.log.BeginTerm(last + 1)
		n.log.Appended(last)
		_, err := n.log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
		require.NoError(t, err)
		n.log.Appended(last + 1)
		require.Empty(t, laggingAfter(time.Second), "the time as a follower must not count as lag")
		n.log.Ack(last+1, 1)
		require.Equal(t, waitlist.AckDecided, n.log.Ack(last+1, 2))
		require.Equal(t, []waitlist.PeerID{3}, laggingAfter(time.Minute), "as the leader")

		n.log.Appended(last + 2)
		n.log.FailAll(io.EOF)
		_, err = n.log.SetQuorum(waitlist.External(), nil)
		require.NoError(t, err)
		require.Empty(t, laggingAfter(time.Minute), "after stepping down")
		require.Equal(t, Safe, n.check(m).Risk())
	}
}

// Peer 1 leads, and every member holds the whole log.
func TestLag_IdleTermShowsNoLagOnceEveryMemberHasAcked(t *testing.T) {
	for _, c := range []struct{ acked, lagging []waitlist.PeerID }{
		{acked: []waitlist.PeerID{1}, lagging: []waitlist.PeerID{2, 3}},
		{acked: []waitlist.PeerID{2, 3}, lagging: []waitlist.PeerID{1}},
		{acked: []waitlist.PeerID{1, 2, 3}},
	} {
		n := newNode(t, 100, waitlist.Majority(1, 2, 3))
		m := NewMonitor[int64](n.log)
		n.log.BeginTerm(111)
		n.log.Appended(110)
		for _, peer := range c.acked {
			n.log.Ack(110, peer)
		}
		require.Equal(t, c.lagging, n.laggingAfter(m, time.Minute), "with acks from %v", c.acked)
	}
}

// Peer 1 leads. Peer 2 has another leader's entries from 106 to 111, and peer 3 has up to 110.
func TestLag_AckOfTheMatchingPartOfALogCommitsNothing(t *testing.T) {
	n := newNode(t, 100, waitlist.Majority(1, 2, 3))
	m := NewMonitor[int64](n.log)
	n.log.BeginTerm(111)
	n.log.Appended(111)
	for peer, match := range map[waitlist.PeerID]int64{1: 111, 2: 105, 3: 110} {
		n.log.Ack(match, peer)
	}
	require.EqualValues(t, 100, n.log.Watermark(), "only the leader has entry 111")
	n.log.Ack(111, 3)
	require.EqualValues(t, 111, n.log.Watermark())
	require.Equal(t, []waitlist.PeerID{2}, n.laggingAfter(m, time.Minute))
}

func TestUncommittedAge_IsTheAgeOfAnEntryThatAcksCouldCommit(t *testing.T) {
	const minute = time.Minute
	for name, c := range map[string]struct {
		then func(log *waitlist.WatermarkList[int64])
		want time.Duration
	}{
		"nothing changes":         {func(*waitlist.WatermarkList[int64]) {}, 3 * minute},
		"the first entry commits": {func(l *waitlist.WatermarkList[int64]) { l.Ack(101, 1) }, 2 * minute},
		"both entries commit":     {func(l *waitlist.WatermarkList[int64]) { l.Advance(102) }, 0},
		"both are truncated":      {func(l *waitlist.WatermarkList[int64]) { _, _ = l.Truncate(101, nil) }, 0},
		"the list is closed":      {func(l *waitlist.WatermarkList[int64]) { _ = l.Close() }, 0},
		"the members leave":       {func(l *waitlist.WatermarkList[int64]) { _, _ = l.SetQuorum(waitlist.External(), nil) }, 0},
		"an empty term begins":    {func(l *waitlist.WatermarkList[int64]) { l.BeginTerm(103); l.Appended(102) }, 0},
		"a term gets an entry":    {func(l *waitlist.WatermarkList[int64]) { l.BeginTerm(103); l.Appended(103) }, minute},
	} {
		n := newNode(t, 100, waitlist.All(1))
		m := NewMonitor[int64](n.log)
		n.log.Appended(100)
		n.log.Appended(101)
		n.clock.Advance(time.Second)
		require.Zero(t, n.check(m).UncommittedAge, "a short age must show as 0")
		n.clock.Advance(minute - time.Second)
		n.log.Appended(102)
		n.clock.Advance(minute)
		c.then(n.log)
		n.clock.Advance(minute)
		require.Equal(t, c.want, n.check(m).UncommittedAge, name)
	}
}
