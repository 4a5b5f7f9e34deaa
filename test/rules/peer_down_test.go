package rules

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestPeerDown_IsAStateUntilPeerUp(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	reasonBefore, down := errors.New("before"), errors.New("down")
	require.NoError(t, l.Add(1, All(1, 2), outs.Record))        // names it: ended
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record))  // goes on without it
	require.NoError(t, l.Add(3, All(2, 3), outs.Record))        // does not name it
	require.NoError(t, l.Add(4, All(1, 2), outs.Record))        // has an answer from it
	require.NoError(t, l.Add(5, kit.MajorityOf3, outs.Record))  // has a refusal from it
	require.NoError(t, l.Add(6, External(), outs.Record))       // asks nobody
	require.NoError(t, l.Add(7, AtLeast(1, 1), outs.Record))    // nobody else: ended
	require.NoError(t, l.Add(8, AtLeast(2, 1, 2), outs.Record)) // needs both: ended
	l.Ack(4, 1)
	l.Nack(5, 1, reasonBefore)
	before := l.Stats()

	require.Equal(t, 3, l.PeerDown(1, down))

	after := l.Stats()
	require.Equal(t, before.AcksDuplicate, after.AcksDuplicate)
	require.Equal(t, before.AcksNotMember, after.AcksNotMember)
	require.Equal(t, []int{1, 7, 8}, slices.Sorted(slices.Values(outs.Keys())))
	for _, out := range outs.Take() {
		require.Equal(t, EndUnreachable, out.End)
		require.ErrorIs(t, out.Err, ErrUnreachable)
		require.NotErrorIs(t, out.Err, down, "a peer's reason is not the list's")
		require.Equal(t, down, maps.Collect(out.Tally.Refused())[1])
		peer, ok := out.Tally.Decider()
		require.True(t, ok)
		require.Equal(t, PeerID(1), peer)
	}
	p, _ := l.Get(2)
	require.Equal(t, []PeerID{2, 3}, slices.Collect(p.Tally.Missing()))
	require.Equal(t, map[PeerID]error{1: down}, maps.Collect(p.Tally.Refused()))
	p, _ = l.Get(4)
	require.Equal(t, []PeerID{1}, slices.Collect(p.Tally.Acked()), "its ack stays")
	require.Empty(t, maps.Collect(p.Tally.Refused()))

	require.Zero(t, l.PeerDown(1, kit.ErrTest), "told once")
	p, _ = l.Get(2)
	require.Equal(t, map[PeerID]error{1: kit.ErrTest}, maps.Collect(p.Tally.Refused()), "the last reason stands")
	err := l.Add(1, All(1, 2), outs.Record)
	require.ErrorIs(t, err, ErrUnreachable, "later entries know of it")
	require.ErrorIs(t, err, ErrNotParked)
	require.NoError(t, l.Add(9, kit.MajorityOf3, outs.Record), "and go on without it")
	require.Equal(t, AckCounted, l.Ack(2, 1), "its ack counts")
	l.PeerUp(1)
	require.NoError(t, l.Add(1, All(1, 2), outs.Record))
	p, _ = l.Get(9)
	require.Empty(t, maps.Collect(p.Tally.Refused()), "taken back for what is parked")

	require.Equal(t, 2, l.PeerDown(3, nil), "3, and 5, whose own refusal outlasts PeerUp")
	for _, out := range outs.Take() {
		reasons := map[PeerID]error{3: ErrNoReason}
		if out.Key == 5 {
			reasons[1] = reasonBefore
		}
		require.Equal(t, reasons, maps.Collect(out.Tally.Refused()))
	}
	kit.CheckCounters(t, l)
}

