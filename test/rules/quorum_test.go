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

func TestVerdict_IgnoresNonMembersAndRepeatedResponses(t *testing.T) {
	t.Parallel()
	q := Majority(1, 2, 3)
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 1, 1, 9, 10}, nil), "only one member has acked")
	assert.Equal(t, Undecided, q.Verdict(nil, []PeerID{2, 2, 8, 9}), "only one member has nacked")
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2}, []PeerID{1, 2, 3}),
		"a peer that has both acked and nacked must count as acked")
	assert.Equal(t, Undecided, q.Verdict(nil, nil))
}

// The two parts stand for the old and the new membership in joint consensus.
func TestAllOf_VerdictNeedsEveryPart(t *testing.T) {
	t.Parallel()
	q := AllOf(Majority(1, 2, 3), Majority(4))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2}, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2, 3}, nil))
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2, 4}, nil))
	assert.Equal(t, Unreachable, q.Verdict([]PeerID{1, 2, 3}, []PeerID{4}))
	require.ErrorIs(t, AllOf(Majority(1, 2, 3), Majority()).Err(), ErrInvalidQuorum)
}

func TestWeighted_MemberWithoutVotesAffectsNeitherVerdictNorCommittedIndex(t *testing.T) {
	t.Parallel()
	q := Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 9: 0})
	assert.Equal(t, []PeerID{1, 2, 9}, q.Members())
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 9}, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1}, []PeerID{9}))
	assert.Equal(t, Reached, q.Verdict([]PeerID{1, 2}, []PeerID{9}))
	assert.Equal(t, Unreachable, q.Verdict([]PeerID{9, 1}, []PeerID{2}))
	matchIndexes := map[PeerID]uint64{1: 4, 2: 6, 9: 0}
	assert.Equal(t, uint64(4), q.CommittedIndex(func(p PeerID) uint64 { return matchIndexes[p] }))
}

func TestExternal_IsNeverDecidedByResponses(t *testing.T) {
	t.Parallel()
	q := External()
	require.NoError(t, q.Err())
	assert.Empty(t, q.Members())
	assert.Equal(t, "external", q.String())
	assert.Equal(t, Undecided, q.Verdict(nil, nil))
	assert.Equal(t, Undecided, q.Verdict([]PeerID{1, 2}, []PeerID{3}))
	assert.Zero(t, q.CommittedIndex(func(PeerID) uint64 { return 9 }))
}

// The test tries every order of responses. A member may ack, nack, or nack and then ack.
func TestAnswered_VerdictCountsNacksLikeAcksInEveryOrder(t *testing.T) {
	t.Parallel()
	for _, q := range []Quorum{
		AtLeast(1, 1, 2, 3), Majority(1, 2, 3), All(1, 2, 3), Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1, 4: 0}),
		AllOf(Majority(1, 2, 3), All(4)), AtLeastOf(1, All(1, 2), All(3, 4)), AtLeastOf(2, All(1), Majority(1, 2, 3), All(4)),
	} {
		if quick.Enabled() && len(q.Members()) > 3 {
			continue // Four members have too many orders for a quick run.
		}
		a := Answered(q)
		require.NoError(t, a.Err())
		assert.Equal(t, "answered ("+q.String()+")", a.String())
		assert.Equal(t, q.Members(), a.Members())
		var acked, nacked []PeerID
		sequences := 0
		var walk func()
		walk = func() {
			sequences++
			want := Undecided
			if q.Verdict(slices.Concat(acked, nacked), nil) == Reached {
				want = Reached
			}
			if got := a.Verdict(acked, nacked); got != want {
				require.Failf(t, "wrong verdict", "%v after acks %v and nacks %v: %v, want %v", a, acked, nacked, got, want)
			}
			for _, p := range q.Members() {
				if slices.Contains(acked, p) {
					continue
				}
				acked = append(acked, p)
				walk()
				acked = acked[:len(acked)-1]
				if !slices.Contains(nacked, p) {
					nacked = append(nacked, p)
					walk()
					nacked = nacked[:len(nacked)-1]
				}
			}
		}
		walk()
		assert.Greater(t, sequences, 50)
		assert.Equal(t, Undecided, a.Verdict(nil, []PeerID{77}), "the nack of a non-member must not count")
		matchIndexes := map[PeerID]uint64{1: 4, 2: 6, 3: 5, 4: 1}
		match := func(p PeerID) uint64 { return matchIndexes[p] }
		assert.Equal(t, q.CommittedIndex(match), a.CommittedIndex(match))
	}
}

