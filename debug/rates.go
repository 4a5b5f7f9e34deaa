package debug

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A rate compares the current load of the page with an earlier load. That is the load whose age is
// nearest to window, among those that are at least spacing old. A load is kept only if it comes at
// least spacing after the previous one that was kept.
const (
	window  = 10 * time.Second
	spacing = time.Second
)

// load is the counters of a list at one load of the page.
type load struct {
	at    time.Time
	stats waitlist.Stats
}

// loads remembers the earlier loads of one list that a later one may compare with.
type loads struct {
	mu sync.Mutex

	// Guarded by mu; oldest first.
	// Invariant: all but the first are younger than window, so there are at most
	// window/spacing + 1 of them.
	earlier []load
}

// take records stats as the load now, and returns it with the earlier load to compare it with.
// before is the zero load if there is no such load yet.
func (l *loads) take(stats waitlist.Stats) (now, before load) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now = load{time.Now(), stats}
	for _, e := range l.earlier {
		age := now.at.Sub(e.at)
		if age >= spacing && (before.at.IsZero() || (age-window).Abs() <= (now.at.Sub(before.at)-window).Abs()) {
			before = e
		}
	}
	if n := len(l.earlier); n > 0 && now.at.Sub(l.earlier[n-1].at) < spacing {
		return now, before
	}
	l.earlier = append(l.earlier, now)
	// Of the loads that are older than window only the youngest can ever be nearest.
	for len(l.earlier) > 1 && now.at.Sub(l.earlier[1].at) >= window {
		l.earlier = l.earlier[1:]
	}
	return now, before
}
