package watch

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// watched is one list, with the type of its keys erased. A list goes through these states:
//
//	state    it is in             a scrape reads       it moves on when
//	-------  -------------------  -------------------  ---------------------------------------
//	live     c.lists              counters and gauges  a scrape or a sweep finds the list done
//	leaving  c.leaving, c.closed  counters             retire has taken its last reading
//	closed   c.closed             its rejections       the list is freed or forgotten
//	gone     nothing              nothing
//
// The function that Watch returns forgets a list. It takes a live list straight to gone, after a
// last reading. Only in that way does a list without a life leave the first state.
type watched struct {
	name     string // its own, even if its group is Other
	group    *group
	lease    *lease
	peerName namer
	list     anyList
	monitor  *health.Monitor
	life     seam.Life // nil behind a wrapper that does not embed its list

	// Guarded by the collector's lock.
	index    int    // in its listSet
	counted  totals // as of the latest reading that was added to the group's counters
	readings uint32 // how many were added
	retired  bool
}

type anyList interface {
	Stats() waitlist.Stats
	oldestAge(now time.Time) time.Duration
	key() any // the list that was passed to Watch
}

// typedList implements anyList.
type typedList[K comparable] struct{ List[K] }

func (l typedList[K]) key() any { return l.List }

func (l typedList[K]) oldestAge(now time.Time) time.Duration {
	for _, p := range l.Oldest(1) {
		return max(now.Sub(p.Since), 0)
	}
	return 0
}

func (w *watched) isDone() bool { return w.life != nil && w.life.IsDone() }

// rejections returns the list's key in Collector.closed. That is nil if it is never seen as closed.
func (w *watched) rejections() *atomic.Uint64 {
	if w.life == nil {
		return nil
	}
	return w.life.Rejections()
}

// listSet is a set of watched lists.
type listSet struct {
	byKey map[any]*watched
	// all is roughly in the order of Watch, and so of the lists' memory. Reading thousands of lists
	// in the random order of a map misses the processor's caches far more often.
	all []*watched
}

func (s *listSet) add(w *watched) {
	w.index = len(s.all)
	s.byKey[w.list.key()], s.all = w, append(s.all, w)
}

// remove moves the last list into the place of w.
func (s *listSet) remove(w *watched) {
	delete(s.byKey, w.list.key())
	last := len(s.all) - 1
	s.all[last].index = w.index
	s.all[w.index] = s.all[last]
	s.all = slices.Delete(s.all, last, last+1)
}
