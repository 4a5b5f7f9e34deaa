package rules

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSetQuorum_TakesTheVerdictAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		rule Quorum
		end  End
	}{
		"fewer are enough":       {Majority(1, 2), EndReached},
		"its member has refused": {All(1, 3), EndUnreachable},
		"its member is down":     {All(1, 4), EndUnreachable},
		"one or the other":       {AllOf(All(1), AtLeastOf(1, All(4), All(2))), EndReached},
		"answered":               {Answered(All(2, 3, 4)), EndReached},
		"nobody who has":         {Majority(5, 6, 7), 0},
		"external":               {External(), 0},
		"another majority":       {Majority(1, 2, 3, 4, 5), 0},
	} {
		var j eventLog
		var outs kit.Recorder[string]
		s := kit.NewKeyedFixture(Options{})
		require.NoError(t, s.Add("k", All(1, 2, 3, 9), func(out Outcome[string]) {
			outs.Record(out)
			j.callback("k")(out)
			require.False(t, s.Has("k")) // no lock is held
		},
			Remind(time.Hour, func(Tally) time.Duration { return 0 })))
		require.NoError(t, s.Join("k", j.callback("joined")))
		s.PeerDown(4, kit.ErrTest)
		s.AckWith("k", 1, "one")
		s.Ack("k", 2)
		before, _ := s.Get("k")
		if c.end != 0 {
			require.True(t, s.Has("k"), name)
		}
		found, err := s.SetQuorum("k", AtLeast(3, 1, 2, 3, 9))
		require.True(t, found)
		require.NoError(t, err)
		s.Nack("k", 3, kit.ErrTest)
		found, err = s.SetQuorum("k", c.rule)
		require.True(t, found)
		require.NoError(t, err, name)
		require.Equal(t, []PeerID{1, 2}, slices.Collect(before.Tally.Acked()), "a tally does not change")
		require.Equal(t, All(1, 2, 3, 9).String(), before.Tally.Quorum().String())
		if c.end == 0 {
			require.Empty(t, j.take(), name)
			p, _ := s.Get("k")
			require.Equal(t, c.rule.String(), p.Tally.Quorum().String())
			require.Equal(t, AckNotMember, s.Ack("k", 9))
			require.True(t, s.Fail("k", kit.ErrTest))
		} else {
			require.Equal(t, []string{"k: " + c.end.String(), "joined: " + c.end.String()}, j.take(), name)
			out := outs.TakeOne(t)
			peer, decided := out.Tally.Decider()
			require.False(t, decided, "no answer ended it")
			require.Zero(t, peer)
			require.Equal(t, c.end == EndUnreachable, out.Err != nil)
		}
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestSetQuorum_AnInvalidRuleChangesNothing(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	for _, bad := range []Quorum{{}, Majority(), AtLeast(4, 1, 2, 3), AllOf(kit.MajorityOf3, Answered(kit.MajorityOf3)), AllOf(kit.MajorityOf3, External())} {
		found, err := s.SetQuorum("k", bad)
		require.ErrorIs(t, err, ErrInvalidQuorum)
		require.False(t, found)
		require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore))
		s.Ack("k", 1)
		found, err = s.SetQuorum("k", bad)
		require.ErrorIs(t, err, ErrInvalidQuorum)
		require.True(t, found)
		require.Equal(t, AckDecided, s.Ack("k", 2))
		found, err = s.SetQuorum("k", kit.MajorityOf3)
		require.NoError(t, err)
		require.False(t, found)
	}
	require.Zero(t, s.Stats().Refused, "nothing was to be parked")
	kit.CheckCounters(t, s.WaitingList)
}

