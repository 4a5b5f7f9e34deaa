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

func TestPeers_ListsOnlyDownPeersWithoutTrackPeers(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, f, "k")
	require.Empty(t, f.Peers())
	f.PeerDown(9, kit.ErrTest)
	f.PeerDown(1, nil)
	clear(f.Peers()) // Peers returns a copy, so clearing it must not affect the list.
	require.Equal(t, []PeerStatus{{Peer: 1, Down: ErrNoReason}, {Peer: 9, Down: kit.ErrTest}}, f.Peers())
}

// peerTotals holds the Requests and Answers of each peer's PeerStatus.
type peerTotals map[PeerID][2]uint64

func peerTotalsOf(f *kit.KeyedFixture) peerTotals {
	all := peerTotals{}
	for _, p := range f.Peers() {
		all[p.Peer] = [2]uint64{p.Requests, p.Answers}
	}
	return all
}

func TestPeers_RequestsCountsEntriesButNotJoinsOrRejections(t *testing.T) {
	f := kit.NewKeyedFixture(Options{TrackPeers: true, Capacity: 2})
	f.Park(t, "k", kit.Ignore)
	require.ErrorIs(t, f.Add("k", kit.MajorityOfOthers, kit.Ignore), ErrDuplicateKey)
	require.NoError(t, f.Join("k", kit.Ignore))
	require.ErrorIs(t, f.Add("other", kit.MajorityOfOthers, kit.Ignore), ErrFull)
	for _, q := range []Quorum{Majority(2, 3, 4), kit.MajorityOf3} {
		_, err := f.SetQuorum("k", q)
		require.NoError(t, err)
	}
	require.Equal(t, peerTotals{1: {2, 0}, 2: {1, 0}, 3: {1, 0}, 4: {1, 0}}, peerTotalsOf(f))
}

func TestPeers_AnswersLeaveOutDuplicatesAndNonMembers(t *testing.T) {
	f := kit.NewKeyedFixture(Options{TrackPeers: true, Shards: 1})
	f.Park(t, "k", kit.Ignore)
	require.NoError(t, f.Add("other", All(4), kit.Ignore))
	f.AckBatch([]string{"k", "k"}, 1)
	f.Nack("k", 2, nil)
	require.Equal(t, AckDuplicate, f.Nack("k", 2, nil))
	require.Equal(t, AckNotMember, f.Ack("k", 4))
	require.Equal(t, AckUnknown, f.Ack("unknown", 9))
	require.Equal(t, peerTotals{1: {1, 1}, 2: {1, 1}, 3: {1, 0}, 4: {1, 0}}, peerTotalsOf(f))
}

func TestPeers_ThePeerThatIsAlwaysLastDoesNotLookSilent(t *testing.T) {
	f := kit.NewKeyedFixture(Options{TrackPeers: true})
	for i := range 100 {
		key := strconv.Itoa(i)
		require.NoError(t, f.Add(key, AtLeast(1, 1, 2, 3, 4), kit.Ignore))
		f.Ack(key, 1)
		require.Equal(t, AckUnknown, f.Ack(key, 2))
		require.Equal(t, AckUnknown, f.Nack(key, 3, nil))
	}
	require.Equal(t, peerTotals{1: {100, 100}, 2: {100, 100}, 3: {100, 100}, 4: {100, 0}}, peerTotalsOf(f))
}

func TestPeerUp_DiscardsAPeersCountersOnlyIfThePeerWasDown(t *testing.T) {
	f := kit.NewKeyedFixture(Options{TrackPeers: true})
	f.Park(t, "k", kit.Ignore)
	f.PeerDown(1, kit.ErrTest)
	require.Equal(t, PeerStatus{Peer: 1, Down: kit.ErrTest, Requests: 1}, f.Peers()[0])
	f.PeerUp(1)
	f.PeerUp(2)
	require.Equal(t, AckCounted, f.Ack("k", 1))
	require.Equal(t, peerTotals{2: {1, 0}, 3: {1, 0}}, peerTotalsOf(f),
		"a response must not make the list track a forgotten peer again")
}

// The list keeps each peer's recent results in time buckets. Here each request starts a new bucket.
func TestTrackPeers_DoesNotAllocateForRequestsAMinuteApart(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	l, quorum := New[int](Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1}), Majority(1, 2, 3)
	request := func() {
		clock.Advance(time.Minute)
		_ = l.Add(0, quorum, func(Outcome[int]) {})
		l.Ack(0, 1)
		l.Ack(0, 2)
		l.NackAs(0, 3, io.EOF, 1)
	}
	for range 20 { // Allocate all the buckets before measuring.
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
	synctest.Test(t, func(t *testing.T) { // synctest fails the test if a goroutine is left behind.
		clock := kit.NewHookedClock()
		for range quick.FullOrShort(10_000, 100) {
			l := New[int](Options{TrackPeers: true, Clock: clock, Shards: 1})
			require.NoError(t, l.Add(0, All(1), func(Outcome[int]) {}, Timeout(Forever)))
			l.Ack(0, 1)
		}
		require.Zero(t, clock.TimersSet.Load())
	})
}
