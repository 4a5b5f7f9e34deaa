package debug

import (
	"context"
	"strings"

	"github.com/waitlist-go/waitlist"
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

// searcher searches the lists for one page view.
type searcher struct {
	ctx  context.Context // of the HTTP request
	peer peerMatcher
	text textMatcher
}

// newSearcher prepares the filters of q.
func newSearcher(ctx context.Context, q query) *searcher {
	s := &searcher{ctx: ctx}
	if !q.filtered() {
		s.ctx = context.Background() // a view that searches nothing is always served
	}
	s.peer = peerMatcher{filter: q.Peer, peers: map[waitlist.PeerID]matchedPeer{}}
	s.text = textMatcher{filter: strings.ToLower(q.Text), reasons: map[waitlist.PeerID]matchedReason{}}
	return s
}

// search looks for the oldest requests of r that pass the filters, until it has the wanted number,
// which is at most q.N. If the context ends first, search returns the context's error.
//
// q must have the filters that newSearcher was given, except that it may omit either of them.
//
// It reads the list only through Oldest. All would copy a whole shard under its lock, and would
// show the keys that a wrapper's Oldest hides.
func (s *searcher) search(r *reading, q query, wanted int) (searchResult, error) {
	found, err := s.searchOldest(r, q.N, q, wanted)
	if err != nil || len(found.matches) == wanted || found.lookedAt < q.N {
		return found, err // most searches end here, and hold the list's locks only briefly
	}
	// The list may have changed, so start again. One more request tells whether the list is longer.
	return s.searchOldest(r, maxSearched+1, q, wanted)
}

// searchOldest searches the n oldest requests.
func (s *searcher) searchOldest(r *reading, n int, q query, wanted int) (searchResult, error) {
	if err := s.ctx.Err(); err != nil {
		return searchResult{}, err // do not take the list's locks for a client that has left
	}
	count, entry := r.oldest(n)
	found := searchResult{entry: entry}
	for ; found.lookedAt < count && len(found.matches) < wanted; found.lookedAt++ {
		if err := s.ctx.Err(); err != nil {
			return searchResult{}, err
		}
		if found.lookedAt == maxSearched {
			found.stopped = true
			break
		}
		if !q.filtered() || s.entryMatches(r, entry(found.lookedAt), q) {
			found.matches = append(found.matches, found.lookedAt)
		}
	}
	return found, nil
}

// entryMatches reports whether a request of r passes the filters.
func (s *searcher) entryMatches(r *reading, e waitlist.Parked[any], q query) bool {
	return (q.Peer == "" || s.peer.awaits(r, e.Tally)) && (q.Text == "" || s.text.mentions(e))
}
