package threshold

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// chains are rules nested to any depth, and what a plain rule of the same meaning needs.
var chains = map[string]struct {
	start  *Tree
	deeper func(inner *Tree, level int) *Tree
}{
	"all of, same peers": {Count(2, upTo(3)), func(inner *Tree, _ int) *Tree {
		return Join(2, []*Tree{inner, Count(2, upTo(3))})
	}},
	"all of, new peers": {Count(2, upTo(3)), func(inner *Tree, level int) *Tree {
		from := uint64(3 * level)
		return Join(2, []*Tree{inner, Count(2, []uint64{from, from + 1, from + 2})})
	}},
	"any of, new peers": {Count(2, upTo(3)), func(inner *Tree, level int) *Tree {
		from := uint64(3 * level)
		return Join(1, []*Tree{Count(3, []uint64{from, from + 1, from + 2}), inner})
	}},
	"two of three": {Count(1, upTo(1)), func(inner *Tree, level int) *Tree {
		return Join(2, []*Tree{Count(1, []uint64{0}), inner, Weigh(3, []uint64{1, uint64(level)}, []uint64{1, 2})})
	}},
	"itself twice": {Count(2, upTo(3)), func(inner *Tree, _ int) *Tree {
		return Join(2, []*Tree{inner, inner})
	}},
}

func chain(name string, levels int) *Tree {
	c := chains[name]
	t := c.start
	for level := 1; level < levels; level++ {
		t = c.deeper(t, level+1)
	}
	return t
}

// allocated returns how many bytes f allocates. Nothing else may run meanwhile.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Four times the levels may cost about four times as much, not
// sixteen times.
func TestBuild_MemoryIsLinearInTheDepthOfTheRule(t *testing.T) {
	deep := quick.FullOrShort(4000, 400)
	for name := range chains {
		t.Run(name, func(t *testing.T) {
			var nodes [2]int
			var bytes [2]uint64
			for i, levels := range []int{deep / 4, deep} {
				bytes[i] = allocated(func() {
					r := Build(chain(name, levels))
					NewMarks(r, nil)
					nodes[i] = len(r.nodes) + len(r.counts) + len(r.weighs)
				})
			}
			t.Logf("%d and %d bytes, %d and %d nodes", bytes[0], bytes[1], nodes[0], nodes[1])
			assert.Less(t, bytes[1], 7*bytes[0])
			assert.LessOrEqual(t, nodes[1], 5*nodes[0])
			assert.LessOrEqual(t, nodes[1], 8*deep, "at most three children and two nodes a level")
		})
	}
}

// A recursion that takes a frame for each level does not fit this stack.
func TestDeepRule_IsEvaluatedOnASmallStack(t *testing.T) {
	levels, stack := quick.FullOrShort(5_000, 200), 256<<10
	for name := range chains {
		t.Run(name, func(t *testing.T) {
			defer debug.SetMaxStack(debug.SetMaxStack(stack))
			r := Build(chain(name, levels))
			a := Build(Answered(chain(name, levels)))
			all, nobody := make([]uint64, r.Words()), make([]uint64, r.Words())
			held := make([]uint64, len(r.Members))
			for i := range r.Members {
				Put(all, i)
				held[i] = uint64(i + 1)
			}
			require.True(t, r.Met(all, nil))
			require.False(t, r.Met(nobody, nil))
			require.True(t, r.Lost(all))
			require.False(t, r.Lost(nobody))
			require.True(t, a.Met(nobody, all))
			require.False(t, a.Met(nobody, nil))
			require.Positive(t, r.Committed(held))
			m := NewMarks(r, nil)
			for i, h := range held[:min(len(held), levels/10)] {
				m.Raise(i, h)
			}
			require.Equal(t, r.Committed(held), NewMarks(r, held).Committed())
			require.NotEmpty(t, r.Tree().String())
		})
	}
}

func TestDeepRule_GivesCorrectVerdictsAndCommitIndexes(t *testing.T) {
	t.Parallel()
	levels := quick.FullOrShort(4000, 200)
	same := Build(chain("all of, same peers", levels))
	for set, want := range []bool{false, false, false, true, false, true, true, true} {
		acked := []uint64{uint64(set)}
		assert.Equal(t, want, same.Met(acked, nil), set)
		assert.Equal(t, !want, same.Lost([]uint64{uint64(7 &^ set)}), set)
	}
	m := NewMarks(same, nil)
	assert.Zero(t, m.Raise(2, 9))
	assert.Equal(t, uint64(5), m.Raise(0, 5))
	assert.Equal(t, uint64(9), m.Raise(0, 12))

	for _, c := range []struct {
		name    string
		lacking bool // whether it is still met without two peers of one level
	}{{"all of, new peers", false}, {"any of, new peers", true}} {
		r := Build(chain(c.name, levels))
		set := make([]uint64, r.Words())
		for i := range r.Members {
			Put(set, i)
		}
		Drop(set, len(r.Members)/2)
		assert.True(t, r.Met(set, nil), c.name)
		Drop(set, len(r.Members)/2+1)
		Drop(set, len(r.Members)/2-1)
		assert.Equal(t, c.lacking, r.Met(set, nil), c.name)
	}
	any := Build(chain("any of, new peers", levels))
	set := make([]uint64, any.Words())
	Put(set, 0)
	Put(set, 2)
	assert.True(t, any.Met(set, nil), "the innermost is enough")
}

func TestFault_OfADeepPartGivesItsPathInLinearMemory(t *testing.T) {
	deep := quick.FullOrShort(4000, 400)
	bytes := [2]uint64{}
	for i, levels := range []int{deep / 4, deep} {
		bytes[i] = allocated(func() {
			bad := Count(0, upTo(1))
			for range levels {
				bad = Join(2, []*Tree{bad, Count(1, upTo(1))})
			}
			text := bad.Fault().String()
			assert.Len(t, text, levels*len("part 1 of 2: ")+len("needs 0 of 1 peers, but a rule needs at least 1"))
		})
	}
	assert.Less(t, bytes[1], 7*bytes[0])
}
