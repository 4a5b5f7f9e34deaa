package threshold

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Trying each set of acks with each set of nacks catches a verdict that comes one response too
// early or too late.
func TestMet_AndLostAgreeWithATruthTable(t *testing.T) {
	t.Parallel()
	rules := map[string]int{}
	shapes(func(family string, d drawn) {
		rules[family]++
		r := d.rule()
		answered := Build(Answered(d.tree()))
		met := d.truth(r.Members)
		all := len(met) - 1
		stride := quick.FullOrShort(1, 11)
		for acked := range met {
			for refused := acked % stride; refused < len(met); refused += stride {
				yes, no := []uint64{uint64(acked)}, []uint64{uint64(refused)}
				if got := answered.Met(yes, no); got != met[acked|refused] {
					require.Failf(t, "answered", "%v, acks %b, refusals %b: %v", answered.tree, acked, refused, got)
				}
				if r.Met(yes, no) != met[acked] {
					require.Failf(t, "met", "%v, acks %b, refusals %b: %v", r.tree, acked, refused, !met[acked])
				}
			}
			no := []uint64{uint64(acked)}
			if got, want := r.Lost(no), !met[all&^acked]; got != want {
				require.Failf(t, "lost", "%v, refusals %b: %v", r.tree, acked, got)
			}
			if answered.Lost(no) || answered.Met(no, nil) != met[acked] || r.Met(no, nil) != met[acked] {
				require.Failf(t, "nobody refused", "%v, %b", r.tree, acked)
			}
		}
		assert.False(t, r.Lost(nil), "a sound rule is met if all of its members ack")
	})
	for _, family := range []string{"flat", "weighted", "joint", "hierarchical", "deep"} {
		assert.Greater(t, rules[family], quick.FullOrShort(20, 5), family)
	}
	t.Logf("%v rules", rules)
}

func TestCommitted_IsNeitherAheadOfItsMembersNorBehind(t *testing.T) {
	t.Parallel()
	for name, levels := range map[string][]uint64{
		"levels=0,1,2":       {0, 1, 2},
		"levels=0,7,max":     {0, 7, math.MaxUint64},
		"levels=max-1,max,5": {math.MaxUint64 - 1, math.MaxUint64, 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shapes(func(_ string, d drawn) {
				r := d.rule()
				met := d.truth(r.Members)
				held := make([]uint64, len(r.Members))
				var fill func(i int)
				fill = func(i int) {
					if i < len(held) {
						for _, v := range levels {
							held[i] = v
							fill(i + 1)
						}
						return
					}
					var want uint64
					for _, v := range levels {
						set := 0
						for i, h := range held {
							if h >= v {
								set |= 1 << i
							}
						}
						if met[set] {
							want = max(want, v)
						}
					}
					if got := r.Committed(held); got != want {
						require.Failf(t, "wrong commit index", "%v at %v: %d, want %d", r.tree, held, got, want)
					}
				}
				fill(0)
			})
		})
	}
}

// wideRules have more members than a word has bits, or just as many, or more nodes.
func wideRules() []drawn {
	squares := func(from, to int) (all []uint64) {
		for p := from; p <= to; p++ {
			all = append(all, uint64(p*p))
		}
		return all
	}
	weights := make([]uint64, 130)
	for i := range weights {
		weights[i] = uint64((i + 2) % 4) // the first of a word has several votes
	}
	pairs := joins(30)
	for i := range 40 {
		pairs.parts = append(pairs.parts, counts(1+i%2, uint64(i), uint64(i+1)))
	}
	halves := joins(151)
	for i := range 300 {
		halves.parts = append(halves.parts, counts(2, squares(i, i+2)...))
	}
	return []drawn{
		counts(17, squares(1, 33)...), counts(64, squares(1, 64)...), counts(33, squares(1, 64)...),
		counts(33, squares(1, 65)...), counts(65, squares(1, 65)...), counts(1, squares(1, 65)...),
		counts(66, squares(1, 130)...), counts(501, squares(1, 1000)...),
		{need: 98, peers: squares(1, 130), votes: weights},
		{need: 32, peers: squares(1, 64), votes: weights[:64]},
		joins(2, counts(40, squares(1, 65)...), counts(3, squares(60, 64)...)),
		joins(1, counts(2, squares(1, 3)...), counts(65, squares(2, 130)...)),
		joins(2, counts(2, squares(1, 3)...), drawn{need: 60, peers: squares(4, 110), votes: weights[:107]},
			joins(1, counts(4, squares(100, 105)...), counts(1, squares(128, 130)...))),
		pairs, halves, joins(2, counts(150, squares(1, 300)...), counts(1, 1, 4)), // five words
	}
}

