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
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// An answer too early, or one too late, or lost because a nack came before it.
func TestVerdictIsNeverOneAnswerOffInAnyOrder(t *testing.T) {
	t.Parallel()
	rules := map[string]int{}
	answers := 0
	shapes(quickly(func(family string, d drawn) {
		rules[family]++
		q := d.build()
		if q.Err() != nil || !slices.Equal(q.Members(), d.members()) {
			require.Failf(t, "not built", "%+v: %v, members %v", d, q.Err(), q.Members())
		}
		w := &answerWalk{t: t, q: q, members: q.Members(), met: d.truth(q.Members())}
		w.seen = make([]bool, 1<<(2*len(w.members)))
		w.walk(0, 0)
		answers += w.answers
	}))
	least := 20
	if UnderRace() {
		least = 5 // quickly leaves some out
	}
	for _, family := range []string{"flat", "weighted", "joint", "hierarchical", "deep"} {
		assert.Greater(t, rules[family], least, family)
	}
	t.Logf("%v rules, %d answers", rules, answers)
}

// answerWalk goes through every state that answers lead to, along every answer. Orders that lead to one state share
// what follows; the lists keep the order and the nacks of the path on which it was first met.
type answerWalk struct {
	t       *testing.T
	q       waitlist.Quorum
	members []waitlist.PeerID
	met     []bool // which sets of members meet the rule
	seen    []bool
	yes, no []waitlist.PeerID
	answers int
}

func (w *answerWalk) walk(acked, refused int) {
	w.answers++
	want, got := w.expect(acked, refused), w.q.Verdict(w.yes, w.no)
	if got != want {
		require.Failf(w.t, "wrong verdict", "%v after acks %v and nacks %v: %v, want %v", w.q, w.yes, w.no, got, want)
	}
	state := acked<<len(w.members) | refused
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
		w.walk(acked|bit, refused&^bit) // p may be in both lists now
		w.yes = w.yes[:len(w.yes)-1]
		if refused&bit == 0 {
			w.no = append(w.no, p)
			w.walk(acked, refused|bit)
			w.no = w.no[:len(w.no)-1]
		}
	}
}

// expect looks at every set of acks that the open members may still give.
func (w *answerWalk) expect(acked, refused int) waitlist.Verdict {
	if w.met[acked] {
		return waitlist.Reached
	}
	for set := acked; set < len(w.met); set++ {
		if set&acked == acked && set&refused == 0 && w.met[set] {
			return waitlist.Undecided
		}
	}
	return waitlist.Unreachable
}

func TestCommitIndexIsNeitherAheadOfItsMembersNorBehind(t *testing.T) {
	t.Parallel()
	for name, levels := range map[string][]uint64{
		"levels=0,1,2":       {0, 1, 2},
		"levels=0,7,max":     {0, 7, math.MaxUint64},
		"levels=max-1,max,5": {math.MaxUint64 - 1, math.MaxUint64, 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shapes(quickly(func(_ string, d drawn) {
				q := d.build()
				members := q.Members()
				met := d.truth(members)
				match := make([]uint64, len(members))
				at := func(p waitlist.PeerID) uint64 { return match[slices.Index(members, p)] }
				var fill func(i int)
				fill = func(i int) {
					if i < len(match) {
						for _, v := range levels {
							match[i] = v
							fill(i + 1)
						}
						return
					}
					var want uint64
					for _, v := range levels {
						set := 0
						for i, m := range match {
							if m >= v {
								set |= 1 << i
							}
						}
						if met[set] {
							want = max(want, v)
						}
					}
					if got := q.CommittedIndex(at); got != want {
						require.Failf(t, "wrong commit index", "%v of %v at %v: %d, want %d",
							q, members, match, got, want)
					}
				}
				fill(0)
			}))
		})
	}
}

// Beyond one word of members other code runs, and sets have bits that no member owns.
func TestManyMembersFollowTheSameDefinition(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 9))
	for _, d := range manyMembers() {
		q := d.build()
		require.NoError(t, q.Err())
		members := q.Members()
		require.Equal(t, d.members(), members)
		for round := range 60 {
			if !Quick() || round%11 == 0 {
				checkManyMembers(t, d, q, rng, round)
			}
		}
		assert.Zero(t, q.CommittedIndex(func(waitlist.PeerID) uint64 { return 0 }))
		assert.Equal(t, uint64(math.MaxUint64), q.CommittedIndex(func(waitlist.PeerID) uint64 { return math.MaxUint64 }))
		for _, p := range members {
			require.Equal(t, q.Verdict([]waitlist.PeerID{p}, nil), q.Verdict([]waitlist.PeerID{p, p + 1<<40}, nil), "a stranger")
		}
	}
}

func manyMembers() []drawn {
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
	return []drawn{
		counts(17, peers(1, 33)...), counts(64, peers(1, 64)...), counts(33, peers(1, 64)...),
		counts(33, peers(1, 65)...), counts(65, peers(1, 65)...), counts(1, peers(1, 65)...),
		counts(66, peers(1, 130)...), counts(501, peers(1, 1000)...),
		{need: 98, peers: peers(1, 130), votes: weights},
		{need: 32, peers: peers(1, 64), votes: weights[:64]},
		joins(2, counts(40, peers(1, 65)...), counts(3, peers(60, 64)...)),
		joins(1, counts(2, peers(1, 3)...), counts(65, peers(2, 130)...)),
		joins(2, counts(2, peers(1, 3)...), drawn{need: 60, peers: peers(4, 110), votes: weights[:107]},
			joins(1, counts(4, peers(100, 105)...), counts(1, peers(128, 130)...))),
	}
}

// checkManyMembers gives a rule random answers, and then random indexes.
func checkManyMembers(t *testing.T, d drawn, q waitlist.Quorum, rng *rand.Rand, round int) {
	acked, refused := map[waitlist.PeerID]bool{}, map[waitlist.PeerID]bool{}
	for _, p := range q.Members() {
		switch rng.IntN(100) % (2 + round%3*10) {
		case 0:
			acked[p] = true
		case 1:
			refused[p] = true
		}
		if round%2 == 0 && !refused[p] {
			acked[p] = rng.IntN(60) > round
		}
	}
	want := waitlist.Unreachable
	if d.met(func(p waitlist.PeerID) bool { return acked[p] }) {
		want = waitlist.Reached
	} else if d.met(func(p waitlist.PeerID) bool { return !refused[p] }) { // all completions: too many to list
		want = waitlist.Undecided
	}
	yes, no := peersIn(acked), peersIn(refused)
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
