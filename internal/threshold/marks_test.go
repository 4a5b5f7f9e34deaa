package threshold

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// withHeaps returns the marks of a rule as if it were not small, so that both ways to keep them see the
// same rules.
func withHeaps(r *Rule, held []uint64) *Marks {
	r = compile(r.tree)
	m := &Marks{rule: r, held: make([]uint64, len(r.Members))}
	copy(m.held, held)
	m.heaps = newHeaps(r, m.held)
	m.committed = m.heaps.committed()
	return m
}

// checkHeaps tells whether what heaps.go calls invariants holds.
func (m *Marks) checkHeaps(t *testing.T) {
	t.Helper()
	h := m.heaps
	if h == nil {
		return
	}
	above := make([]uint64, len(h.marks))
	in := make([]int, len(h.marks))
	m.rule.eachUse(func(node, child int, votes uint64) {
		at := uint64(0)
		if child < h.members {
			at = m.held[child]
		} else {
			at = h.marks[child-h.members].index
		}
		if at > h.marks[node].index {
			above[node] += votes
			in[node]++
		}
	})
	for i, n := range h.marks {
		if n.above != above[i] || n.above >= n.need || len(n.ahead) != in[i] {
			require.Failf(t, "node", "%d: %d votes above, want %d; %d children, want %d", i, n.above, above[i], len(n.ahead), in[i])
		}
		for at, a := range n.ahead {
			if use := h.uses[a.use]; use.place != int32(at) || use.node != int32(i) ||
				a.index <= n.index || a.index < n.ahead[max(0, (at-1)/2)].index {
				require.Failf(t, "heap", "of node %d at %d: %v", i, n.index, n.ahead)
			}
		}
	}
	require.Zero(t, slices.Max(h.due))
}

// raises makes random raises, and compares each with the commit index of what is then held.
func raises(t *testing.T, d drawn, r *Rule, rng *rand.Rand, rounds int, most uint64) {
	t.Helper()
	held := make([]uint64, len(r.Members))
	for i := range held {
		if rng.IntN(2) == 0 {
			held[i] = rng.Uint64N(most)
		}
	}
	given := slices.Clone(held)
	both := []*Marks{NewMarks(r, given), withHeaps(r, given)}
	clear(given) // the marks have copied it
	for round := range rounds {
		if round > 0 {
			i := rng.IntN(len(held))
			to := rng.Uint64N(most)
			if rng.IntN(3) == 0 {
				to = held[i] + rng.Uint64N(3)
			}
			held[i] = max(held[i], to)
			for _, m := range both {
				if m.Raise(i, to) != m.Committed() || m.held[i] != held[i] {
					require.Failf(t, "raise", "%d to %d: %d, %d", i, to, m.Committed(), m.held[i])
				}
			}
		}
		want := r.Committed(held)
		for _, m := range both {
			if m.Committed() != want {
				require.Failf(t, "wrong commit index", "%v at %v: %d, want %d", r.tree, held, m.Committed(), want)
			}
			m.checkHeaps(t)
		}
		if round%16 == 0 {
			require.Equal(t, d.commit(r.Members, held), want, "%v at %v", r.tree, held)
		}
	}
}

func TestRaise_CommitsWhatAPlainEvaluationDoes(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(3, 5))
	many := 0
	for range quick.FullOrShort(300, 20) {
		d := random(rng, 1+rng.IntN(5), 1+rng.IntN(90))
		r := d.rule()
		if !r.small() {
			many++
		}
		raises(t, d, r, rng, 60, 1+rng.Uint64N(40))
	}
	assert.Greater(t, many, quick.FullOrShort(20, 0))
	for _, d := range wideRules() {
		raises(t, d, d.rule(), rng, quick.FullOrShort(40, 3), 1+rng.Uint64N(2000))
	}
	shapes(func(_ string, d drawn) {
		if rng.IntN(20) == 0 {
			raises(t, d, d.rule(), rng, 30, 8)
		}
	})
}

func TestRaise_ToTheEndOfTheRange(t *testing.T) {
	t.Parallel()
	r := counts(2, 1, 2, 3).rule()
	for _, m := range []*Marks{NewMarks(r, nil), withHeaps(r, nil)} {
		assert.Zero(t, m.Raise(0, math.MaxUint64))
		assert.Zero(t, m.Raise(1, 0), "0 is nothing")
		assert.Equal(t, uint64(5), m.Raise(1, 5))
		assert.Equal(t, uint64(5), m.Raise(1, 4), "what a member holds never falls")
		assert.Equal(t, uint64(5), m.held[1])
		assert.Equal(t, uint64(math.MaxUint64), m.Raise(2, math.MaxUint64))
		assert.Equal(t, uint64(math.MaxUint64), m.Raise(1, math.MaxUint64))
	}
}

func TestRaise_HandlesMembersWithEqualIndexes(t *testing.T) {
	t.Parallel()
	r := counts(3, upTo(6)...).rule()
	for _, m := range []*Marks{NewMarks(r, nil), withHeaps(r, nil)} {
		var got []uint64
		for _, to := range []uint64{7, 7, 7, 7, 9, 9} {
			got = append(got, m.Raise(len(got), to))
			m.checkHeaps(t)
		}
		assert.Equal(t, []uint64{0, 0, 7, 7, 7, 7}, got)
		assert.Equal(t, uint64(8), m.Raise(2, 8), "the third that is above 7, one of those that were level")
		m.checkHeaps(t)
	}
}

