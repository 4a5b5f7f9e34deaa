package threshold

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Members fail in a random order, for as long as the rule stays met.
func TestFragile_AgreesWithLeavingOutEachMember(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 5))
	rules := wideRules()
	for range 40 {
		// The second part makes the rule wide, and shares members with the first.
		small := random(rng, 4, 20)
		rules = append(rules, small, joins(2, small, counts(1, upTo(70)...)))
	}
	results := map[bool]int{}
	for _, d := range rules {
		r := d.rule()
		set := make([]uint64, r.Words())
		for i := range r.Members {
			Put(set, i)
		}
		toggle := func(member int) { set[member/wordBits] ^= 1 << (member % wordBits) }
		for _, failing := range rng.Perm(len(r.Members)) {
			want := false
			for i := range r.Members {
				if Has(set, i) {
					toggle(i)
					want = want || !r.Met(set, nil)
					toggle(i)
				}
			}
			if got := r.Fragile(set); got != want {
				require.Equal(t, want, got, "%v with the members %x", r.tree, set)
			}
			results[want]++
			if toggle(failing); !r.Met(set, nil) {
				toggle(failing)
			}
		}
	}
	assert.Greater(t, min(results[false], results[true]), 1000)
}

func TestFragile_AllocatesNothingUpTo64Members(t *testing.T) {
	r, all := counts(33, upTo(64)...).rule(), []uint64{^uint64(0)}
	assert.Zero(t, testing.AllocsPerRun(10, func() { r.Fragile(all) }))
}