func TestCommittedIndex_CallsMatchOnceForEachMember(t *testing.T) {
	t.Parallel()
	for _, q := range []Quorum{
		Majority(5, 1, 3), AllOf(Majority(1, 2, 3), Majority(3, 4, 1)), Weighted(2, map[PeerID]uint64{1: 0, 2: 2}),
	} {
		var asked []PeerID
		q.CommittedIndex(func(p PeerID) uint64 { asked = append(asked, p); return uint64(len(asked)) })
		assert.Equal(t, q.Members(), asked)
	}
}

// Each row pairs an invalid quorum with a similar one that is valid.
func TestQuorum_ErrSaysWhyAQuorumIsInvalid(t *testing.T) {
	t.Parallel()
	type votes = map[PeerID]uint64
	valid := Majority(1, 2, 3)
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
		{AllOf(), "no parts", AllOf(valid)},
		{AtLeastOf(1), "no parts", AtLeastOf(1, valid)},
		{AtLeastOf(0, valid), "needs 0 of 1 parts, but a rule needs at least 1", AtLeastOf(1, valid)},
		{AtLeastOf(-1, valid, valid), "needs -1 of 2 parts, but a rule needs at least 1", AtLeastOf(1, valid, valid)},
		{AtLeastOf(3, valid, valid), "needs 3 of only 2 parts", AtLeastOf(2, valid, valid)},
		{AllOf(valid, Majority()), "part 2 of 2: no peers", AllOf(valid, Majority(1))},
		{AllOf(Quorum{}), "part 1 of 1: the zero value is not a rule", AllOf(valid)},
		{AtLeastOf(1, valid, Quorum{}), "part 2 of 2: the zero value is not a rule", AtLeastOf(1, valid, All(2))},
		{AllOf(External()), "part 1 of 1 is external, which only a whole rule can be", AllOf(valid)},
		{AtLeastOf(1, valid, External()), "part 2 of 2 is external, which only a whole rule can be", AtLeastOf(1, valid)},
		{AllOf(valid, Answered(valid)), "part 2 of 2 is answered, which only a whole rule can be", AllOf(valid, valid)},
		{Answered(Quorum{}), "answered: the zero value is not a rule", Answered(valid)},
		{Answered(All(2, 2)), "answered: peer 2 is repeated", Answered(All(2))},
		{Answered(External()), "answered: an external rule has no peers that answer", External()},
		{Answered(Answered(valid)), "answered: the rule is answered already", Answered(AllOf(valid, valid))},
		{
			AllOf(valid, AtLeastOf(1, All(2, 2), valid)), "part 2 of 2: part 1 of 2: peer 2 is repeated",
			AllOf(valid, AtLeastOf(1, All(2), valid)),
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
				assert.Equal(t, Reached, c.good.Verdict(c.good.Members(), nil),
					"the acks of all members must meet a valid quorum")
				afterAllNack := Unreachable
				if strings.HasPrefix(c.good.String(), "answered") {
					afterAllNack = Reached
				}
				assert.Equal(t, afterAllNack, c.good.Verdict(nil, c.good.Members()))
			}
		})
	}
}

func TestQuorum_NeitherKeepsNorModifiesItsArguments(t *testing.T) {
	t.Parallel()
	peers, votes := []PeerID{3, 1, 2}, map[PeerID]uint64{1: 3, 2: 2}
	parts := []Quorum{Majority(peers...), Weighted(5, votes)}
	quorums := []Quorum{All(peers...), AtLeast(2, peers...), parts[0], parts[1], AllOf(parts...), Answered(parts[1])}
	assert.Equal(t, []PeerID{3, 1, 2}, peers, "a constructor sorted the caller's slice")
	before := fmt.Sprint(quorums)
	peers[0], peers[1] = 9, 9
	votes[1], votes[7] = 1, 1
	parts[0] = Quorum{}
	for _, q := range quorums {
		q.Members()[0] = 77
	}
	assert.Equal(t, before, fmt.Sprint(quorums))

	acked, nacked := []PeerID{2, 1}, []PeerID{3, 1}
	assert.Equal(t, Reached, quorums[4].Verdict(acked, nacked))
	assert.Equal(t, []PeerID{2, 1, 3, 1}, append(acked, nacked...), "Verdict modified the caller's slices")
}