func TestPeerDown_RefusesWhatIsParkedAndWhatIsAddedMeanwhile(t *testing.T) {
	var outs kit.Recorder[string]
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("before", kit.MajorityOf3, outs.Record))
	require.NoError(t, s.Add("all", All(1, 3), outs.Record))
	require.NoError(t, s.Join("all", outs.Record))
	require.NoError(t, s.Add("others", All(1, 2), outs.Record))
	require.Equal(t, 2, s.PeerDown(3, kit.ErrTest), "requests, not entries")
	for range 2 {
		require.Equal(t, "all", outs.Outcomes[0].Key)
		require.Equal(t, EndUnreachable, outs.Outcomes[0].End)
		require.ErrorIs(t, outs.Outcomes[0].Err, ErrUnreachable)
		require.NotErrorIs(t, outs.Outcomes[0].Err, kit.ErrTest)
		require.ErrorContains(t, outs.Outcomes[0].Err, "peer 3: test reason")
		peer, decided := outs.Outcomes[0].Tally.Decider()
		require.True(t, decided)
		require.Equal(t, PeerID(3), peer)
		outs.Outcomes = outs.Outcomes[1:]
	}
	require.NoError(t, s.Add("meanwhile", kit.MajorityOf3, outs.Record))
	p, _ := s.Get("meanwhile")
	require.Equal(t, map[PeerID]error{3: kit.ErrTest}, maps.Collect(p.Tally.Refused()))
	require.Equal(t, []PeerID{1, 2}, slices.Collect(p.Tally.Missing()))
	for _, key := range []string{"before", "meanwhile"} {
		require.Equal(t, AckDecided, s.Nack(key, 1, errOther), "with 3 down the second refusal decides")
		out := outs.TakeOne(t)
		require.Equal(t, map[PeerID]error{1: errOther, 3: kit.ErrTest}, maps.Collect(out.Tally.Refused()))
		require.Equal(t, EndUnreachable, out.End)
	}
	require.Equal(t, 1, s.PeerDown(1, nil))
	require.ErrorContains(t, outs.TakeOne(t).Err, "peer 1: no reason given")
	require.Zero(t, s.PeerDown(77, kit.ErrTest), "a stranger")
	kit.CheckCounters(t, s.WaitingList)
	require.Zero(t, s.Len())
}

func TestPeerDown_RefusesAnAddThatItDecides(t *testing.T) {
	s := kit.NewKeyedFixture(Options{Capacity: 1})
	called := func(Outcome[string]) { t.Error("called") }
	s.PeerDown(1, kit.ErrTest)
	s.PeerDown(2, errOther)
	refused := func(q Quorum, opts ...AddOption) {
		t.Helper()
		_, waited := s.Wait(t.Context(), "k", q, func() error { t.Error("sent"); return nil }, opts...)
		for _, err := range []error{s.Add("k", q, called, opts...), waited} {
			require.ErrorIs(t, err, ErrUnreachable)
			require.ErrorIs(t, err, ErrNotParked, "it was certainly not sent")
			require.NotErrorIs(t, err, kit.ErrTest)
			require.ErrorContains(t, err, "peer 1: test reason; peer 2: another reason")
		}
		require.Zero(t, s.Session.Len())
	}
	wide := append(kit.PeerRange(100, 100), 1, 2)
	for _, q := range []Quorum{kit.MajorityOf3, All(1, 2, 3), Answered(kit.MajorityOf3), Answered(All(1, 2)), AllOf(kit.MajorityOf3, Majority(1, 2, 4)),
		Weighted(3, map[PeerID]uint64{1: 2, 2: 0, 3: 2}), All(wide...), Answered(AtLeast(2, wide...))} {
		refused(q, InSession(s.Session), OnSettled(time.Hour, func(Tally) { t.Error("settled") }))
	}
	for _, q := range []Quorum{Majority(3, 4, 5), AtLeast(1, 1, 2, 3), External(), AtLeast(100, wide...), Answered(AtLeast(3, wide...)),
		Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 2})} {
		require.NoError(t, s.Add("k", q, kit.Ignore), "%v", q)
		require.True(t, s.Complete("k", nil))
	}
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(0)), ErrTimeout, "that is looked at first")
	require.NoError(t, s.Add("k", Majority(3), kit.Ignore))
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, called), ErrUnreachable, "a duplicate, and full")
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, called), ErrClosed)
	kit.CheckCounters(t, s.WaitingList)
}

func TestPeerDown_ItsOwnAnswersCount(t *testing.T) {
	var outs kit.Recorder[string]
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", AtLeast(3, 1, 2, 3, 4), outs.Record))
	s.PeerDown(3, kit.ErrTest)
	s.PeerDown(3, errOther)
	p, _ := s.Get("k")
	require.Equal(t, map[PeerID]error{3: errOther}, maps.Collect(p.Tally.Refused()), "the last reason stands")
	require.Equal(t, AckCounted, s.Nack("k", 3, kit.ErrTest))
	require.Equal(t, AckDuplicate, s.Nack("k", 3, errOther))
	p, _ = s.Get("k")
	require.Equal(t, map[PeerID]error{3: kit.ErrTest}, maps.Collect(p.Tally.Refused()), "its own nack stands before the list's")
	s.PeerUp(3)
	p, _ = s.Get("k")
	require.Equal(t, map[PeerID]error{3: kit.ErrTest}, maps.Collect(p.Tally.Refused()), "its own nack outlasts PeerUp")
	require.Equal(t, AckDecided, s.Nack("k", 4, errOther))
	outs.TakeOne(t)

	require.NoError(t, s.Add("k", kit.MajorityOf3, outs.Record))
	s.PeerDown(3, kit.ErrTest)
	require.Equal(t, AckCounted, s.Ack("k", 3), "the ack of a peer that is down counts")
	require.Zero(t, s.PeerDown(3, kit.ErrTest), "and cannot be taken back")
	require.Equal(t, AckCounted, s.Nack("k", 1, kit.ErrTest))
	require.Equal(t, AckDecided, s.Ack("k", 2))
	require.Equal(t, map[PeerID]error{1: kit.ErrTest}, maps.Collect(outs.TakeOne(t).Tally.Refused()))
	kit.CheckCounters(t, s.WaitingList)
}

