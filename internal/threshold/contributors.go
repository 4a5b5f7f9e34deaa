package threshold

import "slices"

// KeepContributors removes from set the members whose votes do not reach the root of the rule. It
// removes a member that has no vote. It also removes a member that belongs only to parts that set
// does not meet, such as an incomplete zone. The root itself need not be met.
func (r *Rule) KeepContributors(set []uint64) {
	if len(r.nodes) > 0 {
		r.keepContributors(set)
	}
}

func (r *Rule) keepContributors(set []uint64) {
	var space [2 * fewWords]uint64
	n := words(len(r.Members) + len(r.nodes))
	both := slices.Grow(space[:0], 2*n)[:2*n]
	met, reached := both[:n], both[n:]
	r.walk(met, set, nil, 0)
	Put(reached, len(r.Members)+len(r.nodes)-1)
	for i := range slices.Backward(r.nodes) { // parents before their parts
		if Has(reached, len(r.Members)+i) {
			r.eachChildWord(i, func(word int, bits uint64) { reached[word] |= met[word] & bits })
		}
	}
	for i := range set {
		set[i] &= reached[i]
	}
}
