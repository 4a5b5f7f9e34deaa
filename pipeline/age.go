package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

// history is the values of a counter at the latest ticks, newest first. Before the first tick the
// counter was 0.
type history[N ~uint64] [9]N

func (h *history[N]) push(now N) {
	copy(h[1:], h[:])
	h[0] = now
}

// queueTimer finds the messages that have been in the list for longer than a limit. Messages are
// numbered in order, so it needs no timestamp for each message: it remembers the latest number at
// each tick. Like stallDetector it counts ticks, so a pause of this process counts as one interval.
type queueTimer struct {
	interval time.Duration
	ticks    int // intervals that make up the limit
	last     history[sendq.Seq]
}

// newQueueTimer returns a timer for which the messages up to last have only just been added. limit
// is positive.
func newQueueTimer(limit time.Duration, last sendq.Seq) *queueTimer {
	q := new(queueTimer)
	q.interval = max(divideUp(limit, time.Duration(len(q.last)-1)), time.Millisecond)
	q.ticks = int(divideUp(limit, q.interval))
	q.last.push(last)
	return q
}

// tick records the number of the latest message. It returns the number of the latest message that
// has reached the limit, or 0.
func (q *queueTimer) tick(last sendq.Seq) (due sendq.Seq) {
	q.last.push(last)
	return q.last[q.ticks]
}

// halfDue returns the number of the latest message that has reached half of the limit, or 0.
func (q *queueTimer) halfDue() sendq.Seq { return q.last[(q.ticks+1)/2] }

func divideUp(a, b time.Duration) time.Duration { return (a-1)/b + 1 }
