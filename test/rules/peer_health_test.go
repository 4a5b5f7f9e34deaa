package rules

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func trackedWrite(t *testing.T, l *WaitingList[int], key int, acks ...PeerID) {
	require.NoError(t, l.Add(key, Majority(1, 2, 3), func(Outcome[int]) {}))
	for _, peer := range acks {
		l.Ack(key, peer)
	}
}

func TestPeerHealth_CountsOnlyOutagesEvenAfterTheQuorum(t *testing.T) {
	for class, want := range map[Class]uint64{0: 2, Inconclusive: 2, Fatal - 1: 2, Fatal: 0, 1: 0} {
		l := New[int](Options{TrackPeers: true, Timeout: time.Hour})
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
	l := New[int](Options{TrackPeers: true, Timeout: time.Hour})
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
	require.Equal(t, PeerHealth{PeerStatus: PeerStatus{Peer: 3, Requests: 1}}, l.PeerHealth()[2])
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
	if UnderRace() {
		t.Skip("measured without the race detector")
	}
	const peers = 2000
	clock, before := NewFakeClock(time.Unix(0, 0)), HeapInUse()
	l := New[int](Options{TrackPeers: true, Clock: clock, ManualSweep: true, Shards: 1})
	for range 40 {
		clock.Advance(time.Minute)
		for peer := range PeerID(peers) {
			_ = l.Add(0, All(peer), func(Outcome[int]) {})
			l.Nack(0, peer, io.EOF)
		}
	}
	perPeer := (HeapInUse() - before) / peers
	t.Log("bytes per peer:", perPeer)
	require.Less(t, perPeer, int64(3<<10))
	require.Len(t, l.Peers(), peers)
}

func TestTrackPeers_IdleListsNeedNoGoroutineOrTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine stays
		clock := NewHandClock()
		for range Sized(10_000, 100) {
			l := New[int](Options{TrackPeers: true, Clock: clock, Shards: 1})
			require.NoError(t, l.Add(0, All(1), func(Outcome[int]) {}, Timeout(Forever)))
			l.Ack(0, 1)
		}
		require.Zero(t, clock.Armings.Load())
	})
}
