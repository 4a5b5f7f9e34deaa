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

func TestPeerUp_UndoesPeerDownForParkedEntries(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
	f.PeerDown(3, kit.ErrTest)
	f.PeerDown(2, kit.ErrTest)
	require.Zero(t, f.Len())
	f.PeerUp(99) // Peer 99 was never down.
	f.PeerUp(2)
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
	earlier, _ := f.Get("k")
	f.PeerUp(3)
	f.PeerUp(3) // A second PeerUp does nothing.
	f.PeerUp(99)
	require.Len(t, maps.Collect(earlier.Tally.Refused()), 1, "PeerUp must not change an earlier snapshot")
	p, _ := f.Get("k")
	require.Empty(t, maps.Collect(p.Tally.Refused()))
	require.Equal(t, AckCounted, f.Nack("k", 1, kit.ErrTest), "with peer 3 up, one nack must not end the entry")
	require.Equal(t, AckCounted, f.Ack("k", 3))
	require.Equal(t, AckDecided, f.Ack("k", 2))
	require.Empty(t, f.Peers(), "the list must forget the peers that are up")
	kit.CheckCounters(t, f.WaitingList)
}

func TestPeers_IsEmptyAfterItsOnlyPeerGoesDownAndUp(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, TrackPeers: true})
	require.NoError(t, l.Add(1, All(1), kit.Ignore))
	l.PeerDown(1, nil)
	l.PeerUp(1)
	require.Empty(t, l.Peers())
}

// The test retires the peer "lon" by the steps in the godoc of PeerUp.
func TestPeerUp_RetiringAPeerWhileAnotherIsDownFailsNoRequest(t *testing.T) {
	clock, peers := NewFakeClock(kit.StartTime), NewRoster("ams", "fra", "lon")
	l := New[int](Options{Clock: clock, Timeout: time.Second, TrackPeers: true, PeerName: peers.Label})
	ams, fra, lon := peers.ID("ams"), peers.ID("fra"), peers.ID("lon")
	l.PeerDown(fra, kit.ErrTest)
	require.NoError(t, l.Add(1, Majority(ams, fra, lon), kit.Ignore[int]))
	require.NoError(t, l.Add(2, AtLeast(1, ams, lon), kit.Ignore[int], OnSettled(Forever, func(Tally) {})))
	l.AckBatch([]int{1, 2}, ams)

	l.Ack(1, lon) // The retiring peer's connection stays open for one more timeout.
	clock.Advance(time.Second)
	l.PeerDown(lon, kit.ErrTest)
	l.PeerUp(lon)
	peers.Forget("lon")

	require.Equal(t, Stats{Added: 2, Reached: 2}, l.Stats())
	for _, p := range l.Peers() {
		require.NotEqual(t, lon, p.Peer)
	}
}

func TestPeerUp_RetiringADeadPeerFailsARequestThatNeedsItUnlessItGetsANewQuorum(t *testing.T) {
	for setsQuorum, want := range map[bool]End{false: EndTimedOut, true: EndReached} {
		var outs kit.Recorder[string]
		f := kit.NewKeyedFixture(Options{Timeout: time.Second})
		require.NoError(t, f.Add("k", All(1, 2), outs.Record))
		f.Ack("k", 1)
		if setsQuorum {
			_, err := f.SetQuorum("k", All(1))
			require.NoError(t, err)
		}
		f.Clock.Advance(2 * time.Second)
		f.PeerDown(2, kit.ErrTest)
		f.PeerUp(2)
		require.Equal(t, want, outs.TakeOne(t).End)
	}
}

func TestPeerUp_RetryStillGetsThePayloadOfARetiringPeer(t *testing.T) {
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
	require.NoError(t, l.Join(1, retries.Record), "a retry must still get the outcome long after the timeout")
	rows := maps.Collect(Responses[string](retries.TakeOne(t).Tally, peers))
	require.Equal(t, map[string]string{"ams": "old", "lon": "new"}, rows)

	clock.Advance(2)
	l.PeerDown(lon, kit.ErrTest)
	l.PeerUp(lon)
	peers.Forget("lon")
	require.ErrorIs(t, l.Join(1, kit.Ignore[int]), ErrUnknownKey,
		"the outcome must have expired by the time the peer is forgotten")
}

func TestPeerUp_ConcurrentPeerDownEndsNothingAfterPeerUpReturns(t *testing.T) {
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
		require.Equal(t, 80-counted, parked, "requests ended after PeerUp had returned")
		require.Equal(t, parked, l.FailAll(kit.ErrTest))
	},
		func() { counted = l.PeerDown(2, kit.ErrTest) },
		func() {
			for len(l.Peers()) == 0 { // Wait until PeerDown has marked the peer as down.
				runtime.Gosched()
			}
			l.PeerUp(2)
			parked = l.Len()
		},
	)
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}

func TestPeerUp_RacingNackEndsTheEntryOrLeavesItAbleToSucceed(t *testing.T) {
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

// A large quorum makes Nack slow. If Nack ends the entry because peer 1 was down, it must do so
// before PeerUp returns. The Add that follows PeerUp then finds the entry's capacity free.
func TestPeerUp_WaitsForANackThatSawThePeerDown(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 1})
	members := quick.FullOrShort(5000, 200)
	quorum := AtLeast(members-1, kit.PeerRange(1, members)...)
	var nacked AckResult
	var err error
	first, second := alignRacers(func() { nacked = list.Nack(1, 2, nil) }, func() {
		list.PeerUp(1)
		err = list.Add(2, kit.MajorityOf3, kit.Ignore[int])
	})
	kit.Race(kit.Rounds(10_000), func() {
		require.NoError(t, list.Add(1, quorum, kit.Ignore[int]))
		list.PeerDown(1, nil)
	}, func() {
		if nacked == AckDecided {
			require.NoError(t, err)
		}
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}