func TestPeerDown_IsRememberedMemberOrNot(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	for peer := range PeerID(100) {
		require.Zero(t, s.PeerDown(peer, kit.ErrTest))
	}
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, kit.Ignore), ErrUnreachable)
	require.EqualError(t, s.Add("k", All(98, 99), kit.Ignore),
		"waitlist: not parked: quorum is unreachable; peer 98: test reason; peer 99: test reason", "each of them once")
	for peer := range PeerID(100) {
		s.PeerUp(99 - peer)
	}
	require.NoError(t, s.Add("k", All(98, 99), kit.Ignore))
	p, _ := s.Get("k")
	require.Empty(t, maps.Collect(p.Tally.Refused()))
}

// Whichever are fewer, the members or the peers that are down: the same members count as down.
func TestPeerDown_FindsFewMembersAmongManyPeersAndFewPeersAmongManyMembers(t *testing.T) {
	last := quick.FullOrShort(300, 70)
	for _, down := range [][]PeerID{{2, PeerID(last)}, kit.PeerRange(2, last-1)} {
		for _, members := range [][]PeerID{{1, 2, PeerID(last), PeerID(last + 1)}, kit.PeerRange(1, quick.FullOrShort(1000, 130))} {
			s := kit.NewKeyedFixture(Options{})
			for _, peer := range slices.Backward(down) {
				s.PeerDown(peer, errOther)
				s.PeerDown(peer, kit.ErrTest) // the last reason stands
			}
			require.NoError(t, s.Add("k", AtLeast(1, members...), kit.Ignore))
			for left := down; len(left) > 0; left = left[1:] {
				var want, got []PeerID
				for _, peer := range members {
					if slices.Contains(left, peer) {
						want = append(want, peer)
					}
				}
				p, _ := s.Get("k")
				for peer, reason := range p.Tally.Refused() {
					require.Equal(t, kit.ErrTest, reason)
					got = append(got, peer)
				}
				require.Equal(t, want, got)
				s.PeerUp(left[0])
			}
		}
	}
}

// The claims come first: a callback that takes the peer up again saves none of them, and what it adds is not touched.
func TestPeerDown_ClaimsAllBeforeItCalls(t *testing.T) {
	n := quick.FullOrShort(1000, 100)
	s := kit.NewKeyedFixture(Options{})
	ended := 0
	for i := range n {
		key := fmt.Sprint(i)
		require.NoError(t, s.Add(key, All(1, 2), func(out Outcome[string]) {
			ended++
			require.Equal(t, EndUnreachable, out.End)
			require.Equal(t, map[PeerID]error{2: kit.ErrTest}, maps.Collect(out.Tally.Refused()))
			s.PeerUp(2)
			require.False(t, s.Fail(fmt.Sprint((i+1)%n), nil), "it is claimed, or new")
			require.NoError(t, s.Add("new "+key, All(1, 2), kit.Ignore))
		}))
	}
	require.Equal(t, n, s.PeerDown(2, kit.ErrTest))
	require.Equal(t, n, ended)
	require.Equal(t, n, s.Len())
	kit.CheckCounters(t, s.WaitingList)
}

// Neither do entries that settle, nor acks, whatever the number of members.
func TestPeerDown_AllocatesNothingForRulesOfManyMembers(t *testing.T) {
	l := New[int](Options{Shards: 1, Timeout: Forever})
	for key := range quick.FullOrShort(1000, 300) {
		require.NoError(t, l.Add(key, Majority(kit.PeerRange(1, 65)...), kit.Ignore, OnSettled(Forever, func(Tally) {})))
		require.True(t, l.Complete(key, nil))
	}
	require.Less(t, testing.AllocsPerRun(3, func() { l.PeerDown(2, nil); l.PeerUp(2) }), 20.0)
	l.PeerDown(1000, nil) // no member
	require.NoError(t, l.Add(-1, AtLeast(64, kit.PeerRange(1, 65)...), kit.Ignore))
	next := PeerID(0)
	require.Zero(t, testing.AllocsPerRun(20, func() { next++; l.Ack(-1, next) }))
	require.NoError(t, l.Close())
}

