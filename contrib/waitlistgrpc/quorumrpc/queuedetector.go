package quorumrpc

import (
	"math"
	"time"
)

// deadlines is a duration as a share of the deadline. For example, 0.5 is half of the deadline.
type deadlines float64

const (
	costlyExcess deadlines = 0.1 // a costly response takes this much longer than the fastest
	maxBypass    deadlines = 0.2 // a response that takes longer has not bypassed a queue

	queueGrowth = 1.5 // behind a queue, a response takes this multiple of the fastest costly one
)

// The early signal.
const (
	maxEarlyReordering = 0.15    // the reordering of a long tail is about 0.5
	earlyWeight        = 1.0 / 8 // of a new response in the average

	earlySignalLasts deadlines = 0.25
)

// The strong signal.
const (
	maxStrongReordering = 0.03
	strongWeight        = 1.0 / 6
	slowestShare        = 0.5 // responses below this share of the highest latency are ignored

	minStrongLatency  deadlines = 0.5
	strongSignalLasts deadlines = 2
)

// queueDetector tells whether a replica's costly responses come from a queue or from tail latency.
// A queue serves requests in about the order in which they were sent, and its latency has grown.
// The responses of a tail are reordered. Requests that are always slow keep their order, but their
// latency does not grow.
//
// There are two queueing signals. The early signal uses all costly responses, and so detects a
// queue within a few of them. A tail beside the queue can hide that signal. The strong signal uses
// only the slowest responses, which all come from the queue once the queue is long.
type queueDetector struct {
	deadline time.Duration
	fastest  deadlines // of all responses

	// Of the costly responses. These start over after a whole deadline without one.
	lastCostly       time.Time
	lowest, highest  deadlines // latencies; the highest decays
	ofAll, ofSlowest reordering

	early, strong time.Time // when each signal was last seen
}

// reordering measures how far responses were overtaken. For example, a response that took 400 ms,
// and was overtaken by a request sent 100 ms after its own, has a reordering of 0.25.
type reordering struct {
	lastSent time.Time // the latest time at which one of the requests was sent
	average  float64
}

func (r *reordering) record(now time.Time, took time.Duration, weight float64) {
	sent := now.Add(-took)
	if sent.After(r.lastSent) {
		r.lastSent = sent
	}
	r.average += weight * (float64(r.lastSent.Sub(sent))/float64(took) - r.average)
}

func newQueueDetector(deadline time.Duration) queueDetector {
	return queueDetector{deadline: deadline, fastest: 1}
}

// record records how long a response took, and reports whether the response was costly.
func (q *queueDetector) record(now time.Time, took time.Duration) (costly bool) {
	latency := q.inDeadlines(took)
	q.fastest = min(q.fastest, latency)
	if latency <= q.fastest+costlyExcess {
		return false
	}
	gap := q.inDeadlines(now.Sub(q.lastCostly))
	q.lastCostly = now
	if gap > 1 { // the early signal starts by assuming order, and the strong one needs proof
		q.lowest, q.ofAll.average, q.ofSlowest.average = latency, 0, 1
	}
	q.lowest = min(q.lowest, latency)
	q.highest = max(q.highest*deadlines(math.Exp(-float64(gap))), latency)
	hasGrown := latency >= queueGrowth*q.lowest && q.fastest < maxBypass

	q.ofAll.record(now, took, earlyWeight)
	if hasGrown && q.ofAll.average < maxEarlyReordering {
		q.early = now
	}
	if latency >= slowestShare*q.highest {
		q.ofSlowest.record(now, took, strongWeight)
		if hasGrown && q.ofSlowest.average < maxStrongReordering && latency > minStrongLatency {
			q.strong = now
		}
	}
	return true
}

// signalsQueue reports whether either signal is present.
func (q *queueDetector) signalsQueue(now time.Time) bool {
	return q.inDeadlines(now.Sub(q.early)) < earlySignalLasts || q.inDeadlines(now.Sub(q.strong)) < strongSignalLasts
}

func (q *queueDetector) inDeadlines(d time.Duration) deadlines {
	return deadlines(d) / deadlines(q.deadline)
}
