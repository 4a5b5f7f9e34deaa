package debug

import (
	"reflect"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// peerMatcher applies the peer filter during one page view. Thousands of requests can have the same
// members, and naming a member runs user code, so the matcher remembers its results.
type peerMatcher struct {
	filter string // a name or an id
	peers  map[waitlist.PeerID]matchedPeer

	// The list and the quorum of the previous request, and the members that the filter names.
	list    *reading
	rule    *threshold.Rule
	members []waitlist.PeerID // sorted

	quorum waitlist.Quorum // the argument of seam.Rule; a local variable would be allocated each time
}

// matchedPeer says whether the filter names a peer. The result holds for one list only, since
// another list can give the same id another name.
type matchedPeer struct {
	list    *reading
	matches bool
}

// awaits reports whether a request of list lacks the ack of a member that the filter names.
func (m *peerMatcher) awaits(list *reading, t waitlist.Tally) bool {
	members := m.namedMembers(list, t.Quorum())
	if len(members) == 0 {
		return false // as after a typo; this saves reading the tally of a wide quorum
	}
	for id := range t.Missing() {
		if _, named := slices.BinarySearch(members, id); named {
			return true
		}
	}
	for id := range t.Refused() {
		if _, named := slices.BinarySearch(members, id); named {
			return true
		}
	}
	return false
}

// namedMembers returns the members of quorum that the filter names, in ascending order. There can
// be several, since names need not be unique. The result is valid until the next call.
func (m *peerMatcher) namedMembers(list *reading, quorum waitlist.Quorum) []waitlist.PeerID {
	m.quorum = quorum
	rule, _ := seam.Rule(&m.quorum) // the quorum of a tally is valid or zero
	if rule == nil {
		return nil
	}
	if list != m.list || rule != m.rule {
		m.list, m.rule, m.members = list, rule, m.members[:0]
		for _, member := range rule.Members {
			if id := waitlist.PeerID(member); m.names(list, id) {
				m.members = append(m.members, id)
			}
		}
	}
	return m.members
}

// names reports whether the filter names a peer of list.
func (m *peerMatcher) names(list *reading, id waitlist.PeerID) bool {
	p := m.peers[id]
	if p.list != list {
		p = matchedPeer{list, list.peer(id).is(m.filter)}
		m.peers[id] = p
	}
	return p.matches
}

// textMatcher applies the text filter during one page view. A peer that is down has the same reason
// in thousands of requests, so the matcher remembers its result for each peer's latest reason.
type textMatcher struct {
	filter  string // in lower case
	reasons map[waitlist.PeerID]matchedReason
}

// matchedReason says whether a peer's error contains the filter.
type matchedReason struct {
	reason  error
	matches bool
}

// mentions reports whether a request's key, its note or a peer's reason contains the filter.
func (m *textMatcher) mentions(e waitlist.Parked[any]) bool {
	for id, reason := range e.Tally.Refused() {
		if m.inReason(id, reason) {
			return true
		}
	}
	return m.in(safetext.Of(e.Key)) || e.Note != nil && m.in(safetext.Of(e.Note))
}

// inReason reports whether a peer's error contains the filter.
func (m *textMatcher) inReason(id waitlist.PeerID, reason error) bool {
	if reason == nil || !reflect.ValueOf(reason).Comparable() {
		// A nil reason would equal that of a missing result, and comparing the others would panic.
		return m.in(safetext.Of(reason))
	}
	r := m.reasons[id]
	if r.reason != reason {
		r = matchedReason{reason, m.in(safetext.Of(reason))}
		m.reasons[id] = r
	}
	return r.matches
}

// in reports whether s contains the filter, ignoring case. It searches s both as it is and as the
// page shows it.
func (m *textMatcher) in(s string) bool {
	if strings.Contains(strings.ToLower(s), m.filter) {
		return true
	}
	shown := visible(s)
	return shown != s && strings.Contains(strings.ToLower(shown), m.filter)
}
