package oracle

import "github.com/waitlist-go/waitlist"

// feedOracle is the state of the feed through which a RunLog reports for one peer.
type feedOracle[I waitlist.Integer] struct {
	report *I   // the latest, unless it has been withdrawn
	cut    bool // the end of the log has fallen or been forgotten since the feed was opened
}

// feedOf returns the feed of a peer, and opens one if there is none.
func (o *watermarkOracle[I]) feedOf(peer waitlist.PeerID) *feedOracle[I] {
	if o.feeds[peer] == nil {
		o.feeds[peer] = &feedOracle[I]{}
	}
	return o.feeds[peer]
}

// replaceFeed gives a peer a new feed. It reports whether that forgets a learner's report.
func (o *watermarkOracle[I]) replaceFeed(peer waitlist.PeerID) (forgot bool) {
	_, known := o.stored(peer)
	o.feeds[peer] = &feedOracle[I]{}
	return known && !o.isMember(peer)
}

// cutFeedsBelow cuts every feed if the end that the caller gave is known, and is above the new end.
func (o *watermarkOracle[I]) cutFeedsBelow(newEnd I) {
	if o.last != nil && newEnd < o.given {
		o.cutFeeds()
	}
}

func (o *watermarkOracle[I]) cutFeeds() {
	for _, f := range o.feeds {
		f.cut = true
	}
}

// stored returns the most that a peer is known to hold, by its match or by the report of its feed.
func (o *watermarkOracle[I]) stored(peer waitlist.PeerID) (most I, known bool) {
	most, known = o.match[peer]
	if f := o.feeds[peer]; f != nil && !f.cut && f.report != nil && (!known || *f.report > most) {
		return *f.report, true
	}
	return most, known
}

// withdraw forgets a peer's report, and its acks above an index. It reports whether one of those
// acks was of an entry that has not committed. The watermark stays.
func (o *watermarkOracle[I]) withdraw(peer waitlist.PeerID, stored I) (uncommitted bool) {
	f := o.feedOf(peer)
	f.report = nil
	match, known := o.match[peer]
	if f.cut || !known || match <= stored {
		return false
	}
	o.match[peer] = stored
	return match > o.watermark
}
