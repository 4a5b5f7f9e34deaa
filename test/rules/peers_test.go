package rules

import (
	"io"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestPeers_WithoutTrackingListsThoseThatAreDown(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, s, "k")
	require.Empty(t, s.Peers())
	s.PeerDown(9, kit.ErrTest)
	s.PeerDown(1, nil)
	clear(s.Peers()) // a copy
	require.Equal(t, []PeerStatus{{Peer: 1, Down: ErrNoReason}, {Peer: 9, Down: kit.ErrTest}}, s.Peers())
}

// totals are Requests and Answers by peer.
type totals map[PeerID][2]uint64

func totalsOf(s *kit.KeyedFixture) totals {
	all := totals{}
	for _, p := range s.Peers() {
		all[p.Peer] = [2]uint64{p.Requests, p.Answers}
	}
	return all
}

func TestPeers_RequestsCountEntries(t *testing.T) {
	s := kit.NewKeyedFixture(Options{TrackPeers: true, Capacity: 2})
	s.Park(t, "k", kit.Ignore)
	require.ErrorIs(t, s.Add("k", kit.MajorityOfOthers, kit.Ignore), ErrDuplicateKey)
	require.NoError(t, s.Join("k", kit.Ignore))
	require.ErrorIs(t, s.Add("other", kit.MajorityOfOthers, kit.Ignore), ErrFull)
	for _, q := range []Quorum{Majority(2, 3, 4), kit.MajorityOf3} {
		_, err := s.SetQuorum("k", q)
		require.NoError(t, err)
	}
	require.Equal(t, totals{1: {2, 0}, 2: {1, 0}, 3: {1, 0}, 4: {1, 0}}, totalsOf(s))
}

func TestPeers_AnswersLeaveOutDuplicatesAndNonMembers(t *testing.T) {
	s := kit.NewKeyedFixture(Options{TrackPeers: true, Shards: 1})
	s.Park(t, "k", kit.Ignore)
	require.NoError(t, s.Add("other", All(4), kit.Ignore))
	s.AckBatch([]string{"k", "k"}, 1)
	s.Nack("k", 2, nil)
	require.Equal(t, AckDuplicate, s.Nack("k", 2, nil))
	require.Equal(t, AckNotMember, s.Ack("k", 4))
	require.Equal(t, AckUnknown, s.Ack("unknown", 9))
	require.Equal(t, totals{1: {1, 1}, 2: {1, 1}, 3: {1, 0}, 4: {1, 0}}, totalsOf(s))
}

func TestPeers_ThePeerThatIsAlwaysLastDoesNotLookSilent(t *testing.T) {
	s := kit.NewKeyedFixture(Options{TrackPeers: true})
	for i := range 100 {
		key := strconv.Itoa(i)
		require.NoError(t, s.Add(key, AtLeast(1, 1, 2, 3, 4), kit.Ignore))
		s.Ack(key, 1)
		require.Equal(t, AckUnknown, s.Ack(key, 2))
		require.Equal(t, AckUnknown, s.Nack(key, 3, nil))
	}
	require.Equal(t, totals{1: {100, 100}, 2: {100, 100}, 3: {100, 100}, 4: {100, 0}}, totalsOf(s))
}

func TestPeers_PeerUpRemovesOnlyAPeerThatIsDown(t *testing.T) {
	s := kit.NewKeyedFixture(Options{TrackPeers: true})
	s.Park(t, "k", kit.Ignore)
	s.PeerDown(1, kit.ErrTest)
	require.Equal(t, PeerStatus{Peer: 1, Down: kit.ErrTest, Requests: 1}, s.Peers()[0])
	s.PeerUp(1)
	s.PeerUp(2)
	require.Equal(t, AckCounted, s.Ack("k", 1))
	require.Equal(t, totals{2: {1, 0}, 3: {1, 0}}, totalsOf(s), "a response adds no peer")
}

func TestTrackPeers_AllocatesNothingEvenIfEachRequestOpensABucket(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	l, quorum := New[int](Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1}), Majority(1, 2, 3)
	request := func() {
		clock.Advance(time.Minute)
		_ = l.Add(0, quorum, func(Outcome[int]) {})
		l.Ack(0, 1)
		l.Ack(0, 2)
		l.NackAs(0, 3, io.EOF, 1)
	}
	for range 20 { // fills the rings
		request()
	}
	require.Zero(t, testing.AllocsPerRun(100, request))
	require.EqualValues(t, 121, l.Stats().Reached)
}

func TestTrackPeers_MemoryPerPeerIsBounded(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const peers = 2000
	clock, before := NewFakeClock(time.Unix(0, 0)), kit.HeapInUse()
	l := New[int](Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1})
	for range 40 {
		clock.Advance(time.Minute)
		for peer := range PeerID(peers) {
			_ = l.Add(0, All(peer), func(Outcome[int]) {})
			l.Nack(0, peer, io.EOF)
		}
	}
	perPeer := (kit.HeapInUse() - before) / peers
	t.Log("bytes per peer:", perPeer)
	require.Less(t, perPeer, int64(3<<10))
	require.Len(t, l.Peers(), peers)
}

func TestTrackPeers_IdleListsNeedNoGoroutineOrTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine stays
		clock := kit.NewHookedClock()
		for range quick.FullOrShort(10_000, 100) {
			l := New[int](Options{TrackPeers: true, Clock: clock, Shards: 1})
			require.NoError(t, l.Add(0, All(1), func(Outcome[int]) {}, Timeout(Forever)))
			l.Ack(0, 1)
		}
		require.Zero(t, clock.TimersSet.Load())
	})
}
