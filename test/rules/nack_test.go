package rules

import (
	"maps"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestNackAs_OutageDoesNotHideAConflict(t *testing.T) {
	for name, fail := range map[string]func(*kit.KeyedFixture){
		"Nack":         func(s *kit.KeyedFixture) { s.Nack("k", 3, errOutage) },
		"PeerDown":     func(s *kit.KeyedFixture) { s.PeerDown(3, errOutage) },
		"Inconclusive": func(s *kit.KeyedFixture) { s.NackAs("k", 3, errOutage, Inconclusive) },
	} {
		for _, order := range [][]PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
			s, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
			s.Park(t, "k", got.Record)
			for _, peer := range order {
				if peer == 3 {
					fail(s)
				} else {
					s.NackAs("k", peer, errConflict, classConflict)
				}
			}
			out := got.TakeOne(t)
			require.Same(t, errConflict, out.Tally.Cause(), "%s in order %v", name, order)
			require.ErrorIs(t, out.Err, ErrUnreachable)
			require.NotErrorIs(t, out.Err, errConflict)
		}
	}
}

// failureOf is the error of one peer.
type failureOf PeerID

func (failureOf) Error() string { return "failure" }

// In each case the last step, and no earlier one, ends the entry.
func TestNackAs_EndAndCause(t *testing.T) {
	type step = func(*kit.KeyedFixture)
	ack := func(p PeerID) step { return func(s *kit.KeyedFixture) { s.Ack("k", p) } }
	nack := func(p PeerID, c Class) step { return func(s *kit.KeyedFixture) { s.NackAs("k", p, failureOf(p), c) } }
	down := func(p PeerID) step { return func(s *kit.KeyedFixture) { s.PeerDown(p, failureOf(p)) } }
	set := func(q Quorum) step { return func(s *kit.KeyedFixture) { _, _ = s.SetQuorum("k", q) } }
	plainNack := func(s *kit.KeyedFixture) { s.Nack("k", 1, failureOf(1)) }
	expire := func(s *kit.KeyedFixture) { s.Clock.Advance(time.Minute) }
	anyOfFive, zones := AtLeast(1, kit.PeerRange(1, 5)...), AtLeastOf(2, All(1, 2), All(3, 4), All(5, 6))
	for name, c := range map[string]struct {
		quorum Quorum
		steps  []step
		end    End
		cause  error
	}{
		"Nack is class 0":          {kit.MajorityOf3, []step{plainNack, nack(2, classOutage)}, EndUnreachable, failureOf(2)},
		"down is class 0":          {kit.MajorityOf3, []step{nack(2, classOutage), down(1)}, EndUnreachable, failureOf(1)},
		"the decider is not last":  {kit.MajorityOf3, []step{down(1), nack(2, classOutage)}, EndUnreachable, failureOf(2)},
		"highest class":            {kit.MajorityOf3, []step{nack(1, math.MaxInt8), nack(2, math.MaxInt8)}, EndUnreachable, failureOf(2)},
		"mixed, then silence":      {kit.MajorityOf3, []step{nack(1, classConflict), nack(2, classOutage), expire}, EndTimedOut, nil},
		"mixed, then an ack":       {kit.MajorityOf3, []step{nack(2, classConflict), nack(1, classOutage), ack(3)}, EndUnreachable, failureOf(1)},
		"mixed, then down":         {kit.MajorityOf3, []step{nack(1, 1), nack(2, 2), down(3)}, EndUnreachable, failureOf(3)},
		"down comes last":          {kit.MajorityOf3, []step{down(1), nack(2, classConflict), ack(3)}, EndUnreachable, failureOf(1)},
		"down keeps its own class": {kit.MajorityOf3, []step{nack(1, classConflict), down(1), nack(2, classOutage), expire}, EndTimedOut, nil},
		"Inconclusive":             {All(1, 2), []step{nack(1, Inconclusive), ack(2)}, EndUnreachable, failureOf(1)},
		"below Fatal":              {All(1, 2), []step{nack(1, Fatal-1), nack(2, math.MinInt8)}, EndUnreachable, failureOf(2)},
		"the first class stands":   {kit.MajorityOf3, []step{nack(1, 1), nack(1, 2), nack(2, 2), expire}, EndTimedOut, nil},
		"an ack replaces a nack":   {kit.MajorityOf3, []step{nack(1, 1), ack(1), nack(2, 1), ack(3)}, EndReached, nil},
		"Answered":                 {Answered(kit.MajorityOf3), []step{nack(1, classConflict), nack(2, Inconclusive)}, EndReached, nil},
		"Answered and Fatal":       {Answered(kit.MajorityOf3), []step{ack(1), nack(2, Fatal)}, EndFailed, failureOf(2)},
		"zones":                    {zones, []step{nack(1, 1), nack(2, 1), nack(3, 0), nack(4, 1)}, EndUnreachable, failureOf(4)},
		"over 64 members":          {AtLeast(99, kit.PeerRange(1, 100)...), []step{nack(99, 1), nack(1, 0), nack(70, 1)}, EndUnreachable, failureOf(70)},
		"SetQuorum, one class":     {anyOfFive, []step{nack(2, 1), nack(1, 1), nack(3, 0), set(kit.MajorityOf3)}, EndUnreachable, failureOf(1)},
		"SetQuorum, no class":      {anyOfFive, []step{nack(3, 1), nack(2, 0), set(AtLeast(1, 2, 3))}, EndUnreachable, failureOf(2)},
		"SetQuorum keeps classes":  {anyOfFive, []step{nack(1, 1), nack(2, 0), set(kit.MajorityOf3), ack(3)}, EndUnreachable, failureOf(2)},
	} {
		t.Run(name, func(t *testing.T) {
			s, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
			var settled Tally
			require.NoError(t, s.Add("k", c.quorum, got.Record, OnSettled(time.Hour, func(t Tally) { settled = t })))
			for i, step := range c.steps {
				p, parked := s.Get("k")
				require.True(t, parked, "before step %d", i)
				require.Zero(t, p.Tally.End())
				require.NoError(t, p.Tally.Cause())
				step(s)
			}
			out := got.TakeOne(t)
			require.Equal(t, c.end, out.End)
			for _, peer := range kit.PeerRange(1, 100) { // late responses change neither End nor Cause
				s.NackAs("k", peer, kit.ErrTest, Fatal)
				s.Ack("k", peer)
			}
			for _, tally := range []Tally{out.Tally, settled} {
				require.Equal(t, c.end, tally.End())
				require.Equal(t, c.cause, tally.Cause())
			}
		})
	}
}

