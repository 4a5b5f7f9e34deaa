package oracle

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// A response too early, or one too late, or lost because a nack came before it.
func TestVerdictIsNeverOneResponseOffInAnyOrder(t *testing.T) {
	t.Parallel()
	families := map[string]int{}
	responses := 0
	shapes(quickly(func(family string, d quorumTree) {
		families[family]++
		q := d.build()
		if q.Err() != nil || !slices.Equal(q.Members(), d.members()) {
			require.Failf(t, "not built", "%+v: %v, members %v", d, q.Err(), q.Members())
		}
		w := &responseWalk{t: t, q: q, members: q.Members(), met: d.truth(q.Members())}
		w.seen = make([]bool, 1<<(2*len(w.members)))
		w.walk(0, 0)
		responses += w.responses
	}))
	least := 20
	if kit.UnderRace() {
		least = 5 // quickly leaves some out
	}
	for _, family := range []string{"flat", "weighted", "joint", "hierarchical", "deep"} {
		assert.Greater(t, families[family], least, family)
	}
	t.Logf("%v quorums, %d responses", families, responses)
}

// responseWalk goes through every state that responses lead to, along every response. Orders that lead to one state share
// what follows; the lists keep the order and the nacks of the path on which it was first met.
type responseWalk struct {
	t         *testing.T
	q         waitlist.Quorum
	members   []waitlist.PeerID
	met       []bool // which sets of members meet the quorum
	seen      []bool
	yes, no   []waitlist.PeerID
	responses int
}

func (w *responseWalk) walk(acked, failed int) {
	w.responses++
	want, got := w.expect(acked, failed), w.q.Verdict(w.yes, w.no)
	if got != want {
		require.Failf(w.t, "wrong verdict", "%v after acks %v and nacks %v: %v, want %v", w.q, w.yes, w.no, got, want)
	}
	state := acked<<len(w.members) | failed
	if w.seen[state] {
		return
	}
	w.seen[state] = true
	for i, p := range w.members {
		bit := 1 << i
		if acked&bit != 0 {
			continue
		}
		w.yes = append(w.yes, p)
		w.walk(acked|bit, failed&^bit) // p may be in both lists now
		w.yes = w.yes[:len(w.yes)-1]
		if failed&bit == 0 {
			w.no = append(w.no, p)
			w.walk(acked, failed|bit)
			w.no = w.no[:len(w.no)-1]
		}
	}
}

// expect looks at every set of acks that the open members may still give.
func (w *responseWalk) expect(acked, failed int) waitlist.Verdict {
	if w.met[acked] {
		return waitlist.Reached
	}
	for set := acked; set < len(w.met); set++ {
		if set&acked == acked && set&failed == 0 && w.met[set] {
			return waitlist.Undecided
		}
	}
	return waitlist.Unreachable
}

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
	want := waitlist.Unreachable
	if d.met(func(p waitlist.PeerID) bool { return acked[p] }) {
		want = waitlist.Reached
	} else if d.met(func(p waitlist.PeerID) bool { return !failed[p] }) { // all completions: too many to list
		want = waitlist.Undecided
	}
	yes, no := peersIn(acked), peersIn(failed)
	require.Equal(t, want, q.Verdict(yes, no), "%v\nacks %v\nnacks %v", q, yes, no)

	match := map[waitlist.PeerID]uint64{}
	for _, p := range q.Members() {
		match[p] = rng.Uint64N(1<<(round%20)) * (rng.Uint64N(4) + uint64(round/40)) / 3
	}
	before := maps.Clone(match)
	at := func(p waitlist.PeerID) uint64 { return match[p] }
	require.Equal(t, d.commit(at), q.CommittedIndex(at), "%v at %v", q, match)
	require.Equal(t, before, match)
}

func peersIn(set map[waitlist.PeerID]bool) (list []waitlist.PeerID) {
	for p, in := range set {
		if in {
			list = append(list, p)
		}
	}
	return list
}
