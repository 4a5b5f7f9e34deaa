package rules

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestAnswersOfStrangersAndRepeatsDecideNothing(t *testing.T) {
	t.Parallel()
	q := Majority(1, 2, 3)
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 1, 1, 9, 10}, nil), "one peer acked five times")
	assert.Equal(t, Undecided, q.Verdict(nil, []PeerID{2, 2, 8, 9}), "one peer refused")
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2}, []PeerID{1, 2, 3}), "an ack stands beside a nack")
	assert.Equal(t, Undecided, q.Verdict(nil, nil))
}

// Old and new membership.
func TestJointRuleWaitsForItsSmallSide(t *testing.T) {
	t.Parallel()
	q := AllOf(Majority(1, 2, 3), Majority(4))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2}, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2, 3}, nil))
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2, 4}, nil))
	assert.Equal(t, Unreachable, q.Verdict([]PeerID{1, 2, 3}, []PeerID{4}))
	require.ErrorIs(t, AllOf(Majority(1, 2, 3), Majority()).Err(), ErrInvalidQuorum)
}

func TestMemberWithoutVotesDecidesNothing(t *testing.T) {
	t.Parallel()
	q := Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 9: 0})
	assert.Equal(t, []PeerID{1, 2, 9}, q.Members())
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 9}, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1}, []PeerID{9}))
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2}, []PeerID{9}))
	assert.Equal(t, Unreachable, q.Verdict([]PeerID{9, 1}, []PeerID{2}))
	held := map[PeerID]uint64{1: 4, 2: 6, 9: 0}
	assert.Equal(t, uint64(4), q.CommittedIndex(func(p PeerID) uint64 { return held[p] }))
}

func TestExternalRuleIsNeverDecidedByAnswers(t *testing.T) {
	t.Parallel()
	q := External()
	require.NoError(t, q.Err())
	assert.Empty(t, q.Members())
	assert.Equal(t, "external", q.String())
	assert.Equal(t, Undecided, q.Verdict(nil, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2}, []PeerID{3}))
	assert.Zero(t, q.CommittedIndex(func(PeerID) uint64 { return 9 }))
}

// Every order of acks, nacks, and acks after nacks, of peers that never ack after they have acked.
func TestAnsweredIsMetByEveryOrderOfAnswersThatMeetsItsRule(t *testing.T) {
	t.Parallel()
	for _, q := range []Quorum{
		AtLeast(1, 1, 2, 3), Majority(1, 2, 3), All(1, 2, 3), Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1, 4: 0}),
		AllOf(Majority(1, 2, 3), All(4)), AtLeastOf(1, All(1, 2), All(3, 4)), AtLeastOf(2, All(1), Majority(1, 2, 3), All(4)),
	} {
		if quick.Enabled() && len(q.Members()) > 3 {
			continue // each member multiplies the orders
		}
		a := Answered(q)
		require.NoError(t, a.Err())
		assert.Equal(t, "answered ("+q.String()+")", a.String())
		assert.Equal(t, q.Members(), a.Members())
		var yes, no []PeerID
		answers := 0
		var walk func()
		walk = func() {
			answers++
			want := Undecided
			if q.Verdict(slices.Concat(yes, no), nil) == Reached {
				want = Reached
			}
			if got := a.Verdict(yes, no); got != want {
				require.Failf(t, "wrong verdict", "%v after acks %v and nacks %v: %v, want %v", a, yes, no, got, want)
			}
			for _, p := range q.Members() {
				if slices.Contains(yes, p) {
					continue
				}
				yes = append(yes, p)
				walk()
				yes = yes[:len(yes)-1]
				if !slices.Contains(no, p) {
					no = append(no, p)
					walk()
					no = no[:len(no)-1]
				}
			}
		}
		walk()
		assert.Greater(t, answers, 50)
		assert.Equal(t, Undecided, a.Verdict(nil, []PeerID{77}), "a stranger refuses")
		held := map[PeerID]uint64{1: 4, 2: 6, 3: 5, 4: 1}
		match := func(p PeerID) uint64 { return held[p] }
		assert.Equal(t, q.CommittedIndex(match), a.CommittedIndex(match))
	}
}

func TestCommitIndexAsksEachMemberOnce(t *testing.T) {
	t.Parallel()
	for _, q := range []Quorum{
		Majority(5, 1, 3), AllOf(Majority(1, 2, 3), Majority(3, 4, 1)), Weighted(2, map[PeerID]uint64{1: 0, 2: 2}),
	} {
		var asked []PeerID
		q.CommittedIndex(func(p PeerID) uint64 { asked = append(asked, p); return uint64(len(asked)) })
		assert.Equal(t, q.Members(), asked)
	}
}

