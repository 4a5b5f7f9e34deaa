package oracle

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// marksOracle is what a WatermarkList knows besides its entries: the mark, and what each peer holds.
type marksOracle[I waitlist.Integer] struct {
	mark  I
	first *I                    // of the term
	last  *I                    // where the log ends, if that is known; the mark if that is higher
	rule  *ruling               // nil: none yet
	match map[waitlist.PeerID]I // of the members that have acked in this term
}

// reachedOf returns the entries at or below the mark, in order of index and registration.
func (o *marksOracle[I]) reachedOf(parked []*entry[I]) (reached []*entry[I]) {
	for _, e := range parked {
		if e.key <= o.mark {
			reached = append(reached, e)
		}
	}
	slices.SortStableFunc(reached, func(a, b *entry[I]) int { return cmp.Compare(a.key, b.key) })
	return reached
}

// committed is the highest index that enough members hold, if that is of this term and not below the mark.
func (o *marksOracle[I]) committed() I {
	best := o.mark
	if o.rule == nil || o.rule.external {
		return best
	}
	for _, v := range o.match {
		holds := func(p waitlist.PeerID) bool {
			match, ok := o.match[p]
			return ok && match >= v
		}
		if v > best && (o.first == nil || v >= *o.first) && o.rule.tree.met(holds) {
			best = v
		}
	}
	return best
}

// beyond tells whether an index lies beyond the end of the log.
func (o *marksOracle[I]) beyond(at I) bool { return o.last != nil && at > max(*o.last, o.mark) }

// acked enters that a peer holds an index. The mark has not moved yet.
func (o *marksOracle[I]) acked(at I, peer waitlist.PeerID) waitlist.AckResult {
	match, known := o.match[peer]
	switch {
	case o.rule == nil || !o.rule.has(peer):
		return waitlist.AckNotMember
	case o.beyond(at):
		return waitlist.AckBeyond
	case known && match >= at:
		return waitlist.AckDuplicate
	}
	o.match[peer] = at
	return waitlist.AckCounted
}

// refusesQuorum tells why a SetQuorum changes nothing, and for which of the peers that join.
func (o *marksOracle[I]) refusesQuorum(rule *ruling, held map[waitlist.PeerID]I) (behind []waitlist.PeerID, reason error) {
	if rule.invalid {
		return nil, waitlist.ErrInvalidQuorum
	}
	for _, p := range rule.peers {
		if at, named := held[p]; named && !o.isMember(p) && (at < o.mark || o.beyond(at)) {
			behind, reason = append(behind, p), waitlist.ErrBehind
		}
	}
	return behind, reason
}

func (o *marksOracle[I]) isMember(p waitlist.PeerID) bool { return o.rule != nil && o.rule.has(p) }

// setQuorum forgets who has left and enters what those hold who join. The mark has not moved yet.
func (o *marksOracle[I]) setQuorum(rule *ruling, held map[waitlist.PeerID]I) {
	match := map[waitlist.PeerID]I{}
	for _, p := range rule.peers {
		from := held
		if o.isMember(p) {
			from = o.match
		}
		if at, known := from[p]; known {
			match[p] = at
		}
	}
	o.rule, o.match = rule, match
}

// appended enters where the log ends.
func (o *marksOracle[I]) appended(last I) {
	last = max(last, o.mark)
	o.last = &last
	o.forgetAbove(last)
}

func (o *marksOracle[I]) forgetAbove(last I) {
	for p, at := range o.match {
		o.match[p] = min(at, last)
	}
}

func (o *marksOracle[I]) beginTerm(first I) {
	o.first, o.last = &first, nil
	clear(o.match)
}

// truncated enters that the log ends below an index, which is above the mark.
func (o *marksOracle[I]) truncated(from I) {
	last := from - 1
	o.forgetAbove(last)
	if o.last != nil {
		last = min(last, *o.last)
		o.last = &last
	}
}
