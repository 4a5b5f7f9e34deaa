package rules

import (
	"cmp"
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
		"Nack":         func(f *kit.KeyedFixture) { f.Nack("k", 3, errOutage) },
		"PeerDown":     func(f *kit.KeyedFixture) { f.PeerDown(3, errOutage) },
		"Inconclusive": func(f *kit.KeyedFixture) { f.NackAs("k", 3, errOutage, Inconclusive) },
	} {
		for _, order := range [][]PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
			f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
			f.Park(t, "k", got.Record)
			for _, peer := range order {
				if peer == 3 {
					fail(f)
				} else {
					f.NackAs("k", peer, errConflict, classConflict)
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

// In each case the entry must stay parked until the last step, which ends it.
func TestNackAs_ClassesDetermineTheEndAndTheCause(t *testing.T) {
	type step = func(*kit.KeyedFixture)
	ack := func(p PeerID) step { return func(f *kit.KeyedFixture) { f.Ack("k", p) } }
	nack := func(p PeerID, c Class) step { return func(f *kit.KeyedFixture) { f.NackAs("k", p, failureOf(p), c) } }
	down := func(p PeerID) step { return func(f *kit.KeyedFixture) { f.PeerDown(p, failureOf(p)) } }
	set := func(q Quorum) step { return func(f *kit.KeyedFixture) { _, _ = f.SetQuorum("k", q) } }
	plainNack := func(f *kit.KeyedFixture) { f.Nack("k", 1, failureOf(1)) }
	expire := func(f *kit.KeyedFixture) { f.Clock.Advance(time.Minute) }
	anyOfFive, zones := AtLeast(1, kit.PeerRange(1, 5)...), AtLeastOf(2, All(1, 2), All(3, 4), All(5, 6))
	for name, c := range map[string]struct {
		quorum Quorum
		steps  []step
		end    End
		cause  error
	}{
		"Nack is class 0":           {kit.MajorityOf3, []step{plainNack, nack(2, classOutage)}, EndUnreachable, failureOf(2)},
		"down is class 0":           {kit.MajorityOf3, []step{nack(2, classOutage), down(1)}, EndUnreachable, failureOf(1)},
		"down, then a nack":         {kit.MajorityOf3, []step{down(1), nack(2, classOutage)}, EndUnreachable, failureOf(2)},
		"highest class":             {kit.MajorityOf3, []step{nack(1, math.MaxInt8), nack(2, math.MaxInt8)}, EndUnreachable, failureOf(2)},
		"two classes, then timeout": {kit.MajorityOf3, []step{nack(1, classConflict), nack(2, classOutage), expire}, EndTimedOut, nil},
		"two classes, then an ack":  {kit.MajorityOf3, []step{nack(2, classConflict), nack(1, classOutage), ack(3)}, EndUnreachable, failureOf(1)},
		"an outage, then conflict":  {kit.MajorityOf3, []step{ack(1), nack(2, classOutage), nack(3, classConflict)}, EndUnreachable, failureOf(2)},
		"ack, down, then conflict":  {kit.MajorityOf3, []step{ack(1), down(2), nack(3, classConflict)}, EndUnreachable, failureOf(2)},
		"two classes, then down":    {kit.MajorityOf3, []step{nack(1, 1), nack(2, 2), down(3)}, EndUnreachable, failureOf(3)},
		"down, conflict, then ack":  {kit.MajorityOf3, []step{down(1), nack(2, classConflict), ack(3)}, EndUnreachable, failureOf(1)},
		"down keeps a nack's class": {kit.MajorityOf3, []step{nack(1, classConflict), down(1), nack(2, classOutage), expire}, EndTimedOut, nil},
		"Inconclusive":              {All(1, 2), []step{nack(1, Inconclusive), ack(2)}, EndUnreachable, failureOf(1)},
		"below Fatal":               {All(1, 2), []step{nack(1, Fatal-1), nack(2, math.MinInt8)}, EndUnreachable, failureOf(2)},
		"a second nack is ignored":  {kit.MajorityOf3, []step{nack(1, 1), nack(1, 2), nack(2, 2), expire}, EndTimedOut, nil},
		"an ack replaces a nack":    {kit.MajorityOf3, []step{nack(1, 1), ack(1), nack(2, 1), ack(3)}, EndReached, nil},
		"Answered":                  {Answered(kit.MajorityOf3), []step{nack(1, classConflict), nack(2, Inconclusive)}, EndReached, nil},
		"Answered and Fatal":        {Answered(kit.MajorityOf3), []step{ack(1), nack(2, Fatal)}, EndFailed, failureOf(2)},
		"Fatal without a vote":      {Weighted(1, map[PeerID]uint64{1: 1, 2: 0}), []step{nack(2, Fatal)}, EndFailed, failureOf(2)},
		"zones":                     {zones, []step{nack(1, 1), nack(2, 1), nack(3, 0), nack(4, 1)}, EndUnreachable, failureOf(4)},
		"over 64 members":           {AtLeast(99, kit.PeerRange(1, 100)...), []step{nack(99, 1), nack(1, 0), nack(70, 1)}, EndUnreachable, failureOf(70)},
		"SetQuorum, one class":      {anyOfFive, []step{nack(2, 1), nack(1, 1), nack(3, 0), set(kit.MajorityOf3)}, EndUnreachable, failureOf(1)},
		"SetQuorum, two classes":    {anyOfFive, []step{nack(3, 1), nack(2, 0), set(AtLeast(1, 2, 3))}, EndUnreachable, failureOf(2)},
		"SetQuorum keeps classes":   {anyOfFive, []step{nack(1, 1), nack(2, 0), set(kit.MajorityOf3), ack(3)}, EndUnreachable, failureOf(2)},
	} {
		t.Run(name, func(t *testing.T) {
			f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
			var settled Tally
			require.NoError(t, f.Add("k", c.quorum, got.Record, OnSettled(time.Hour, func(t Tally) { settled = t })))
			for i, step := range c.steps {
				p, parked := f.Get("k")
				require.True(t, parked, "the entry ended before step %d", i)
				require.Zero(t, p.Tally.End())
				require.NoError(t, p.Tally.Cause())
				step(f)
			}
			out := got.TakeOne(t)
			require.Equal(t, c.end, out.End)
			require.Equal(t, cmp.Or(c.cause, out.Err), out.Reason())
			// Late responses must change neither End nor Cause.
			for _, peer := range kit.PeerRange(1, 100) {
				f.NackAs("k", peer, kit.ErrTest, Fatal)
				f.Ack("k", peer)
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
		f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
		require.NoError(t, f.Add("k", Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1, 4: 0}), got.Record))
		for _, peer := range order {
			require.Empty(t, got.Keys())
			switch peer {
			case 1:
				f.Ack("k", peer)
			case 2:
				f.NackAs("k", peer, errConflict, classConflict)
			case 3:
				f.NackAs("k", peer, errOutage, classOutage)
			}
		}
		require.Equal(t, EndUnreachable, got.TakeOne(t).End, "order %v", order)
	}
}

func TestFatal_IsIgnoredAsADuplicateOrFromANonMember(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	f.Park(t, "k", kit.Ignore)
	f.Ack("k", 1)
	f.Nack("k", 2, errOutage)
	for peer, want := range map[PeerID]AckResult{1: AckDuplicate, 2: AckDuplicate, 9: AckNotMember} {
		require.Equal(t, want, f.NackAs("k", peer, kit.ErrTest, Fatal))
	}
	require.Equal(t, 1, f.Len())
}

func TestFatal_IsAnOrdinaryNackWhileTheEntrySettles(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	var settled Tally
	require.NoError(t, f.Add("k", AtLeast(1, 1, 2, 3), kit.Ignore, OnSettled(time.Hour, func(t Tally) { settled = t })))
	f.Ack("k", 1)
	require.Equal(t, AckCounted, f.NackAs("k", 2, kit.ErrTest, Fatal))
	require.Equal(t, AckCounted, f.Ack("k", 3))
	require.Equal(t, map[PeerID]error{2: kit.ErrTest}, maps.Collect(settled.Refused()))
}