func TestBadRuleSaysWhatIsWrongAndItsNeighbourPasses(t *testing.T) {
	t.Parallel()
	type votes = map[PeerID]uint64
	sound := Majority(1, 2, 3)
	for _, c := range []struct {
		bad    Quorum
		reason string
		good   Quorum
	}{
		{Quorum{}, "the zero value is not a rule", External()},
		{Majority(), "no peers", Majority(1)},
		{All(), "no peers", All(0)},
		{AtLeast(0), "no peers", AtLeast(1, 1)},
		{AtLeast(0, 1, 2), "needs 0 of 2 peers, but a rule needs at least 1", AtLeast(1, 1, 2)},
		{AtLeast(math.MinInt, 1), fmt.Sprintf("needs %d of 1 peers, but a rule needs at least 1", math.MinInt), AtLeast(1, 1)},
		{AtLeast(3, 1, 2), "needs 3 of only 2 peers", AtLeast(2, 1, 2)},
		{AtLeast(math.MaxInt, 1), fmt.Sprintf("needs %d of only 1 peers", math.MaxInt), AtLeast(1, 1)},
		{Majority(4, 7, 4), "peer 4 is repeated", Majority(4, 7, 5)},
		{All(0, 1, 0), "peer 0 is repeated", All(0, 1)},
		{AtLeast(1, 9, 9), "peer 9 is repeated", AtLeast(1, 9)},
		{Weighted(1, nil), "no peers", Weighted(1, votes{1: 1})},
		{Weighted(0, nil), "no peers", Weighted(1, votes{0: 1})},
		{Weighted(0, votes{1: 1}), "needs 0 votes, but a rule needs at least 1", Weighted(1, votes{1: 1})},
		{Weighted(6, votes{1: 3, 2: 2}), "needs 6 votes, but all peers together have 5", Weighted(5, votes{1: 3, 2: 2})},
		{Weighted(1, votes{1: 0, 2: 0}), "needs 1 votes, but all peers together have 0", Weighted(1, votes{1: 0, 2: 1})},
		{Weighted(3, votes{1: 1, 2: 1}), "needs 3 votes, but all peers together have 2", Weighted(2, votes{1: 1, 2: 1})},
		{
			Weighted(1, votes{1: math.MaxUint64, 2: 1}), "the votes together overflow 64 bits",
			Weighted(math.MaxUint64, votes{1: math.MaxUint64 - 1, 2: 1}),
		},
		{
			Weighted(5, votes{1: 1 << 63, 2: 1 << 63, 3: 7}), "the votes together overflow 64 bits",
			Weighted(1<<63, votes{1: 1 << 63, 2: 1<<63 - 1}),
		},
		{AllOf(), "no parts", AllOf(sound)},
		{AtLeastOf(1), "no parts", AtLeastOf(1, sound)},
		{AtLeastOf(0, sound), "needs 0 of 1 parts, but a rule needs at least 1", AtLeastOf(1, sound)},
		{AtLeastOf(-1, sound, sound), "needs -1 of 2 parts, but a rule needs at least 1", AtLeastOf(1, sound, sound)},
		{AtLeastOf(3, sound, sound), "needs 3 of only 2 parts", AtLeastOf(2, sound, sound)},
		{AllOf(sound, Majority()), "part 2 of 2: no peers", AllOf(sound, Majority(1))},
		{AllOf(Quorum{}), "part 1 of 1: the zero value is not a rule", AllOf(sound)},
		{AtLeastOf(1, sound, Quorum{}), "part 2 of 2: the zero value is not a rule", AtLeastOf(1, sound, All(2))},
		{AllOf(External()), "part 1 of 1 is external, which only a whole rule can be", AllOf(sound)},
		{AtLeastOf(1, sound, External()), "part 2 of 2 is external, which only a whole rule can be", AtLeastOf(1, sound)},
		{AllOf(sound, Answered(sound)), "part 2 of 2 is answered, which only a whole rule can be", AllOf(sound, sound)},
		{Answered(Quorum{}), "answered: the zero value is not a rule", Answered(sound)},
		{Answered(All(2, 2)), "answered: peer 2 is repeated", Answered(All(2))},
		{Answered(External()), "answered: an external rule has no peers that answer", External()},
		{Answered(Answered(sound)), "answered: the rule is answered already", Answered(AllOf(sound, sound))},
		{
			AllOf(sound, AtLeastOf(1, All(2, 2), sound)), "part 2 of 2: part 1 of 2: peer 2 is repeated",
			AllOf(sound, AtLeastOf(1, All(2), sound)),
		},
	} {
		t.Run(c.reason, func(t *testing.T) {
			err := c.bad.Err()
			require.ErrorIs(t, err, ErrInvalidQuorum)
			assert.EqualError(t, err, ErrInvalidQuorum.Error()+": "+c.reason)
			assert.Equal(t, "invalid: "+c.reason, c.bad.String())
			assert.Equal(t, Unreachable, c.bad.Verdict(nil, nil))
			assert.Equal(t, Unreachable, c.bad.Verdict([]PeerID{0, 1, 2, 3, 4, 7, 9}, nil))
			assert.Zero(t, c.bad.CommittedIndex(func(PeerID) uint64 { return math.MaxUint64 }))
			assert.Empty(t, c.bad.Members())

			require.NoError(t, c.good.Err())
			assert.Equal(t, Undecided, c.good.Verdict(nil, nil))
			if len(c.good.Members()) > 0 {
				assert.Equal(t, Reached, c.good.Verdict(c.good.Members(), nil), "all members meet a sound rule")
				refused := Unreachable
				if strings.HasPrefix(c.good.String(), "answered") {
					refused = Reached
				}
				assert.Equal(t, refused, c.good.Verdict(nil, c.good.Members()))
			}
		})
	}
}

