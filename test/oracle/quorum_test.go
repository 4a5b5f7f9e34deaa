package oracle

import (
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// Beyond one word of members other code runs, and sets have bits that no member owns. The matching test in
// internal/threshold does not reach how a Quorum passes on its votes, responses and indexes.
func TestManyMembersFollowTheSameDefinition(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 9))
	for _, d := range manyMembers() {
		if kit.Quick() && len(d.peers) > 130 {
			continue
		}
		q := d.build()
		require.NoError(t, q.Err())
		members := q.Members()
		require.Equal(t, d.members(), members)
		for round := range 60 {
			if !kit.Quick() || round%31 == 0 {
				checkManyMembers(t, d, q, rng, round)
			}
		}
		assert.Zero(t, q.CommittedIndex(func(waitlist.PeerID) uint64 { return 0 }))
		assert.Equal(t, uint64(math.MaxUint64), q.CommittedIndex(func(waitlist.PeerID) uint64 { return math.MaxUint64 }))
		var strangers []waitlist.PeerID
		for _, p := range members {
			require.Equal(t, q.Verdict([]waitlist.PeerID{p}, nil), q.Verdict([]waitlist.PeerID{p, p + 1<<40}, nil), "a stranger")
			strangers = append(strangers, p+1<<40)
		}
		require.Equal(t, waitlist.Undecided, q.Verdict(strangers, nil), "only strangers have acked")
	}
}

func manyMembers() []quorumTree {
	peers := func(from, to int) (all []waitlist.PeerID) {
		for p := from; p <= to; p++ {
			all = append(all, waitlist.PeerID(p*p))
		}
		return all
	}
	weights := make([]uint64, 130)
	for i := range weights {
		weights[i] = uint64(i % 4)
	}
	return []quorumTree{
		atLeast(17, peers(1, 33)...), atLeast(64, peers(1, 64)...), atLeast(33, peers(1, 64)...),
		atLeast(33, peers(1, 65)...), atLeast(65, peers(1, 65)...), atLeast(1, peers(1, 65)...),
		atLeast(66, peers(1, 130)...), atLeast(501, peers(1, 1000)...),
		{need: 98, peers: peers(1, 130), votes: weights},
		{need: 32, peers: peers(1, 64), votes: weights[:64]},
		atLeastOf(2, atLeast(40, peers(1, 65)...), atLeast(3, peers(60, 64)...)),
		atLeastOf(1, atLeast(2, peers(1, 3)...), atLeast(65, peers(2, 130)...)),
		atLeastOf(2, atLeast(2, peers(1, 3)...), quorumTree{need: 60, peers: peers(4, 110), votes: weights[:107]},
			atLeastOf(1, atLeast(4, peers(100, 105)...), atLeast(1, peers(128, 130)...))),
	}
}

// checkManyMembers gives a quorum random responses, and then random indexes.
func checkManyMembers(t *testing.T, d quorumTree, q waitlist.Quorum, rng *rand.Rand, round int) {
	acked, failed := map[waitlist.PeerID]bool{}, map[waitlist.PeerID]bool{}
	for _, p := range q.Members() {
		switch rng.IntN(100) % (2 + round%3*10) {
		case 0:
			acked[p] = true
		case 1:
			failed[p] = true
		}
		if round%2 == 0 && !failed[p] {
			acked[p] = rng.IntN(60) > round
		}
	}
	yes, no := peersIn(acked), peersIn(failed)
	require.Equal(t, d.verdict(acked, failed), q.Verdict(yes, no), "%v\nacks %v\nnacks %v", q, yes, no)

	match := map[waitlist.PeerID]uint64{}
	for _, p := range q.Members() {
		match[p] = rng.Uint64N(1<<(round%20)) * (rng.Uint64N(4) + uint64(round/40)) / 3
	}
	before := maps.Clone(match)
	at := func(p waitlist.PeerID) uint64 { return match[p] }
	require.Equal(t, d.commit(at), q.CommittedIndex(at), "%v at %v", q, match)
	require.Equal(t, before, match)
}

func (d quorumTree) verdict(acked, failed map[waitlist.PeerID]bool) waitlist.Verdict {
	c := quorumCase{tree: d}
	return c.verdict(func(p waitlist.PeerID) bool { return acked[p] }, func(p waitlist.PeerID) bool { return failed[p] })
}

func peersIn(set map[waitlist.PeerID]bool) (list []waitlist.PeerID) {
	for p, in := range set {
		if in {
			list = append(list, p)
		}
	}
	return list
}
