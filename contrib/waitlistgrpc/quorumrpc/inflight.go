package quorumrpc

import "time"

// inFlight decides, for the caller's end of one stream, when to release a request: to report to
// package pipeline that the request is no longer in flight. Only that report is ever delayed, and
// the list gets each response at once. inFlight reads no clock and takes no lock.
//
// Overload control derives a replica's round-trip time from the releases. If cheap requests were
// released as they overtake a queue of costly ones, that time would look short while every costly
// request timed out. So requests are released in sequence, as by TCP's cumulative acknowledgments.
// A costly request that overtakes swaps its position with the first request without a response.
// Overload control thus sees the average latency of the costly requests, and not the highest.
//
// A request that is stuck, or merely in the tail, would block the head of that sequence. So a
// request is released without a response when all of these hold:
//
//   - It is slow: it has waited for most of the latency that overload control aims at.
//   - A later request has overtaken it, so the replica works.
//   - There is no queueing signal.
//
// With MethodConfig.MaxInFlight, the limit is fixed, and nothing is derived from the releases. Each
// request is then released exactly when its response arrives.
type inFlight struct {
	deadline   time.Duration
	fixedLimit bool

	pending    map[uint64]sentRequest // the requests without a response, by id
	unreleased []uint64               // ids in sequence; with fixedLimit, only those with a response
	scanned    int                    // this many ids at the front are known to have a response
	queue      queueDetector

	lastSent, lastServed uint64 // the highest seq of all requests, and of those with a response
}

type sentRequest struct {
	seq uint64 // its position in the sequence, counted from the start of the stream
	at  time.Time
}

func newInFlight(deadline time.Duration, fixedLimit bool) *inFlight {
	return &inFlight{deadline: deadline, fixedLimit: fixedLimit, pending: map[uint64]sentRequest{}, queue: newQueueDetector(deadline)}
}

func (f *inFlight) slowAfter() time.Duration { return f.deadline / 5 }

func (f *inFlight) sent(now time.Time, id uint64) {
	f.lastSent++
	f.pending[id] = sentRequest{f.lastSent, now}
	if !f.fixedLimit {
		f.unreleased = append(f.unreleased, id)
	}
}

// received records a response, and returns how long it took if a request was awaiting it.
func (f *inFlight) received(now time.Time, id uint64) (took time.Duration, awaited bool) {
	s, awaited := f.pending[id]
	if !awaited {
		return 0, false
	}
	took = now.Sub(s.at)
	if f.fixedLimit {
		f.unreleased = append(f.unreleased, id)
	} else if costly := f.queue.record(now, took); costly {
		f.swapWithFirstPending(id, s.seq)
	}
	delete(f.pending, id)
	f.lastServed = max(f.lastServed, s.seq)
	return took, true
}

// swapWithFirstPending swaps the position of a request that has just got its response with that
// of the first unreleased request that is still pending, if that one is earlier. For example, if
// a, b and c are pending and c responds, the sequence becomes c, b, a, and c can be released.
func (f *inFlight) swapWithFirstPending(id, seq uint64) {
	firstSeq := f.lastSent + 1 - uint64(len(f.unreleased)) // the seq of unreleased[0]
	for ; firstSeq+uint64(f.scanned) < seq; f.scanned++ {
		other := f.unreleased[f.scanned]
		if s, isPending := f.pending[other]; isPending {
			f.pending[other] = sentRequest{seq, s.at}
			f.unreleased[f.scanned], f.unreleased[seq-firstSeq] = id, other
			return
		}
	}
}

// paused records that this process has not run for d. That time is not held against the replica,
// whose responses may be waiting to be read.
func (f *inFlight) paused(now time.Time, d time.Duration) {
	for id, s := range f.pending {
		f.pending[id] = sentRequest{s.seq, s.at.Add(min(d, now.Sub(s.at)))}
	}
}

// release releases the requests that it can, and returns their number.
func (f *inFlight) release(now time.Time) (n int) {
	for _, id := range f.unreleased {
		if s, isPending := f.pending[id]; isPending && !f.isStuck(now, s) {
			break
		}
		n++
	}
	f.unreleased, f.scanned = f.unreleased[n:], 0
	return n
}

func (f *inFlight) isStuck(now time.Time, s sentRequest) bool {
	return now.Sub(s.at) >= f.slowAfter() && s.seq <= f.lastServed && !f.queue.signalsQueue(now)
}

// isStalled reports whether several requests have waited for the whole deadline, and no later
// request has overtaken them. One such request says nothing about the replica, since the request
// itself may be at fault.
func (f *inFlight) isStalled(now time.Time) bool {
	overdue := 0
	for _, s := range f.pending {
		if s.seq > f.lastServed && now.Sub(s.at) >= f.deadline {
			overdue++
		}
	}
	return overdue > 1
}

// untilNextCheck returns how soon release must be called again, even if no response arrives.
func (f *inFlight) untilNextCheck(now time.Time) time.Duration {
	wait := min(f.slowAfter()/4, 2*time.Second) // often enough to serve as a heartbeat
	if len(f.unreleased) > 0 {
		if untilSlow := f.slowAfter() - now.Sub(f.pending[f.unreleased[0]].at); untilSlow > 0 {
			wait = min(wait, untilSlow)
		}
	}
	return max(wait, time.Millisecond)
}

// longestWait returns the age of the oldest request without a response, even if it is released.
func (f *inFlight) longestWait(now time.Time) (longest time.Duration) {
	for _, s := range f.pending {
		longest = max(longest, now.Sub(s.at))
	}
	return longest
}
