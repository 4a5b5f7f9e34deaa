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
//
// For example, a quorum needs one of a and b, and also one of c and d. If a has acked and c is
// late, only the second part and the root are waiting, so d is wanted and b is not. Once the caller
// has added d to hedged, no member is wanted.
func (r *Rule) Backups(wanted, acked, late, called, hedged []uint64) {
	if len(r.nodes) == 0 { // a plain count has one part, which any further member helps
		wanted[0] = 0
		addedNone := hedged[0] == called[0]
		if addedNone || !r.Met(hedged, nil) {
			wanted[0] = ^hedged[0]
		}
		return
	}
	// These sets have a bit for each member, followed by a bit for each part.
	n := words(len(r.Members) + len(r.nodes))
	sets := make([]uint64, 5*n)
	metByAcked, metByCalled, metByHedged := sets[:n], sets[n:2*n], sets[2*n:3*n]
	waiting, onPath := sets[3*n:4*n], sets[4*n:]
	r.walk(metByAcked, acked, nil, 0)
	r.walk(metByCalled, called, nil, 0)
	r.walk(metByHedged, hedged, nil, 0)

	// Find the waiting parts, from the late members up to the root.
	copy(waiting, late)
	for i := range r.nodes {
		var waitingChildren, addedChildren uint64
		r.eachChildWord(i, func(word int, bits uint64) {
			waitingChildren |= bits & waiting[word]
			addedChildren |= bits & metByHedged[word] &^ metByCalled[word]
		})
		part := len(r.Members) + i
		awaitsAcks := Has(metByCalled, part) && !Has(metByAcked, part)
		if awaitsAcks && waitingChildren != 0 && addedChildren == 0 {
			Put(waiting, part)
		}
	}

	// Follow the paths from the root down to the members.
	root := len(r.Members) + len(r.nodes) - 1
	Put(onPath, root)
	for i := range slices.Backward(r.nodes) {
		part := len(r.Members) + i
		if Has(onPath, part) && (Has(waiting, part) || !Has(metByHedged, part)) {
			r.eachChildWord(i, func(word int, bits uint64) { onPath[word] |= bits })
		}
	}
	for i := range wanted {
		wanted[i] = onPath[i] &^ hedged[i]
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