func TestNackAs_DoesNotWaitForAMemberWithoutAVote(t *testing.T) {
	for _, order := range [][]PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
		s, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
		require.NoError(t, s.Add("k", Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1, 4: 0}), got.Record))
		for _, peer := range order {
			require.Empty(t, got.Keys())
			switch peer {
			case 1:
				s.Ack("k", peer)
			case 2:
				s.NackAs("k", peer, errConflict, classConflict)
			case 3:
				s.NackAs("k", peer, errOutage, classOutage)
			}
		}
		require.Equal(t, EndUnreachable, got.TakeOne(t).End, "order %v", order)
	}
}

func TestFatal_IsIgnoredWhereANackIs(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	s.Park(t, "k", kit.Ignore)
	s.Ack("k", 1)
	s.Nack("k", 2, errOutage)
	for peer, want := range map[PeerID]AckResult{1: AckDuplicate, 2: AckDuplicate, 9: AckNotMember} {
		require.Equal(t, want, s.NackAs("k", peer, kit.ErrTest, Fatal))
	}
	require.Equal(t, 1, s.Len())
}

func TestFatal_IsAnOrdinaryNackWhileTheEntrySettles(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	var settled Tally
	require.NoError(t, s.Add("k", AtLeast(1, 1, 2, 3), kit.Ignore, OnSettled(time.Hour, func(t Tally) { settled = t })))
	s.Ack("k", 1)
	require.Equal(t, AckCounted, s.NackAs("k", 2, kit.ErrTest, Fatal))
	require.Equal(t, AckCounted, s.Ack("k", 3))
	require.Equal(t, map[PeerID]error{2: kit.ErrTest}, maps.Collect(settled.Refused()))
}
