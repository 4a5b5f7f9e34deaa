package rules

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

func addAndAckBy(t *testing.T, l *WaitingList[int], key int, acks ...PeerID) {
	require.NoError(t, l.Add(key, Majority(1, 2, 3), func(Outcome[int]) {}))
	for _, peer := range acks {
		l.Ack(key, peer)
	}
}

func TestPeerHealth_FailuresCountsOnlyOutagesIncludingLateOnes(t *testing.T) {
	for class, want := range map[Class]uint64{0: 2, Inconclusive: 2, Fatal - 1: 2, Fatal: 0, 1: 0} {
		l := New[int](Options{TrackPeers: true, Timeout: time.Hour})
		addAndAckBy(t, l, 1)
		addAndAckBy(t, l, 2, 1, 2)
		l.NackAs(1, 3, io.EOF, class)
		l.NackAs(1, 3, io.EOF, class) // A duplicate nack does not count.
		l.NackAs(2, 3, io.EOF, class)
		l.NackAs(2, 9, io.EOF, class) // No quorum has named peer 9.
		require.Len(t, l.PeerHealth(), 3)
		require.Equal(t, want, l.PeerHealth()[2].Failures, "class %d", class)
		require.NoError(t, l.Close())
	}
}

func TestPeerHealth_LastErrorIsTheLatestNackAndIsClearedByPeerUp(t *testing.T) {
	l := New[int](Options{TrackPeers: true, Timeout: time.Hour})
	defer l.Close()
	for key := range 100 {
		reason := fmt.Errorf("error %d", key)
		addAndAckBy(t, l, key, 1, 2)
		l.Nack(key, 3, reason)
		require.Same(t, reason, l.PeerHealth()[2].LastError)
	}
	require.Zero(t, testing.AllocsPerRun(100, func() { l.Nack(0, 3, io.EOF) }))
	l.PeerDown(3, nil)
	l.PeerUp(3)
	addAndAckBy(t, l, 0)
	require.Equal(t, PeerHealth{PeerStatus: PeerStatus{Peer: 3, Requests: 1}}, l.PeerHealth()[2])
}
