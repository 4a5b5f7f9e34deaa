package pipeline

import (
	"math"
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

// queueTimer finds the messages that have been in the list for longer than a limit. Messages are
// numbered in order, so it needs no timestamp for each message: it remembers the latest number at
// each tick. It counts ticks and reads no clock, so a pause of this process counts as one interval.
type queueTimer struct {
	interval time.Duration
	ticks    int         // intervals that make up the limit
	last     []sendq.Seq // at the latest ticks, newest first; 0 before the first
}

// newQueueTimer returns a timer for which the messages up to last have only just been added. It
// divides limit, which is positive, into at most maxTicks intervals.
func newQueueTimer(limit time.Duration, maxTicks int, last sendq.Seq) *queueTimer {
	q := new(queueTimer)
	q.interval = max(divideUp(limit, time.Duration(maxTicks)), time.Millisecond)
	q.ticks = int(divideUp(limit, q.interval))
	q.last = make([]sendq.Seq, q.ticks+1)
	q.tick(last)
	return q
}

// tick records the number of the latest message.
func (q *queueTimer) tick(last sendq.Seq) {
	copy(q.last[1:], q.last)
	q.last[0] = last
}

// reached returns the number of the latest message that has reached a share of the limit, or 0.
func (q *queueTimer) reached(share float64) sendq.Seq {
	return q.last[int(math.Ceil(share*float64(q.ticks)))]
}

func divideUp(a, b time.Duration) time.Duration { return (a-1)/b + 1 }
