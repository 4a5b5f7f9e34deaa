package oracle

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// watermarkOracle is the state of a WatermarkList besides its entries.
type watermarkOracle[I waitlist.Integer] struct {
	watermark I
	first     *I                    // of the term
	last      *I                    // where the log ends, if that is known; the watermark if that is higher
	given     I                     // the same as the caller gave it, which is how far a feed may send
	quorum    *quorumCase           // nil: none yet
	match     map[waitlist.PeerID]I // of the members that have acked in this term
	feeds     map[waitlist.PeerID]*feedOracle[I]
}

// reachedOf returns the entries at or below the watermark, in order of index and registration.
func (o *watermarkOracle[I]) reachedOf(parked []*entry[I]) (reached []*entry[I]) {
	for _, e := range parked {
		if e.key <= o.watermark {
			reached = append(reached, e)
		}
	}
	slices.SortStableFunc(reached, func(a, b *entry[I]) int { return cmp.Compare(a.key, b.key) })
	return reached
}

// committed is the highest index that enough members hold, if that is of this term and not below the watermark.
func (o *watermarkOracle[I]) committed() I {
	best := o.watermark
	if o.quorum == nil || o.quorum.external {
		return best
	}
	for _, v := range o.match {
		holds := func(p waitlist.PeerID) bool {
			match, ok := o.match[p]
			return ok && match >= v
		}
		if v > best && (o.first == nil || v >= *o.first) && o.quorum.tree.met(holds) {
			best = v
		}
	}
	return best
}

// beyond reports whether an index lies beyond the end of the log.
func (o *watermarkOracle[I]) beyond(at I) bool {
	return o.last != nil && at > max(*o.last, o.watermark)
}

// acked records that a peer holds an index. The watermark has not moved yet.
func (o *watermarkOracle[I]) acked(at I, peer waitlist.PeerID) waitlist.AckResult {
	match, known := o.match[peer]
	switch {
	case o.quorum == nil || !o.quorum.has(peer):
		return waitlist.AckNotMember
	case o.beyond(at):
		return waitlist.AckBeyond
	case known && match >= at:
		return waitlist.AckDuplicate
	}
	o.match[peer] = at
	return waitlist.AckCounted
}

// quorumRejection returns why SetQuorum must fail, if it must, and the new members that are behind.
func (o *watermarkOracle[I]) quorumRejection(quorum *quorumCase, held map[waitlist.PeerID]I) (behind []waitlist.PeerID, reason error) {
	if quorum.invalid {
		return nil, waitlist.ErrInvalidQuorum
	}
	for _, p := range quorum.peers {
		if at, named := held[p]; named && !o.isMember(p) && (at < o.watermark || o.beyond(at)) {
			behind, reason = append(behind, p), waitlist.ErrBehind
		}
	}
	return behind, reason
}

func (o *watermarkOracle[I]) isMember(p waitlist.PeerID) bool {
	return o.quorum != nil && o.quorum.has(p)
}

// setQuorum drops the matches of peers that leave, and records those of new members, which
// come from held or from their feeds. It returns whether a feed gave one above the watermark, which
// it does not move.
func (o *watermarkOracle[I]) setQuorum(quorum *quorumCase, held map[waitlist.PeerID]I) (reported bool) {
	match := map[waitlist.PeerID]I{}
	for _, p := range quorum.peers {
		from := held
		if o.isMember(p) {
			from = o.match
		}
		if at, known := from[p]; known {
			match[p] = at
		}
		if o.isMember(p) {
			continue
		}
		named, isNamed := match[p]
		if report, known := o.stored(p); known && (!isNamed || report > named) {
			match[p] = report
			reported = reported || report > o.watermark
		}
	}
	o.quorum, o.match = quorum, match
	return reported
}

// appended records where the log ends.
func (o *watermarkOracle[I]) appended(last I) {
	o.cutFeedsBelow(last)
	o.given = last
	last = max(last, o.watermark)
	o.last = &last
	o.forgetAbove(last)
}

func (o *watermarkOracle[I]) forgetAbove(last I) {
	for p, at := range o.match {
		o.match[p] = min(at, last)
	}
}

func (o *watermarkOracle[I]) beginTerm(first I) {
	if o.last != nil {
		o.cutFeeds()
	}
	o.first, o.last = &first, nil
	clear(o.match)
}

// truncated records that the log ends below an index, which is above the watermark.
func (o *watermarkOracle[I]) truncated(from I) {
	last := from - 1
	o.cutFeedsBelow(last)
	o.forgetAbove(last)
	if o.last != nil {
		last = min(last, *o.last)
		o.last, o.given = &last, min(o.given, last)
	}
}
