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

	// The sample that Recent returns normally covers sampleAge. Under light traffic, the sample
	// extends back as far as thinAge, until it has sampleSize RPCs. If none of its RPCs has an
	// error, cleanSize RPCs are enough, so that a past outage is soon forgotten. To reach
	// MinResults, the sample extends over the whole ring if necessary.
	sampleAge, thinAge    = 30 * time.Second, 5 * time.Minute
	sampleSize, cleanSize = 50, 15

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

// Spans yields the sum of the newest bucket, then of the newest two buckets, and so on. With each
// sum, it yields the time since the oldest of those buckets began.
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

// Recent returns the counts of the recent traffic. The comment on sampleAge says how far back they
// reach.
func (w *Window) Recent(now time.Time) (sample Counts) {
	for age, span := range w.Spans(now) {
		enough := sample.Ended() >= sampleSize || sample.Completed() >= cleanSize && sample.Failures+sample.Blamed == 0
		if sample.Completed() >= MinResults && (age > thinAge || age > sampleAge && enough) {
			break
		}
		sample = span
	}
	return sample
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
