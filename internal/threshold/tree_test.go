package threshold

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestFault_SaysWhatIsWrongAndWhere(t *testing.T) {
	t.Parallel()
	sound := Count(2, upTo(3))
	for reason, bad := range map[string]*Tree{
		"no peers": Count(1, nil),
		"needs 0 of 3 peers, but a rule needs at least 1":         Count(0, upTo(3)),
		"needs 4 of only 3 peers":                                 Count(4, upTo(3)),
		"peer 7 is repeated":                                      Count(1, []uint64{7, 3, 7}),
		"needs 0 votes, but a rule needs at least 1":              Weigh(0, upTo(1), []uint64{1}),
		"needs 3 votes, but all peers together have 2":            Weigh(3, upTo(2), []uint64{2, 0}),
		"the votes together overflow 64 bits":                     Weigh(3, upTo(2), []uint64{math.MaxUint64, 1}),
		"no parts":                                                Join(1, nil),
		"needs 0 of 1 parts, but a rule needs at least 1":         Join(0, []*Tree{sound}),
		"needs 2 of only 1 parts":                                 Join(2, []*Tree{sound}),
		"part 1 of 1: the zero value is not a rule":               Join(1, []*Tree{nil}),
		"part 2 of 2: part 1 of 1: no peers":                      Join(1, []*Tree{sound, Join(1, []*Tree{Count(1, nil)})}),
		"part 1 of 2 is external, which only a whole rule can be": Join(1, []*Tree{External(), sound}),
		"part 2 of 2 is answered, which only a whole rule can be": Join(1, []*Tree{sound, Answered(sound)}),
		"answered: part 1 of 1: no peers":                         Answered(Join(1, []*Tree{Count(1, nil)})),
		"answered: the zero value is not a rule":                  Answered(nil),
		"answered: an external rule has no peers that answer":     Answered(External()),
		"answered: the rule is answered already":                  Answered(Answered(sound)),
		"part 1 of 1: answered: the rule is answered already":     Join(1, []*Tree{Answered(Answered(sound))}),
	} {
		if assert.NotNil(t, bad.Fault(), reason) {
			assert.Equal(t, reason, bad.Fault().String())
			assert.Equal(t, "invalid: "+reason, bad.String())
		}
	}
	assert.Equal(t, "invalid: the zero value is not a rule", (*Tree)(nil).String())
	for text, good := range map[string]*Tree{
		"external":                External(),
		"2 of {0 1 2}":            sound,
		"1 of {7}":                Join(1, []*Tree{Count(1, []uint64{7})}),
		"answered (2 of {0 1 2})": Answered(sound),
		"5 of {0:3 1:2 2:0}":      Weigh(5, upTo(3), []uint64{3, 2, 0}),
		"15 of {0:10 1:11}":       Weigh(15, upTo(2), []uint64{10, 11}),
		"10 of (1 of {7}" + strings.Repeat(", 1 of {7}", 10) + ")": Join(10, slices.Repeat([]*Tree{Count(1, []uint64{7})}, 11)),
		"all of (2 of {0 1 2}, 1 of (2 of {0 1 2}, 1 of {18446744073709551615}))": Join(2, []*Tree{
			sound, Join(1, []*Tree{sound, Count(1, []uint64{math.MaxUint64})}),
		}),
	} {
		assert.Nil(t, good.Fault(), text)
		assert.Equal(t, text, good.String())
	}
}

func TestString_OfManyMembersOrDeepFaultsIsCutShort(t *testing.T) {
	t.Parallel()
	deep := Count(1, nil)
	for range quick.FullOrShort(200_000, 5_000) {
		deep = Join(1, []*Tree{deep})
	}
	for _, tree := range []*Tree{Count(1, upTo(quick.FullOrShort(300_000, 10_000))), deep} {
		assert.Less(t, len(tree.String()), maxText+100)
	}
}

func TestString_OfATreeWithTheSamePartsOverAndOverEnds(t *testing.T) {
	t.Parallel()
	twice := Count(2, upTo(3))
	for range 200 {
		twice = Join(2, []*Tree{twice, twice})
	}
	text := twice.String()
	assert.Less(t, len(text), maxText+100)
	assert.True(t, strings.HasPrefix(text, "all of (all of ("))
	assert.True(t, strings.HasSuffix(text, " ..."))
	r := Build(twice)
	assert.Len(t, r.nodes, 201, "each distinct part is one node")
	assert.True(t, r.Met([]uint64{5}, nil))
	assert.False(t, r.Met([]uint64{4}, nil))
	assert.Equal(t, uint64(4), NewMarks(r, []uint64{4, 9, 3}).Committed())
}

func TestBuild_LeavesItsPartsAsTheyWere(t *testing.T) {
	t.Parallel()
	a, b := Count(2, []uint64{5, 1, 9}), Weigh(2, []uint64{1, 4}, []uint64{2, 1})
	before := []string{a.String(), b.String()}
	both := Join(2, []*Tree{a, b})
	r := Build(both)
	assert.Equal(t, []uint64{1, 4, 5, 9}, r.Members)
	assert.Same(t, both, r.Tree())
	again := Build(Join(1, []*Tree{both, a, Count(1, []uint64{2})}))
	assert.Equal(t, []uint64{1, 2, 4, 5, 9}, again.Members)
	assert.Equal(t, []uint64{1, 4, 5, 9}, r.Members)
	assert.Equal(t, before, []string{a.String(), b.String()})
	assert.True(t, slices.IsSorted(Build(a).Members))
}

func TestBuild_CountsAPartAsOftenAsItIsThere(t *testing.T) {
	t.Parallel()
	a, b, c := Count(1, []uint64{1}), Count(1, []uint64{2}), Count(1, []uint64{3})
	r := Build(Join(3, []*Tree{a, b, a, c}))
	for set, want := range []bool{false, false, false, true, false, true, false, true} { // bits: 1, 2, 3
		assert.Equal(t, want, r.Met([]uint64{uint64(set)}, nil), "%b", set)
	}
	assert.Equal(t, uint64(4), NewMarks(r, []uint64{9, 4, 2}).Committed())

	all := Count(65, upTo(65)) // beyond one word
	r = Build(Join(2, []*Tree{all, all}))
	assert.True(t, r.Met([]uint64{math.MaxUint64, 1}, nil))
	assert.False(t, r.Met([]uint64{math.MaxUint64, 0}, nil))
	assert.True(t, r.Lost([]uint64{1, 0}))
	assert.False(t, r.Lost([]uint64{0, 0}))
}

// Beyond 65,536 members and nodes a set is no longer on the stack. There are two more.
func TestBuild_OfMorePartsThanAStackHolds(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("needs its size, and has nothing that could race")
	}
	t.Parallel()
	parts := make([]*Tree, 65_530)
	for i := range parts {
		parts[i] = Count(1, []uint64{uint64(i % 7)})
	}
	r := Build(Join(28_000, parts)) // three of seven peers
	assert.True(t, r.Met([]uint64{0b1010100}, nil))
	assert.False(t, r.Met([]uint64{0b1010000}, nil))
	assert.True(t, r.Lost([]uint64{0b0111110}))
	assert.False(t, r.Lost([]uint64{0b0111100}))
	assert.Equal(t, uint64(5), NewMarks(r, []uint64{1, 2, 3, 4, 5, 6, 7}).Committed())
}
