package window

import (
	"iter"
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

// running is a set of running totals.
type running[T any] interface {
	comparable
	since(earlier T) Counts
}

// ring divides running totals into a few buckets. A period without traffic has no bucket, so the
// lighter the traffic, the further back the ring reaches. The ring's owner keeps the latest totals.
type ring[T running[T]] struct {
	newest  time.Time   // when the newest bucket began
	buckets []bucket[T] // oldest first
}

// The buckets are most of the memory that a window takes, so they hold no time.Time.
type bucket[T any] struct {
	gap    time.Duration // from when the previous bucket began until this one began
	totals T             // when this one began
}

// update puts the growth of the totals into the bucket for that time.
func (r *ring[T]) update(at time.Time, before, after T) {
	switch gap := at.Sub(r.newest); {
	case after != before && (len(r.buckets) == 0 || gap >= Width):
		if len(r.buckets) == maxBuckets {
			r.buckets = slices.Delete(r.buckets, 0, 1)
		}
		r.buckets, r.newest = append(r.buckets, bucket[T]{gap, before}), at
	case gap >= maxGap: // the traffic has paused, so no bucket will be recent again
		r.buckets = nil
	}
}

// spans implements [Window.Spans].
func (r *ring[T]) spans(now time.Time, latest T) iter.Seq2[time.Duration, Counts] {
	return func(yield func(time.Duration, Counts) bool) {
		age := now.Sub(r.newest)
		untilNext := age // from when the bucket began until the next one did, or until now
		for _, b := range slices.Backward(r.buckets) {
			if untilNext >= maxGap || !yield(age, latest.since(b.totals)) {
				return
			}
			age, untilNext = age+b.gap, b.gap
		}
	}
}

// recent implements [Window.Recent].
func (r *ring[T]) recent(now time.Time, latest T) (sample Counts) {
	for age, span := range r.spans(now, latest) {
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

func (r *ring[T]) clone() ring[T] { return ring[T]{r.newest, slices.Clone(r.buckets)} }
