package rules

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestAck_FromANonMemberIsIgnored(t *testing.T) {
	quorums := map[string]Quorum{
		"majority":    kit.MajorityOf3,
		"weighted":    Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1}),
		"joint":       AllOf(Majority(1, 2, 3), Majority(2, 3, 4)),
		"external":    External(),
		"130 members": All(kit.PeerRange(1000, 130)...),
	}
	for name, quorum := range quorums {
		t.Run(name, func(t *testing.T) {
			l := New[int](Options{Timeout: time.Hour})
			defer l.Close()
			require.NoError(t, l.Add(1, quorum, kit.Ignore))
			for _, nonMember := range []PeerID{0, 5, 64, 65, 999, 1130, math.MaxUint64} {
				require.Equal(t, AckNotMember, l.Ack(1, nonMember))
				require.Equal(t, AckNotMember, l.AckWith(1, nonMember, "payload"))
				require.Equal(t, AckNotMember, l.Nack(1, nonMember, kit.ErrTest))
				require.Zero(t, l.AckBatch([]int{1}, nonMember))
				require.Zero(t, l.PeerDown(nonMember, kit.ErrTest))
			}
			st := l.Stats()
			require.EqualValues(t, 4*7, st.AcksNotMember, "AcksNotMember must count each response, but not PeerDown")
			require.Zero(t, st.AcksDuplicate+st.AcksUnknown)
			p, _ := l.Get(1)
			require.Empty(t, slices.Collect(p.Tally.Acked()))
			require.Equal(t, quorum.Members(), slices.Collect(p.Tally.Missing()))
			kit.CheckCounters(t, l)
		})
	}
}

func TestAck_ChecksMembershipInTheQuorumOfItsOwnEntry(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, Majority(1, 2, 3), kit.Ignore))
	require.NoError(t, l.Add(2, Majority(1, 2, 4), kit.Ignore))
	require.Equal(t, AckCounted, l.Ack(1, 3))
	require.Equal(t, AckNotMember, l.Ack(2, 3))
	require.Equal(t, AckNotMember, l.Ack(1, 4))
	require.Equal(t, AckCounted, l.Ack(2, 4))
}

func TestAck_IsIgnoredBeforeTheAdd(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.Equal(t, AckUnknown, f.Ack("k", 1))
	require.NoError(t, f.Add("k", All(1, 2), kit.Ignore))
	require.Equal(t, AckCounted, f.Ack("k", 2), "the early ack must not count toward the quorum")
	require.Equal(t, AckDecided, f.Ack("k", 1))
}

func TestAck_IsIgnoredAfterTheEntryHasEnded(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndClosed {
			continue // the test adds a second request, which a closed list would reject
		}
		t.Run(ending.Name, func(t *testing.T) {
			var outs kit.Recorder[string]
			f := kit.NewKeyedFixture(Options{})
			f.Park(t, "ended", outs.Record)
			ending.Run(f, "ended")
			require.Equal(t, ending.End, outs.TakeOne(t).End)
			require.NoError(t, f.Add("bystander", kit.MajorityOf3, outs.Record))
			before := f.Stats()

			for peer := range PeerID(5) {
				require.Equal(t, AckUnknown, f.Nack("ended", peer, kit.ErrTest))
				require.Equal(t, AckUnknown, f.AckWith("ended", peer, "late"))
			}
			require.False(t, f.Complete("ended", 1))
			require.False(t, f.Fail("ended", nil))
			require.Zero(t, f.PeerDown(3, kit.ErrTest))
			require.Zero(t, f.AckBatch([]string{"ended", "ended"}, 1))

			require.Empty(t, outs.Take())
			after := f.Stats()
			require.EqualValues(t, 12, after.AcksUnknown-before.AcksUnknown)
			require.Equal(t, kit.TotalEnded(before), kit.TotalEnded(after))
			require.Equal(t, AckCounted, f.Ack("bystander", 1))
			require.Equal(t, AckDecided, f.Ack("bystander", 2))
			require.Equal(t, EndReached, outs.TakeOne(t).End)
			kit.CheckCounters(t, f.WaitingList)
		})
	}
}

