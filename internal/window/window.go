// Package window keeps the recent history of a list: the results of the requests to each peer, and
// when a log reached each index. Everything except the [Tracker] is plain data. The list updates
// the history, and package health judges it.
package window

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"
)

// Window is the recent results of the requests to one peer.
type Window struct {
	Totals
	ring ring[Counts]
}

// Update puts the growth of the totals into the bucket for that time. Totals that have fallen start
// a new window.
func (w *Window) Update(at time.Time, totals Totals) {
	if totals.Requests < w.Requests || totals.RespondedOrCanceled() < w.RespondedOrCanceled() {
		*w = Window{}
	}
	w.ring.update(at, w.Counts, totals.Counts)
	w.Totals = totals
}

// Spans yields ever longer spans: the sum of the newest bucket, then of the newest two buckets, and
// so on. With each span, it yields the span's age, which is the time since its oldest bucket began.
// Spans stops at a pause of maxGap, so it yields nothing for a peer that has been idle that long.
func (w *Window) Spans(now time.Time) iter.Seq2[time.Duration, Counts] {
	return w.ring.spans(now, w.Counts)
}

// Recent returns the counts of the recent traffic. It extends a sample back in time, one bucket at
// a time, until the sample suffices or Spans ends.
func (w *Window) Recent(now time.Time) Counts { return w.ring.recent(now, w.Counts) }

// Calls counts the calls of a list that have a result, as its clients see them.
type Calls struct{ Succeeded, All uint64 }

func (c Calls) since(earlier Calls) Counts {
	all, succeeded := c.All-earlier.All, c.Succeeded-earlier.Succeeded
	return Responses(all, all, all-succeeded, 0)
}

// CallWindow is the recent calls of one list. Every watched list has one, so its buckets are much
// smaller than those of a [Window].
type CallWindow struct {
	totals Calls
	ring   ring[Calls]
}

// Update is like [Window.Update].
func (w *CallWindow) Update(at time.Time, totals Calls) {
	if totals.All < w.totals.All {
		*w = CallWindow{}
	}
	w.ring.update(at, w.totals, totals)
	w.totals = totals
}

// ErrorRate returns the share of the recent calls that did not succeed.
func (w *CallWindow) ErrorRate(now time.Time) float64 {
	return w.ring.recent(now, w.totals).ErrorRate()
}

// History is the windows of one list.
type History struct {
	Calls CallWindow
	Peers map[uint64]*Window
}

// Update updates every window, and drops those of the peers that are gone. peers is sorted by id.
func (h *History) Update(at time.Time, calls Calls, peers []Totals) {
	h.Calls.Update(at, calls)
	if h.Peers == nil && len(peers) > 0 {
		h.Peers = map[uint64]*Window{}
	}
	for _, p := range peers {
		if h.Peers[p.ID] == nil {
			h.Peers[p.ID] = new(Window)
		}
		h.Peers[p.ID].Update(at, p)
	}
	maps.DeleteFunc(h.Peers, func(id uint64, _ *Window) bool {
		_, found := slices.BinarySearchFunc(peers, id, func(p Totals, id uint64) int { return cmp.Compare(p.ID, id) })
		return !found
	})
}

// Clone returns a deep copy.
func (h *History) Clone() *History {
	c := &History{CallWindow{h.Calls.totals, h.Calls.ring.clone()}, maps.Clone(h.Peers)}
	for id, w := range h.Peers {
		c.Peers[id] = &Window{w.Totals, w.ring.clone()}
	}
	return c
}