func TestRaise_AllocatesNothing(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	deep := Count(2, upTo(3))
	for range 100 {
		deep = Join(2, []*Tree{deep, Count(2, upTo(3))})
	}
	for _, r := range []*Rule{
		counts(2, upTo(3)...).rule(), counts(501, upTo(1000)...).rule(), Build(deep),
		joins(2, counts(2, 1, 2, 3), counts(2, 3, 4, 5)).rule(), wideRules()[12].rule(),
	} {
		m := NewMarks(r, nil)
		var i uint64
		assert.Zero(t, testing.AllocsPerRun(quick.FullOrShort(3000, 1000), func() {
			i++
			m.Raise(int(i*7%uint64(len(r.Members))), i)
		}), r.tree)
		assert.Positive(t, m.Committed())
	}
}

// moved returns how many places of the heaps are not as they were before.
func (h *heaps) moved(before [][]ahead) (places int) {
	for i, n := range h.marks {
		places += max(0, len(before[i])-len(n.ahead))
		for at, a := range n.ahead {
			if at >= len(before[i]) || before[i][at] != a {
				places++
			}
		}
	}
	return places
}

// acks is an order in which n members ack.
type acks func(n, round int) (member int, index uint64)

// workOfARaise returns how many places of the heaps a raise moves on average, once each of n members has
// acked several times.
func workOfARaise(t *testing.T, r *Rule, next acks) float64 {
	t.Helper()
	n := len(r.Members)
	m := NewMarks(r, nil)
	before := make([][]ahead, len(m.heaps.marks))
	round := 0
	for ; round < 3*n; round++ {
		m.Raise(next(n, round))
	}
	rounds := quick.FullOrShort(500, 50)
	moved := 0
	for range rounds {
		for i, n := range m.heaps.marks {
			before[i] = append(before[i][:0], n.ahead...)
		}
		m.Raise(next(n, round))
		moved += m.heaps.moved(before)
		round++
	}
	require.Positive(t, m.Committed())
	return float64(moved) / float64(rounds)
}

// An ack on a list with 10,000 members costs about what one on a list with 100 does.
func TestRaise_WorkIsLogarithmicInTheNumberOfMembers(t *testing.T) {
	t.Parallel()
	rules := map[string]func(n int) drawn{
		"counted": func(n int) drawn { return counts(n/2+1, upTo(n)...) },
		"all":     func(n int) drawn { return counts(n, upTo(n)...) },
		"weighted": func(n int) drawn {
			d := drawn{need: uint64(n), peers: upTo(n)}
			for i := range n {
				d.votes = append(d.votes, uint64(1+i%3))
			}
			return d
		},
		"nested": func(n int) drawn {
			d := joins(n/20 + 1)
			for from := 0; from < n; from += 10 {
				d.parts = append(d.parts, counts(6, upTo(n)[from:from+10]...))
			}
			return d
		},
	}
	orders := map[string]acks{
		"each its own index": func(n, round int) (int, uint64) { return round * 7919 % n, uint64(round + 1) },
		"all the same index": func(n, round int) (int, uint64) { return round * 7919 % n, uint64(round/n + 1) },
		"scattered": func(n, round int) (int, uint64) {
			return round * 7919 % n, uint64(round+1) + rand.New(rand.NewPCG(1, uint64(round))).Uint64N(uint64(n))
		},
	}
	for name, rule := range rules {
		for order, next := range orders {
			t.Run(name+"/"+order, func(t *testing.T) {
				t.Parallel()
				n := quick.FullOrShort(10_000, 300)
				few, many := workOfARaise(t, rule(100).rule(), next), workOfARaise(t, rule(n).rule(), next)
				t.Logf("%.1f of 100, %.1f of %d", few, many, n)
				limit := 4 * float64(bits.Len(uint(n)))
				assert.Less(t, few, limit)
				assert.Less(t, many, limit)
			})
		}
	}
}

// FuzzMarks builds a rule out of bytes and raises its members; the commit index must be that of a plain
// evaluation, and that of the definition.
func FuzzMarks(f *testing.F) {
	f.Add(uint64(1), uint8(2), uint8(3), []byte{1, 2, 3})
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range quick.FullOrShort(100, 10) {
		steps := make([]byte, 60)
		for i := range steps {
			steps[i] = byte(rng.Uint32())
		}
		f.Add(rng.Uint64(), uint8(i%5), uint8(rng.Uint32()), steps)
	}
	f.Fuzz(func(t *testing.T, seed uint64, levels, size uint8, steps []byte) {
		d := random(rand.New(rand.NewPCG(seed, 0)), 1+int(levels%5), 1+int(size)%100)
		r := d.rule()
		require.Nil(t, r.tree.Fault())
		held := make([]uint64, len(r.Members))
		both := []*Marks{NewMarks(r, nil), withHeaps(r, nil)}
		for ; len(steps) > 1; steps = steps[2:] {
			i, to := int(steps[0])%len(held), uint64(steps[1])
			held[i] = max(held[i], to)
			want := r.Committed(held)
			for _, m := range both {
				require.Equal(t, want, m.Raise(i, to), "%v at %v", r.tree, held)
			}
		}
		require.Equal(t, d.commit(r.Members, held), both[0].Committed(), "%v at %v", r.tree, held)
		for _, m := range both {
			m.checkHeaps(t)
			require.Equal(t, m.Committed(), NewMarks(r, held).Committed())
		}
	})
}