// An ack that ends a Wait must do more than wake it. Each case checks the further work that a
// session, OnSettled, a payload, a joined request, OnEnd or Shutdown requires.
func TestAck_ThatEndsAWaitAlsoHandlesItsOptionsAndJoinedRequests(t *testing.T) {
	var joined int
	for name, c := range map[string]struct {
		opts   []AddOption
		quorum []PeerID                            // peers that must ack, besides a majority
		first  func(l *WaitingList[int]) AckResult // delivers the ack of peer 1
	}{
		"plain Wait":   {},
		"session":      {opts: []AddOption{InSession(new(Session))}},
		"settling":     {opts: []AddOption{OnSettled(time.Hour, func(Tally) {})}},
		"AllOf quorum": {quorum: []PeerID{1, 2}},
		"payload":      {first: func(l *WaitingList[int]) AckResult { return l.AckWith(1, 1, "one") }},
		"joined": {first: func(l *WaitingList[int]) AckResult {
			joined = 0
			require.NoError(t, l.Join(1, func(Outcome[int]) { joined++ }))
			return l.Ack(1, 1)
		}},
		"shutting down": {first: func(l *WaitingList[int]) AckResult {
			go func() { _ = l.Shutdown(context.Background()) }()
			synctest.Wait()
			return l.Ack(1, 1)
		}},
	} {
		for _, withOnEnd := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var s Session
					var ends []Ended
					opts := Options{}
					if withOnEnd {
						opts.OnEnd = func(e Ended) { ends = append(ends, e) }
					}
					l, quorum, first := New[int](opts), kit.MajorityOf3, c.first
					if c.quorum != nil {
						quorum = AllOf(quorum, All(c.quorum...))
					}
					if first == nil {
						first = func(l *WaitingList[int]) AckResult { return l.Ack(1, 1) }
					}
					if name == "session" {
						c.opts = []AddOption{InSession(&s)}
					}
					out, err := l.Wait(t.Context(), 1, quorum, func() error {
						require.Equal(t, AckNotMember, l.Ack(1, 9))
						require.Equal(t, AckCounted, first(l))
						require.Equal(t, AckDuplicate, l.Ack(1, 1))
						require.Equal(t, AckDecided, l.Ack(1, 2))
						return nil
					}, c.opts...)
					require.NoError(t, err)
					require.Equal(t, EndReached, out.End)
					decider, decided := out.Tally.Decider()
					require.True(t, decided)
					require.Equal(t, PeerID(2), decider)
					require.Equal(t, []PeerID{1, 2}, slices.Collect(out.Tally.Acked()))
					require.Zero(t, s.Len())
					st := l.Stats()
					require.EqualValues(t, 1, st.AcksNotMember)
					require.EqualValues(t, 1, st.AcksDuplicate)
					require.Zero(t, st.Parked+st.Running)
					switch name {
					case "payload":
						require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(out.Tally.Responses()))
					case "joined":
						require.Equal(t, 1, joined)
					case "settling":
						require.Equal(t, 1, st.Settling)
					}
					if withOnEnd {
						require.NotEmpty(t, ends)
						require.Equal(t, out.Tally, ends[0].Tally)
					}
					if name != "shutting down" {
						require.NoError(t, l.Close())
					}
					synctest.Wait()
					require.True(t, kit.IsClosed(l.Done()))
				})
			})
		}
	}
}

func TestAck_DoesNotReadTheClockWithNameAndOnPanicSet(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, Name: "writes", OnPanic: func(_, _ any, _ []byte) {}})
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore))
	before := clock.NowCalls.Load()
	require.Equal(t, AckDecided, l.Ack(1, 1))
	require.Equal(t, before, clock.NowCalls.Load())
}

func TestAck_HappensBeforeTheCallback(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	// These variables have no lock, so the race detector fails the test unless both acks happen
	// before the callback.
	var first, second int
	sum := 0
	kit.Race(kit.Rounds(20_000), func() {
		require.NoError(t, l.Add(1, All(1, 2), func(Outcome[int]) { sum = first + second }))
	}, func() { require.Equal(t, first+second, sum) },
		func() { first++; l.Ack(1, 1) },
		func() { second++; l.Ack(1, 2) },
	)
}

func TestAck_ConcurrentAcksEndTheRequestExactlyOnce(t *testing.T) {
	eight := []PeerID{0, 1, 2, 3, 4, 5, 6, math.MaxUint64}
	for name, test := range map[string]struct {
		quorum Quorum
		peers  []PeerID
	}{
		"all of eight":      {All(eight...), eight},
		"majority of three": {kit.MajorityOf3, []PeerID{1, 2, 3}},
		"joint":             {AllOf(Majority(0, 1, 2, 3), Majority(3, 4, 5, 6)), eight},
		"weighted":          {Weighted(8, map[PeerID]uint64{0: 1, 1: 1, 2: 1, 3: 5}), eight[:4]},
	} {
		t.Run(name, func(t *testing.T) {
			l := New[uint64](Options{ManualSweep: true})
			var key uint64
			var calls, decided atomic.Int64
			var racers []func()
			for _, peer := range test.peers {
				racers = append(racers, func() {
					if l.Ack(key, peer) == AckDecided {
						decided.Add(1)
					}
				})
			}
			n := int64(0)
			kit.Race(kit.Rounds(50_000), func() {
				key++
				n++
				require.NoError(t, l.Add(key, test.quorum, func(Outcome[uint64]) { calls.Add(1) }))
			}, func() {
				require.Zero(t, l.Len())
				require.Equal(t, n, calls.Load())
				require.Equal(t, n, decided.Load())
			}, racers...)
			kit.CheckCounters(t, l)
		})
	}
}

// When entry 1 ends, entry 2 moves into its storage slot. A concurrent ack for entry 1 must not
// count for entry 2.
func TestAck_RacingWithFailDoesNotAffectAnotherEntry(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	one := AtLeast(1, 1, 2)
	var acked AckResult
	var failed bool
	first, second := alignRacers(func() { acked = list.Ack(1, 1) }, func() { failed = list.Fail(1, nil) })
	kit.Race(kit.Rounds(40_000), func() {
		require.NoError(t, list.Add(1, one, kit.Ignore[int]))
		require.NoError(t, list.Add(2, one, kit.Ignore[int]))
	}, func() {
		require.True(t, failed && acked == AckUnknown || !failed && acked == AckDecided, "exactly one call must end the entry: Fail returned %v, Ack returned %v", failed, acked)
		require.Equal(t, 1, list.Len())
		require.True(t, list.Fail(2, nil), "entry 2 must still be parked")
	}, first, second)
	kit.CheckCounters(t, list)
}
