package quorumrpc

import "time"

// order decides, for the caller's end of one stream, when a request no longer counts as in flight.
// Only that count ever waits: the list gets each response at once. order reads no clock, and takes
// no lock.
//
// Package pipeline derives a replica's round trip from the count. If cheap requests counted as they
// overtake a queue of costly ones, the round trip would look short while every costly one timed
// out. So requests count in the order in which they were sent.
//
// A request that is stuck would then hold up the count. It is written off, which means that it
// counts without a response, when all of these hold:
//
//   - It is slow: it has waited longer than pipeline allows a peer that is not overloaded.
//   - A later request has overtaken it, so the replica works.
//   - There is no sign of a queue. The sign is that slow requests keep getting responses, and that
//     the first of them did so within the deadline.
type order struct {
	deadline time.Duration

	pending   map[uint64]sending // the requests without a response, by id
	uncounted []uint64           // ids, oldest first

	lastSent, lastServed uint64    // the highest turn of all requests, and of those with a response
	queueSeen            time.Time // the latest sign of a queue
}

// sending says when a request was sent.
type sending struct {
	turn uint64 // counts the requests of the stream
	at   time.Time
}

func newOrder(deadline time.Duration) *order {
	return &order{deadline: deadline, pending: map[uint64]sending{}}
}

// slow is the most that pipeline.Options.Deadline allows a peer that is not overloaded.
func (o *order) slow() time.Duration { return o.deadline / 3 }

func (o *order) hasQueue(now time.Time) bool {
	return !o.queueSeen.IsZero() && now.Sub(o.queueSeen) < o.slow()
}

func (o *order) sent(now time.Time, id uint64) {
	o.lastSent++
	o.pending[id] = sending{o.lastSent, now}
	o.uncounted = append(o.uncounted, id)
}

// received records a response, and reports whether a request was awaiting it.
func (o *order) received(now time.Time, id uint64) bool {
	s, awaited := o.pending[id]
	if !awaited {
		return false
	}
	if took := now.Sub(s.at); took >= o.slow() && (took <= o.deadline || o.hasQueue(now)) {
		o.queueSeen = now
	}
	delete(o.pending, id)
	o.lastServed = max(o.lastServed, s.turn)
	return true
}

// count returns how many more requests no longer count as in flight.
func (o *order) count(now time.Time) (n int) {
	for _, id := range o.uncounted {
		if s, waits := o.pending[id]; waits && !o.isStuck(now, s) {
			break
		}
		n++
	}
	o.uncounted = o.uncounted[n:]
	return n
}

func (o *order) isStuck(now time.Time, s sending) bool {
	return now.Sub(s.at) >= o.slow() && s.turn < o.lastServed && !o.hasQueue(now)
}

// isStalled reports whether several requests have waited for the whole deadline, and no later
// request has overtaken them. One such request says nothing about the replica, since the request
// itself may be at fault.
func (o *order) isStalled(now time.Time) bool {
	overdue := 0
	for _, s := range o.pending {
		if s.turn > o.lastServed && now.Sub(s.at) >= o.deadline {
			overdue++
		}
	}
	return overdue > 1
}

// untilNextCheck returns how soon count must be called again, even if no response arrives.
func (o *order) untilNextCheck(now time.Time) time.Duration {
	wait := min(o.slow()/4, 2*time.Second) // often enough to serve as a heartbeat
	if len(o.uncounted) > 0 {
		if untilSlow := o.slow() - now.Sub(o.pending[o.uncounted[0]].at); untilSlow > 0 {
			wait = min(wait, untilSlow)
		}
	}
	return max(wait, time.Millisecond)
}

// longestWait returns the age of the oldest request without a response, even if it is written off.
func (o *order) longestWait(now time.Time) (longest time.Duration) {
	for _, s := range o.pending {
		longest = max(longest, now.Sub(s.at))
	}
	return longest
}