// Beyond one word of members and nodes other code runs, and sets have bits that no member owns.
func TestRule_OfManyMembersFollowsTheSameDefinition(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 9))
	for _, d := range wideRules() {
		r := d.rule()
		answered := Build(Answered(d.tree()))
		for round := 0; round < 60; round += quick.FullOrShort(1, 31) {
			yes, no, either := make([]uint64, r.Words()), make([]uint64, r.Words()), make([]uint64, r.Words())
			held := make([]uint64, len(r.Members))
			for i := range r.Members {
				switch rng.IntN(100) % (2 + round%3*10) {
				case 0:
					Put(yes, i)
				case 1:
					Put(no, i)
				}
				if round%2 == 0 && !Has(no, i) && rng.IntN(60) > round {
					Put(yes, i)
				}
				if Has(yes, i) || Has(no, i) {
					Put(either, i)
				}
				held[i] = rng.Uint64N(1<<(round%20)) * (rng.Uint64N(4) + uint64(round/40)) / 3
			}
			in := func(set []uint64) func(uint64) bool {
				return func(p uint64) bool { return Has(set, r.Index(p)) }
			}
			require.Equal(t, d.met(in(yes)), r.Met(yes, no), "%v: acks %x", r.tree, yes)
			require.Equal(t, d.met(in(yes)), r.Met(yes, nil))
			require.Equal(t, d.met(in(either)), answered.Met(yes, no), "%v: acks %x, refusals %x", r.tree, yes, no)
			require.Equal(t, d.met(in(yes)), answered.Met(yes, nil))
			require.Equal(t, !d.met(func(p uint64) bool { return !Has(no, r.Index(p)) }), r.Lost(no), "%v: refusals %x", r.tree, no)
			require.False(t, answered.Lost(no))
			want := d.commit(r.Members, held)
			require.Equal(t, want, r.Committed(held), "%v at %v", r.tree, held)
			require.Equal(t, want, answered.Committed(held))
			require.Equal(t, want, NewMarks(r, held).Committed())
		}
		held := make([]uint64, len(r.Members))
		assert.Zero(t, r.Committed(held))
		for i, p := range r.Members {
			held[i] = math.MaxUint64
			require.Equal(t, i, r.Index(p))
			require.Equal(t, -1, r.Index(p+1<<40))
		}
		assert.Equal(t, uint64(math.MaxUint64), r.Committed(held))
	}
}

func TestIndex_AndBitFindEachMemberAndNobodyElse(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 2, 32, 33, 63, 64, 65, 130, 1000} {
		var peers []uint64
		for p := range n {
			peers = append(peers, uint64(p*p))
		}
		r := Build(Count(1, peers))
		assert.Equal(t, (n+63)/64, r.Words())
		for i, p := range r.Members {
			require.Equal(t, i, r.Index(p))
			require.Equal(t, -1, r.Index(p+1<<40))
		}
	}
}

func TestExternal_IsNeverDecidedByAnswers(t *testing.T) {
	t.Parallel()
	r := Build(External())
	assert.True(t, r.External)
	assert.Zero(t, r.Words())
	assert.False(t, r.Met(nil, nil))
	assert.False(t, r.Lost(nil))
	assert.False(t, r.Lost([]uint64{}))
	assert.Zero(t, r.Committed(nil))
	assert.Zero(t, NewMarks(r, nil).Committed())
	assert.Equal(t, -1, r.Index(0))
}

func TestNeed_IsSetWhereOnePopcountDecides(t *testing.T) {
	t.Parallel()
	assert.Equal(t, 2, counts(2, 1, 2, 3).rule().Need)
	assert.Equal(t, 64, counts(64, upTo(64)...).rule().Need)
	assert.Equal(t, 2, drawn{need: 2, peers: []uint64{1, 2}, votes: []uint64{1, 1}}.rule().Need, "the votes are equal")
	for _, r := range []*Rule{
		counts(64, upTo(65)...).rule(),
		Build(Answered(Count(2, upTo(3)))), // a popcount of the acks would forget the refusals
		Build(External()),
		drawn{need: 2, peers: []uint64{1, 2}, votes: []uint64{2, 1}}.rule(),
		joins(2, counts(1, 1), counts(1, 2)).rule(),
	} {
		assert.Zero(t, r.Need, r.tree)
	}
}

func TestUse_AllocatesNothingUpTo64Members(t *testing.T) {
	deep := Count(2, upTo(3))
	for range quick.FullOrShort(4000, 100) {
		deep = Join(2, []*Tree{deep, Count(2, upTo(3))})
	}
	weights := make([]uint64, 64)
	for i := range weights {
		weights[i] = uint64(i) % 5
	}
	for _, tree := range []*Tree{
		Count(2, upTo(3)), Count(33, upTo(64)), Weigh(60, upTo(64), weights), External(), Answered(Count(2, upTo(3))),
		Join(2, []*Tree{Count(21, upTo(40)), Count(40, upTo(64))}), deep, Answered(deep),
	} {
		r := Build(tree)
		held, set := make([]uint64, len(r.Members)), make([]uint64, 1)
		for i := range held {
			held[i] = uint64(i * 3 % 17)
		}
		assert.Zero(t, testing.AllocsPerRun(5, func() {
			r.Met(set, set)
			r.Lost(set)
			r.Committed(held)
			r.Index(7)
		}))
	}
}

func TestSet_NilIsEmpty(t *testing.T) {
	t.Parallel()
	assert.False(t, Has(nil, 70))
	Drop(nil, 70)
	set := make([]uint64, 2)
	Put(set, 64)
	Put(set, 3)
	assert.Equal(t, []uint64{8, 1}, set)
	assert.True(t, Has(set, 64))
	assert.False(t, Has(set, 0))
	Drop(set, 64)
	assert.Equal(t, []uint64{8, 0}, set)
}