func TestQuorum_IsSafeForConcurrentUse(t *testing.T) {
	t.Parallel()
	// A combined quorum is initialized on first use, so the goroutines race to initialize it.
	q := AllOf(Majority(1, 2, 3), Weighted(5, map[PeerID]uint64{3: 3, 4: 2}))
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			for i := range 200 {
				assert.Equal(t, Reached, q.Verdict([]PeerID{4, 3, 2}, []PeerID{1}))
				assert.Equal(t, uint64(i), q.CommittedIndex(func(p PeerID) uint64 { return uint64(i) + uint64(p)/5 }))
				assert.Equal(t, Undecided, AtLeastOf(1+g%2, q, q).Verdict([]PeerID{4}, nil),
					"a shared quorum must be usable as a part of another")
				_, _, _ = q.String(), q.Members(), q.Err()
			}
		})
	}
	wg.Wait()
}

// A set of up to 64 members fits in the bits of one uint64. The 65th member does not.
func TestQuorum_With65Members(t *testing.T) {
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

// The quorums are nested up to 4,000 deep, either with the same peers at each level or with new
// ones.
func TestQuorum_WorksWhenDeeplyNested(t *testing.T) {
	t.Parallel()
	n := PeerID(quick.FullOrShort(4000, 200))
	same, fresh, anyOf := Majority(1, 2, 3), Majority(1, 2, 3), Majority(1, 2, 3)
	for level := range n {
		same = AllOf(same, Majority(1, 2, 3))
		fresh = AllOf(fresh, Majority(level, level+1, level+2))
		anyOf = AtLeastOf(1, anyOf, Majority(3*level, 3*level+1, 3*level+2))
		require.NoError(t, fresh.Err())
	}
	assert.Equal(t, Reached, same.Verdict([]PeerID{1, 3}, []PeerID{2}))
	assert.Equal(t, Unreachable, same.Verdict([]PeerID{1}, []PeerID{2, 3}))
	assert.Equal(t, Reached, Answered(same).Verdict([]PeerID{1}, []PeerID{2}))
	assert.Len(t, fresh.Members(), int(n)+2)
	assert.Equal(t, Reached, fresh.Verdict(fresh.Members()[1:], nil))
	assert.Equal(t, Unreachable, fresh.Verdict(nil, []PeerID{n/2 - 1, n/2 + 1}))
	assert.Equal(t, uint64(4), fresh.CommittedIndex(func(p PeerID) uint64 { return 4 + uint64(p)%3%2 }))
	assert.Equal(t, Reached, anyOf.Verdict([]PeerID{3 * n / 2, 3*n/2 + 2}, nil))
	assert.Equal(t, Undecided, anyOf.Verdict([]PeerID{3 * n / 2}, anyOf.Members()[:3*n/2-1]))
	assert.Len(t, same.String(), int(n)*len("all of (, 2 of {1 2 3})")+len("2 of {1 2 3}"))
}

func TestQuorum_EvaluationDoesNotAllocateUpTo64Members(t *testing.T) {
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
		acked, nacked := members[:len(members)/2], members[len(members)-1:]
		b.Run("op=verdict/"+c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				c.q.Verdict(acked, nacked)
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

// The tests of internal/threshold check how votes are counted. This test checks that a Quorum
// passes every member's response to that package.
func TestQuorum_CountsEveryMemberBeyondTheFirst64(t *testing.T) {
	for _, n := range []int{64, 65, 130} {
		peers, votes := kit.PeerRange(1, n), map[PeerID]uint64{}
		for _, p := range peers {
			votes[p] = uint64(p)
		}
		for _, all := range []Quorum{All(peers...), Weighted(uint64(n*(n+1)/2), votes)} {
			assert.Equal(t, Reached, all.Verdict(peers, nil))
			assert.Equal(t, Unreachable, all.Verdict(nil, peers[n-1:]))
			assert.Equal(t, Undecided, all.Verdict(kit.PeerRange(2, n), peers[n-1:]),
				"neither a non-member's ack nor a replaced nack may decide the quorum")
			assert.EqualValues(t, 1000-n, all.CommittedIndex(func(p PeerID) uint64 { return 1000 - uint64(p) }))
		}
	}
}