// No Add slips between the state and the pass: it is refused, or the pass ends it.
func TestPeerDown_RacingAddIsRefusedOrEnds(t *testing.T) {
	for name, quorum := range map[string]Quorum{"all": All(1, 2), "answered": Answered(AtLeast(1, 1, 2))} {
		l := New[int](Options{Timeout: time.Hour})
		var key, added, ended atomic.Int64
		var counted int
		add, down := alignRacers(func() {
			for range 3 {
				err := l.Add(int(key.Add(1)), quorum, func(Outcome[int]) { ended.Add(1) })
				if err == nil {
					added.Add(1)
				} else {
					require.ErrorIs(t, err, ErrUnreachable)
				}
			}
		}, func() { counted = l.PeerDown(2, kit.ErrTest) })
		kit.Race(kit.Rounds(20_000), func() {
			added.Store(0)
			ended.Store(0)
		}, func() {
			l.PeerUp(2)
			require.Equal(t, added.Load(), ended.Load(), name)
			require.EqualValues(t, added.Load(), counted)
			require.Zero(t, l.Len())
		}, add, down)
		kit.CheckCounters(t, l)
		if !quick.Enabled() { // of a thousand rounds all may go one way
			require.NotZero(t, l.Stats().Refused)
			require.NotZero(t, l.Stats().Added)
		}
		require.NoError(t, l.Close())
	}
}

// Whatever goes up and down meanwhile: what ended as unreachable has a tally that says so.
func TestPeerDown_VerdictAndTallyAgree(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1})
	var outs kit.Recorder[int]
	kit.Race(kit.Rounds(20_000), func() {
		for key := range 4 {
			require.NoError(t, l.Add(key, kit.MajorityOf3, outs.Record))
			l.Nack(key, 1, kit.ErrTest)
		}
	}, func() {
		l.PeerUp(2)
		l.PeerUp(3)
		l.FailAll(kit.ErrTest)
		for _, out := range outs.Take() {
			if out.End == EndUnreachable {
				require.GreaterOrEqual(t, len(maps.Collect(out.Tally.Refused())), 2, "%v", out.Tally)
			}
		}
	},
		func() { l.PeerDown(2, kit.ErrTest); l.PeerUp(2); l.PeerDown(2, kit.ErrTest) },
		func() { l.PeerUp(2); l.PeerDown(3, kit.ErrTest); l.PeerUp(2); l.PeerUp(3) },
	)
	kit.CheckCounters(t, l)
}

// 5 alone decides. Peers that have answered, or are not members, go down at the same moment.
func TestPeerDown_BlamesNobodyElse(t *testing.T) {
	n := quick.FullOrShort(2_000, 100)
	for _, other := range []PeerID{3, 4, 9} {
		for range 3 {
			l := New[int](Options{Timeout: time.Hour})
			var blamed [10]atomic.Int32
			for key := range n {
				require.NoError(t, l.Add(key, Majority(3, 4, 5), func(out Outcome[int]) {
					by, _ := out.Tally.Decider()
					blamed[by].Add(1)
				}))
				l.Ack(key, 3)
				l.Nack(key, 4, kit.ErrTest)
			}
			begun, over := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(over)
				close(begun)
				l.PeerDown(other, kit.ErrTest)
			}()
			<-begun
			l.PeerDown(5, kit.ErrTest)
			<-over
			require.EqualValues(t, n, blamed[5].Load(), "not %d", other)
		}
	}
}

func TestTwoPeersThatGoDownAtOnceAreBothDown(t *testing.T) {
	list, _ := newManualSweepList(Options{Shards: 1})
	for peer := range PeerID(quick.FullOrShort(500, 50)) { // the more are down, the longer it takes
		list.PeerDown(1000+peer, kit.ErrTest)
	}
	first, second := alignRacers(func() { list.PeerDown(1, kit.ErrTest) }, func() { list.PeerDown(2, kit.ErrTest) })
	kit.Race(kit.Rounds(10_000), func() {}, func() {
		require.ErrorIs(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int]), ErrUnreachable)
		list.PeerUp(1)
		list.PeerUp(2)
	}, first, second)
	kit.CheckCounters(t, list)
}