// What was said before outlasts each change of the rule: by the first member too, in an entry that had no room for it,
// and if the new rule has more members than fit into a word.
func TestSetQuorum_KeepsAnswersAcrossRulesOfAnySize(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	many := AtLeast(60, kit.PeerRange(1, 70)...)
	for _, opts := range [][]AddOption{nil, {Note("it has an extra")}} {
		for _, rule := range []Quorum{Majority(1, 2, 3, 4, 5), many} {
			require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, opts...))
			for range 2 {
				found, err := l.SetQuorum(1, rule) // at first nobody has answered
				require.NoError(t, err)
				require.True(t, found)
				l.Ack(1, 2)
			}
			require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, opts...))
			l.Ack(2, 1)
			_, err := l.SetQuorum(2, rule)
			require.NoError(t, err)
			require.Equal(t, AckDuplicate, l.Ack(2, 1))

			require.NoError(t, l.Add(3, kit.MajorityOf3, kit.Ignore, opts...))
			l.AckWith(3, 1, "one")
			_, err = l.SetQuorum(3, rule)
			require.NoError(t, err)
			p, _ := l.Get(3)
			require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(p.Tally.Responses()))
			require.Equal(t, 3, l.FailAll(nil))
		}
	}
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}

// Rules of few and many members replace each other. A model keeps the answers of those who stay.
func TestSetQuorum_MembersThatStayKeepTheirAnswers(t *testing.T) {
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	s := kit.NewKeyedFixture(Options{Timeout: Forever})
	require.NoError(t, s.Add("k", Weighted(1, map[PeerID]uint64{999: 1}), kit.Ignore))
	answers, payloads := map[PeerID]error{}, map[PeerID]int{}
	kept, dropped := 0, 0 // responses, summed over all calls of SetQuorum
	for step := range quick.FullOrShort(20_000, 1000) {
		switch peer, what := PeerID(random.IntN(150)), random.IntN(100); {
		case step%50 == 0: // only peer 999, who never answers, has a vote
			members := map[PeerID]uint64{999: 1}
			for range []int{2, 30, 63, 64, 65, 140}[random.IntN(6)] {
				members[PeerID(random.IntN(150))] = 0
			}
			found, err := s.SetQuorum("k", Weighted(1, members))
			require.NoError(t, err)
			require.True(t, found)
			before := len(answers)
			hasLeft := func(p PeerID) bool { _, stays := members[p]; return !stays }
			maps.DeleteFunc(answers, func(p PeerID, _ error) bool { return hasLeft(p) })
			maps.DeleteFunc(payloads, func(p PeerID, _ int) bool { return hasLeft(p) })
			kept += len(answers)
			dropped += before - len(answers)
		case what < 30:
			if r := s.Ack("k", peer); r == AckCounted {
				answers[peer] = nil
			}
		case what < 60:
			if r := s.AckWith("k", peer, step); r == AckCounted {
				answers[peer], payloads[peer] = nil, step
			}
		default:
			if r := s.Nack("k", peer, kit.ErrTest); r == AckCounted {
				answers[peer] = kit.ErrTest
			}
		}
		p, _ := s.Get("k")
		answered := map[PeerID]error{}
		for peer := range p.Tally.Acked() {
			answered[peer] = nil
		}
		maps.Insert(answered, p.Tally.Refused())
		require.Equal(t, answers, answered)
		carried := map[PeerID]int{}
		for peer, v := range p.Tally.Responses() {
			carried[peer] = v.(int)
		}
		require.Equal(t, payloads, carried)
		require.Len(t, slices.Collect(p.Tally.Missing()), len(p.Tally.Quorum().Members())-len(answers))
	}
	require.Positive(t, kept, "the run is too short: no member stayed after it had responded")
	require.Positive(t, dropped, "the run is too short: no member left after it had responded")
	kit.CheckCounters(t, s.WaitingList)
}

func TestSetQuorum_RacingTheAcksItNeeds(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1})
	var ended atomic.Int32
	kit.Race(kit.Rounds(20_000), func() {
		ended.Store(0)
		require.NoError(t, l.Add(1, All(1, 2, 3), func(out Outcome[int]) {
			require.Equal(t, EndReached, out.End)
			ended.Add(1)
		}))
	}, func() {
		require.EqualValues(t, 1, ended.Load())
		require.Zero(t, l.Len())
	},
		func() { l.Ack(1, 1) },
		func() { l.Ack(1, 2) },
		func() { _, _ = l.SetQuorum(1, All(1, 2)) },
	)
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}
