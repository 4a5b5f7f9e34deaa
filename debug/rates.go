package debug

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A rate compares the current page view with an earlier one. That is the page view whose age is
// nearest to window, among those that are at least spacing old. A page view is kept only if it
// comes at least spacing after the previous one that was kept.
const (
	window  = 10 * time.Second
	spacing = time.Second
)

// pageView is the counters of a list at one page view.
type pageView struct {
	at    time.Time
	stats waitlist.Stats
}

// pageViews remembers the earlier page views of one list that a later one may compare with.
type pageViews struct {
	mu sync.Mutex

	// Guarded by mu; oldest first.
	// Invariant: all but the first are younger than window, so there are at most
	// window/spacing + 1 of them.
	earlier []pageView
}

// take records stats as the current page view, and returns it with the earlier page view to compare
// it with. before is the zero value if there is no such page view yet.
func (v *pageViews) take(stats waitlist.Stats) (now, before pageView) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now = pageView{time.Now(), stats}
	for _, e := range v.earlier {
		age := now.at.Sub(e.at)
		if age >= spacing && (before.at.IsZero() || (age-window).Abs() <= (now.at.Sub(before.at)-window).Abs()) {
			before = e
		}
	}
	if n := len(v.earlier); n > 0 && now.at.Sub(v.earlier[n-1].at) < spacing {
		return now, before
	}
	v.earlier = append(v.earlier, now)
	// Of the page views that are older than window only the youngest can ever be nearest.
	for len(v.earlier) > 1 && now.at.Sub(v.earlier[1].at) >= window {
		v.earlier = v.earlier[1:]
	}
	return now, before
}
