package window

import (
	"slices"
	"time"
)

// MaxLag is how long a member of a log may lack an index. Indexes are dated to the second.
const MaxLag = 7 * time.Second

// Heads dates the indexes of a log. It has the highest index of each of the last seconds in which the log grew.
type Heads struct{ marks []mark[uint64] }

// Lacks reports whether head has no date yet.
func (h *Heads) Lacks(head uint64) bool {
	return len(h.marks) == 0 || head > h.marks[len(h.marks)-1].value
}

// Reach records that the log has reached head.
func (h *Heads) Reach(now time.Time, head uint64) {
	switch n := len(h.marks); {
	case !h.Lacks(head):
	case n > 0 && now.Sub(h.marks[n-1].at) < time.Second:
		h.marks[n-1].value = head
	default:
		h.marks = push(h.marks, mark[uint64]{now, head})
	}
}

// Due returns the highest index that is MaxLag old, if any is.
func (h *Heads) Due(now time.Time) (index uint64, ok bool) {
	for _, m := range slices.Backward(h.marks) {
		if now.Sub(m.at) >= MaxLag {
			return m.value, true
		}
	}
	return 0, false
}

// Clear forgets all dates. h may be nil.
func (h *Heads) Clear() {
	if h != nil {
		h.marks = h.marks[:0]
	}
}
