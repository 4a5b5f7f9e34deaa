package debug

import (
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// maxSearched is how many requests of one list the filters search. It bounds how long a page view
// holds the locks of that list.
const maxSearched = 25_000

// searchResult is what a search has found in one list.
type searchResult struct {
	entry    func(i int) waitlist.Parked[any] // the requests, oldest first; i is below lookedAt
	lookedAt int
	matches  []int // arguments for entry
	stopped  bool  // the search ended at maxSearched, before the end of the list
}

// search looks for the oldest requests that pass the filters, until it has the wanted number, which
// is at most q.N.
//
// It reads the list only through Oldest. All would copy a whole shard under its lock, and would
// show the keys that a wrapper's Oldest hides.
func (r *reading) search(q query, wanted int) searchResult {
	found := r.searchOldest(q.N, q, wanted)
	if len(found.matches) == wanted || found.lookedAt < q.N {
		return found // most searches end here, and hold the list's locks only briefly
	}
	// The list may have changed, so start again. One more request tells whether the list is longer.
	return r.searchOldest(maxSearched+1, q, wanted)
}

// searchOldest searches the n oldest requests.
func (r *reading) searchOldest(n int, q query, wanted int) searchResult {
	count, entry := r.oldest(n)
	found := searchResult{entry: entry}
	for ; found.lookedAt < count && len(found.matches) < wanted; found.lookedAt++ {
		if found.lookedAt == maxSearched {
			found.stopped = true
			break
		}
		if !q.filtered() || r.entryMatches(entry(found.lookedAt), q) {
			found.matches = append(found.matches, found.lookedAt)
		}
	}
	return found
}

// entryMatches reports whether a request passes the filters.
func (r *reading) entryMatches(e waitlist.Parked[any], q query) bool {
	return (q.Peer == "" || r.awaits(e.Tally, q.Peer)) && (q.Text == "" || mentions(e, q.Text))
}

// awaits reports whether a member, given by name or id, has not acked.
func (r *reading) awaits(t waitlist.Tally, wanted string) bool {
	for id := range t.Missing() {
		if r.peer(id).is(wanted) {
			return true
		}
	}
	for id := range t.Refused() {
		if r.peer(id).is(wanted) {
			return true
		}
	}
	return false
}

func mentions(e waitlist.Parked[any], text string) bool {
	for _, reason := range e.Tally.Refused() {
		if contains(safetext.Of(reason), text) {
			return true
		}
	}
	return contains(safetext.Of(e.Key), text) || e.Note != nil && contains(safetext.Of(e.Note), text)
}

// contains searches s, both as it is and as the page shows it, ignoring case.
func contains(s, text string) bool {
	text = strings.ToLower(text)
	shown := visible(s)
	return strings.Contains(strings.ToLower(s), text) || shown != s && strings.Contains(strings.ToLower(shown), text)
}
