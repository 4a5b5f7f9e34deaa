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

const (
	// Width is the time that one bucket covers.
	Width = 5 * time.Second

	maxBuckets = 16
	maxGap     = 2 * time.Minute // what came before a pause this long is no longer recent

	// MinResults is the smallest number of errors or latencies from which a conclusion is drawn.
	MinResults = 5
)

// Window divides running totals into a short ring of buckets. A period without traffic has no
// bucket, so the lighter the traffic, the further back the ring reaches.
type Window struct {
	Totals
	newest  time.Time // when the newest bucket began
	buckets []bucket
}

// The buckets are most of the memory that a peer takes, so they hold no time.Time.
type bucket struct {
	gap    time.Duration // from when the previous bucket began until this one began
	counts Counts        // when this one began
}

// push appends to a ring that has its oldest element first.
func push[T any](ring []T, newest T) []T {
	if len(ring) == maxBuckets {
		ring = slices.Delete(ring, 0, 1)
	}
	return append(ring, newest)
}

// Update puts the growth of the totals into the bucket for that time. Totals that have fallen start
// a new window.
func (w *Window) Update(at time.Time, totals Totals) {
	if totals.Requests < w.Requests || totals.RespondedOrCanceled() < w.RespondedOrCanceled() {
		*w = Window{}
	}
	gap := at.Sub(w.newest)
	if totals.Counts != w.Counts && (len(w.buckets) == 0 || gap >= Width) {
		w.buckets, w.newest = push(w.buckets, bucket{gap, w.Counts}), at
	}
	w.Totals = totals
}

// Spans yields ever longer spans: the sum of the newest bucket, then of the newest two buckets, and
// so on. With each span, it yields the span's age, which is the time since its oldest bucket began.
// Spans stops at a pause of maxGap, so it yields nothing for a peer that has been idle that long.
func (w *Window) Spans(now time.Time) iter.Seq2[time.Duration, Counts] {
	return func(yield func(time.Duration, Counts) bool) {
		began, next := w.newest, now
		for _, b := range slices.Backward(w.buckets) {
			if next.Sub(began) >= maxGap || !yield(now.Sub(began), w.since(b.counts)) {
				return
			}
			began, next = began.Add(-b.gap), began
		}
	}
}

// Recent returns the counts of the recent traffic. It extends a sample back in time, one bucket at
// a time, until the sample suffices or Spans ends.
func (w *Window) Recent(now time.Time) (sample Counts) {
	for age, span := range w.Spans(now) {
		if suffices(sample, age) {
			break
		}
		sample = span
	}
	return sample
}

// suffices reports whether a sample can do without the next bucket, which has the given age.
func suffices(sample Counts, age time.Duration) bool {
	const (
		usualAge, lightTrafficAge = 30 * time.Second, 5 * time.Minute
		fullSize, errorFreeSize   = 50, 15
	)
	errorFree := sample.Failures+sample.Blamed == 0
	switch {
	case sample.Completed() < MinResults: // too few to judge by, so take a bucket of any age
		return false
	case sample.Ended() >= fullSize:
		return age > usualAge
	case errorFree && sample.Completed() >= errorFreeSize: // forget a past outage soon
		return age > usualAge
	default:
		return age > lightTrafficAge
	}
}

// History is the windows of one list.
type History struct {
	Calls Window // see [Calls]
	Peers map[uint64]*Window
}

// Update updates every window, and drops those of the peers that are gone. peers is sorted by id.
func (h *History) Update(at time.Time, calls Counts, peers []Totals) {
	h.Calls.Update(at, Totals{Counts: calls})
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
	c := &History{*h.Calls.clone(), maps.Clone(h.Peers)}
	for id, w := range h.Peers {
		c.Peers[id] = w.clone()
	}
	return c
}

func (w *Window) clone() *Window { return &Window{w.Totals, w.newest, slices.Clone(w.buckets)} }
