package waitlist_test

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func trackedWrite(t *testing.T, l *waitlist.WaitingList[int], key int, acks ...waitlist.PeerID) {
	require.NoError(t, l.Add(key, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[int]) {}))
	for _, peer := range acks {
		l.Ack(key, peer)
	}
}

func TestPeerHealth_CountsOnlyOutagesEvenAfterTheQuorum(t *testing.T) {
	for class, want := range map[waitlist.Class]uint64{0: 2, waitlist.Inconclusive: 2, waitlist.Fatal - 1: 2, waitlist.Fatal: 0, 1: 0} {
		l := waitlist.New[int](waitlist.Options{TrackPeers: true})
		trackedWrite(t, l, 1)
		trackedWrite(t, l, 2, 1, 2)
		l.NackAs(1, 3, io.EOF, class)
		l.NackAs(1, 3, io.EOF, class) // a duplicate
		l.NackAs(2, 3, io.EOF, class)
		l.NackAs(2, 9, io.EOF, class) // never named
		require.Len(t, l.PeerHealth(), 3)
		require.Equal(t, want, l.PeerHealth()[2].Failures, "class %d", class)
		require.NoError(t, l.Close())
	}
}

func TestPeerHealth_LastErrorIsTheLatestOfAllShardsUntilPeerUp(t *testing.T) {
	l := waitlist.New[int](waitlist.Options{TrackPeers: true})
	defer l.Close()
	for key := range 100 {
		reason := fmt.Errorf("error %d", key)
		trackedWrite(t, l, key, 1, 2)
		l.Nack(key, 3, reason)
		require.Same(t, reason, l.PeerHealth()[2].LastError)
	}
	require.Zero(t, testing.AllocsPerRun(100, func() { l.Nack(0, 3, io.EOF) }))
	l.PeerDown(3, nil)
	l.PeerUp(3)
	trackedWrite(t, l, 0)
	require.Equal(t, waitlist.PeerHealth{PeerStatus: waitlist.PeerStatus{Peer: 3, Requests: 1}}, l.PeerHealth()[2])
}

func TestTrackPeers_AllocatesNothingEvenIfEachRequestOpensABucket(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	l, quorum := waitlist.New[int](waitlist.Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1}), waitlist.Majority(1, 2, 3)
	request := func() {
		clock.Advance(time.Minute)
		_ = l.Add(0, quorum, func(waitlist.Outcome[int]) {})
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
	if kit.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const peers = 2000
	clock, before := waitlist.NewFakeClock(time.Unix(0, 0)), kit.HeapInUse()
	l := waitlist.New[int](waitlist.Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1})
	for range 40 {
		clock.Advance(time.Minute)
		for peer := range waitlist.PeerID(peers) {
			_ = l.Add(0, waitlist.All(peer), func(waitlist.Outcome[int]) {})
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
		clock := kit.NewHandClock()
		for range 10_000 {
			l := waitlist.New[int](waitlist.Options{TrackPeers: true, Clock: clock, Shards: 1})
			require.NoError(t, l.Add(0, waitlist.All(1), func(waitlist.Outcome[int]) {}, waitlist.Timeout(waitlist.Forever)))
			l.Ack(0, 1)
		}
		require.Zero(t, clock.Armings.Load())
	})
}
