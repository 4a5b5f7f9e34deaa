package threshold

import "slices"

// Backups sets wanted to the members that a hedge may add. The aim is to give one more way to be
// met to each part of the quorum that waits for a late member. The other arguments are sets of
// members:
//
//   - acked has the members that have responded.
//   - late has the members that the hedge is meant to make up for.
//   - called has acked, and the members with an RPC in flight.
//   - hedged has called, and the members that the hedge has added so far.
//
// A part is waiting if all of these hold:
//
//   - called meets the part, but acked does not.
//   - A child of the part is late or waiting.
//   - The hedge has not yet given the part another child.
//
// A member is wanted if there is a path from the root to the member on which every part is either
// waiting, or not met by hedged.
func (r *Rule) Backups(wanted, acked, late, called, hedged []uint64) {
	if len(r.nodes) == 0 {
		wanted[0] = 0
		if hedged[0] == called[0] || !r.Met(hedged, nil) {
			wanted[0] = ^hedged[0]
		}
		return
	}
	n := words(len(r.Members) + len(r.nodes))
	sets := make([]uint64, 5*n)
	met, before, after, waiting, reached := sets[:n], sets[n:2*n], sets[2*n:3*n], sets[3*n:4*n], sets[4*n:]
	r.walk(met, acked, nil, 0)
	r.walk(before, called, nil, 0)
	r.walk(after, hedged, nil, 0)

	copy(waiting, late)
	for i := range r.nodes {
		var slow, added uint64
		r.eachChildWord(i, func(word int, bits uint64) {
			slow |= bits & waiting[word]
			added |= bits & after[word] &^ before[word]
		})
		if at := len(r.Members) + i; Has(before, at) && !Has(met, at) && slow != 0 && added == 0 {
			Put(waiting, at)
		}
	}

	Put(reached, len(r.Members)+len(r.nodes)-1)
	for i := range slices.Backward(r.nodes) { // parents before their parts
		if at := len(r.Members) + i; Has(reached, at) && (Has(waiting, at) || !Has(after, at)) {
			r.eachChildWord(i, func(word int, bits uint64) { reached[word] |= bits })
		}
	}
	for i := range wanted {
		wanted[i] = reached[i] &^ hedged[i]
	}
}

// eachChildWord calls visit with the children of a node that have a vote, as bits in words of a
// set.
func (r *Rule) eachChildWord(i int, visit func(word int, bits uint64)) {
	var previous node
	if i > 0 {
		previous = r.nodes[i-1]
	}
	for _, of := range r.counts[previous.counts:r.nodes[i].counts] {
		visit(of.word, of.bits)
	}
	for _, of := range r.weighs[previous.weighs:r.nodes[i].weighs] {
		visit(of.at/wordBits, 1<<(of.at%wordBits))
	}
}