func TestRuleKeepsNothingOfItsCaller(t *testing.T) {
	t.Parallel()
	peers, votes := []PeerID{3, 1, 2}, map[PeerID]uint64{1: 3, 2: 2}
	parts := []Quorum{Majority(peers...), Weighted(5, votes)}
	rules := []Quorum{All(peers...), AtLeast(2, peers...), parts[0], parts[1], AllOf(parts...), Answered(parts[1])}
	assert.Equal(t, []PeerID{3, 1, 2}, peers, "building sorted the caller's slice")
	before := fmt.Sprint(rules)
	peers[0], peers[1] = 9, 9
	votes[1], votes[7] = 1, 1
	parts[0] = Quorum{}
	for _, q := range rules {
		q.Members()[0] = 77
	}
	assert.Equal(t, before, fmt.Sprint(rules))

	acked, refused := []PeerID{2, 1}, []PeerID{3, 1}
	assert.Equal(t, Reached, rules[4].Verdict(acked, refused))
	assert.Equal(t, []PeerID{2, 1, 3, 1}, append(acked, refused...), "asking changed the answers")
}

func TestSharedRuleIsNotWrittenByItsUsers(t *testing.T) {
	t.Parallel()
	q := AllOf(Majority(1, 2, 3), Weighted(5, map[PeerID]uint64{3: 3, 4: 2})) // built by whoever asks first
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			for i := range 200 {
				assert.Equal(t, Reached, q.Verdict([]PeerID{4, 3, 2}, []PeerID{1}))
				assert.Equal(t, uint64(i), q.CommittedIndex(func(p PeerID) uint64 { return uint64(i) + uint64(p)/5 }))
				assert.Equal(t, Undecided, AtLeastOf(1+g%2, q, q).Verdict([]PeerID{4}, nil), "building on it")
				_, _, _ = q.String(), q.Members(), q.Err()
			}
		})
	}
	wg.Wait()
}

// A word has bits for 64 members.
func TestRuleOfOneMemberMoreThanAWordHolds(t *testing.T) {
	t.Parallel()
	var peers []PeerID
	for p := range PeerID(65) {
		peers = append(peers, p)
	}
	q := All(peers...)
	assert.Equal(t, Undecided, q.Verdict(peers[:64], nil))
	assert.Equal(t, Reached, q.Verdict(peers, nil))
	assert.Equal(t, Unreachable, q.Verdict(nil, peers[64:]))
	assert.Equal(t, uint64(7), q.CommittedIndex(func(PeerID) uint64 { return 7 }))
}

