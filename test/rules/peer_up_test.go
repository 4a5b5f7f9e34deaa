package rules

import (
	"maps"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestPeerUp_TakesItBack(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore))
	s.PeerDown(3, kit.ErrTest)
	s.PeerDown(2, kit.ErrTest)
	require.Zero(t, s.Len())
	s.PeerUp(99) // which is not down
	s.PeerUp(2)
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore))
	held, _ := s.Get("k")
	s.PeerUp(3)
	s.PeerUp(3) // which is up
	s.PeerUp(99)
	require.Len(t, maps.Collect(held.Tally.Refused()), 1, "a tally of that time carries it forever")
	p, _ := s.Get("k")
	require.Empty(t, maps.Collect(p.Tally.Refused()))
	require.Equal(t, AckCounted, s.Nack("k", 1, kit.ErrTest), "3 may ack again")
	require.Equal(t, AckCounted, s.Ack("k", 3))
	require.Equal(t, AckDecided, s.Ack("k", 2))
	require.Empty(t, s.Peers(), "nobody is remembered")
	kit.CheckCounters(t, s.WaitingList)
}

func TestPeerUp_RemovesTheOnlyPeer(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, TrackPeers: true})
	require.NoError(t, l.Add(1, All(1), kit.Ignore))
	l.PeerDown(1, nil)
	l.PeerUp(1)
	require.Empty(t, l.Peers())
}

// It follows the godoc of PeerUp.
func TestPeerUp_RetiringAPeerWhileAnotherIsDownFailsNoRequest(t *testing.T) {
	clock, peers := NewFakeClock(kit.StartTime), NewRoster("ams", "fra", "lon")
	l := New[int](Options{Clock: clock, Timeout: time.Second, TrackPeers: true, PeerName: peers.Label})
	ams, fra, lon := peers.ID("ams"), peers.ID("fra"), peers.ID("lon")
	l.PeerDown(fra, kit.ErrTest)
	require.NoError(t, l.Add(1, Majority(ams, fra, lon), kit.Ignore[int]))
	require.NoError(t, l.Add(2, AtLeast(1, ams, lon), kit.Ignore[int], OnSettled(Forever, func(Tally) {})))
	l.AckBatch([]int{1, 2}, ams)

	l.Ack(1, lon) // on the connection that it keeps for one timeout
	clock.Advance(time.Second)
	l.PeerDown(lon, kit.ErrTest)
	l.PeerUp(lon)
	peers.Forget("lon")

	require.Equal(t, Stats{Added: 2, Reached: 2}, l.Stats())
	for _, p := range l.Peers() {
		require.NotEqual(t, lon, p.Peer)
	}
}

func TestPeerUp_RetiringAPeerTakesNoPayloadFromARetry(t *testing.T) {
	const timeout, retention = time.Second, time.Minute
	clock, peers := NewFakeClock(kit.StartTime), NewRoster("ams", "lon")
	l := New[int](Options{Clock: clock, Timeout: timeout})
	ams, lon := peers.ID("ams"), peers.ID("lon")
	require.NoError(t, l.Add(1, All(ams, lon), kit.Ignore[int], Retain(retention)))
	l.AckWith(1, ams, "old")
	clock.Advance(timeout - 1)
	l.AckWith(1, lon, "new")
	clock.Advance(1)

	clock.Advance(retention - 2)
	var retries kit.Recorder[int]
	require.NoError(t, l.Join(1, retries.Record), "long after the timeout, a retry still gets the outcome")
	rows := maps.Collect(Responses[string](retries.TakeOne(t).Tally, peers))
	require.Equal(t, map[string]string{"ams": "old", "lon": "new"}, rows)

	clock.Advance(2)
	l.PeerDown(lon, kit.ErrTest)
	l.PeerUp(lon)
	peers.Forget("lon")
	require.ErrorIs(t, l.Join(1, kit.Ignore[int]), ErrUnknownKey, "no outcome names the forgotten peer")
}

// After PeerUp has returned nothing more ends in the peer's name.
func TestPeerUp_IsABarrier(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 4})
	var ended atomic.Int64
	var counted, parked int
	kit.Race(quick.FullOrShort(20_000, 20), func() {
		ended.Store(0)
		for key := range 80 {
			require.NoError(t, l.Add(key, All(1, 2), func(Outcome[int]) { ended.Add(1) }))
		}
	}, func() {
		require.EqualValues(t, ended.Load(), counted)
		require.Equal(t, 80-counted, parked, "some have ended since PeerUp")
		require.Equal(t, parked, l.FailAll(kit.ErrTest))
	},
		func() { counted = l.PeerDown(2, kit.ErrTest) },
		func() {
			for len(l.Peers()) == 0 { // PeerDown has begun
				runtime.Gosched()
			}
			l.PeerUp(2)
			parked = l.Len()
		},
	)
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}

// After PeerUp has returned nothing ends in that peer's name any more, and what was not ended can still succeed.
func TestNackBesidePeerUpEndsOnlyWhatWasUnreachable(t *testing.T) {
	list := New[int](Options{ManualSweep: true})
	var nacked AckResult
	first, second := alignRacers(func() { nacked = list.Nack(1, 2, nil) }, func() { list.PeerUp(1) })
	kit.Race(kit.Rounds(20_000), func() {
		require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int]))
		list.PeerDown(1, nil)
	}, func() {
		require.Equal(t, nacked == AckCounted, list.Len() == 1)
		if nacked == AckCounted {
			require.Equal(t, AckCounted, list.Ack(1, 3))
			require.Equal(t, AckDecided, list.Ack(1, 1))
		}
	}, first, second)
	kit.CheckCounters(t, list)
}

// The verdict on many members takes long. If it still ends the entry because a peer was down, PeerUp waits for that: the
// entry's place is free afterwards.
func TestPeerUpWaitsForVerdictsThatKnowThePeerAsDown(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 1})
	members := quick.FullOrShort(5000, 200)
	rule := AtLeast(members-1, kit.PeerRange(1, members)...)
	var nacked AckResult
	var err error
	first, second := alignRacers(func() { nacked = list.Nack(1, 2, nil) }, func() {
		list.PeerUp(1)
		err = list.Add(2, kit.MajorityOf3, kit.Ignore[int])
	})
	kit.Race(kit.Rounds(10_000), func() {
		require.NoError(t, list.Add(1, rule, kit.Ignore[int]))
		list.PeerDown(1, nil)
	}, func() {
		if nacked == AckDecided {
			require.NoError(t, err)
		}
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}