// A rule nested 4,000 deep, with the same peers at each level and with new ones.
func TestDeepRuleIsBuiltAndAsked(t *testing.T) {
	t.Parallel()
	n := PeerID(quick.FullOrShort(4000, 200))
	same, fresh, any := Majority(1, 2, 3), Majority(1, 2, 3), Majority(1, 2, 3)
	for level := range n {
		same = AllOf(same, Majority(1, 2, 3))
		fresh = AllOf(fresh, Majority(level, level+1, level+2))
		any = AtLeastOf(1, any, Majority(3*level, 3*level+1, 3*level+2))
		require.NoError(t, fresh.Err())
	}
	assert.Equal(t, Reached, same.Verdict([]PeerID{1, 3}, []PeerID{2}))
	assert.Equal(t, Unreachable, same.Verdict([]PeerID{1}, []PeerID{2, 3}))
	assert.Equal(t, Reached, Answered(same).Verdict([]PeerID{1}, []PeerID{2}))
	assert.Len(t, fresh.Members(), int(n)+2)
	assert.Equal(t, Reached, fresh.Verdict(fresh.Members()[1:], nil))
	assert.Equal(t, Unreachable, fresh.Verdict(nil, []PeerID{n/2 - 1, n/2 + 1}))
	assert.Equal(t, uint64(4), fresh.CommittedIndex(func(p PeerID) uint64 { return 4 + uint64(p)%3%2 }))
	assert.Equal(t, Reached, any.Verdict([]PeerID{3 * n / 2, 3*n/2 + 2}, nil))
	assert.Equal(t, Undecided, any.Verdict([]PeerID{3 * n / 2}, any.Members()[:3*n/2-1]))
	assert.Len(t, same.String(), int(n)*len("all of (, 2 of {1 2 3})")+len("2 of {1 2 3}"))
}

func TestQuorum_UsingOneAllocatesNothingUpTo64Members(t *testing.T) {
	var peers []PeerID
	votes := map[PeerID]uint64{}
	for p := range PeerID(64) {
		peers = append(peers, p)
		votes[p] = uint64(p) % 5
	}
	match := func(p PeerID) uint64 { return uint64(p) * 3 % 17 }
	for _, q := range []Quorum{
		Majority(1, 2, 3), Majority(peers...), Weighted(60, votes), External(), {}, Majority(),
		Answered(Majority(1, 2, 3)), Answered(AllOf(Majority(peers...), All(1, 2))),
		AllOf(Majority(peers[:40]...), Majority(peers[20:]...)),
		AtLeastOf(2, Majority(peers[:9]...), AllOf(All(1, 2), Weighted(60, votes)), AtLeast(3, peers[50:]...)),
	} {
		assert.Zero(t, testing.AllocsPerRun(50, func() {
			q.Verdict(peers[:30], peers[10:])
			q.CommittedIndex(match)
			_ = q.Err()
		}), q)
	}
}

// BenchmarkQuorum shows how the cost of a verdict and of a commit index grows with the members.
func BenchmarkQuorum(b *testing.B) {
	var peers []PeerID
	votes := map[PeerID]uint64{}
	for p := range PeerID(130) {
		peers = append(peers, p)
		votes[p] = 1 + uint64(p)%3
	}
	for _, c := range []struct {
		name string
		q    Quorum
	}{
		{"rule=majority/members=3", Majority(peers[:3]...)},
		{"rule=majority/members=7", Majority(peers[:7]...)},
		{"rule=majority/members=64", Majority(peers[:64]...)},
		{"rule=majority/members=130", Majority(peers...)},
		{"rule=weighted/members=130", Weighted(130, votes)},
		{"rule=joint/members=5", AllOf(Majority(peers[:3]...), Majority(peers[2:5]...))},
		{
			"rule=2-of-3-majorities/members=9",
			AtLeastOf(2, Majority(peers[:3]...), Majority(peers[3:6]...), Majority(peers[6:9]...)),
		},
	} {
		members := c.q.Members()
		acked, refused := members[:len(members)/2], members[len(members)-1:]
		b.Run("op=verdict/"+c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				c.q.Verdict(acked, refused)
			}
		})
		b.Run("op=commit/"+c.name, func(b *testing.B) {
			b.ReportAllocs()
			match := func(p PeerID) uint64 { return 1000 + uint64(p)*7%13 }
			for b.Loop() {
				c.q.CommittedIndex(match)
			}
		})
	}
}

// Package threshold checks the arithmetic. This checks what a Quorum passes to it.
func TestQuorum_CountsEveryMemberBeyondTheFirst64(t *testing.T) {
	for _, n := range []int{64, 65, 130} {
		peers, votes := kit.PeerRange(1, n), map[PeerID]uint64{}
		for _, p := range peers {
			votes[p] = uint64(p)
		}
		for _, all := range []Quorum{All(peers...), Weighted(uint64(n*(n+1)/2), votes)} {
			assert.Equal(t, Reached, all.Verdict(peers, nil))
			assert.Equal(t, Unreachable, all.Verdict(nil, peers[n-1:]))
			assert.Equal(t, Undecided, all.Verdict(kit.PeerRange(2, n), peers[n-1:]), "a stranger, and a nack before an ack")
			assert.EqualValues(t, 1000-n, all.CommittedIndex(func(p PeerID) uint64 { return 1000 - uint64(p) }))
		}
	}
}
