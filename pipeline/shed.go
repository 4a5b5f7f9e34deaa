package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// shedder enforces MaxQueueTime on one connection. It also tells the link what Add needs to know
// when one peer's nacks leave another peer with more requests than that one can serve.
//
// A connection that falls behind drops the messages of requests that have succeeded, and normally
// catches up at once. The connection is swamped if it stays late, and requests are still parked
// when their messages are finally sent. The other members then leave it more than it can serve. If
// a member nacks much, for example because its disk is full, that member is the likely cause.
// Neither sign is enough alone, since nacks may be a few conflicts, and the other members may be
// merely slow.
type shedder struct {
	outbox seam.Outbox
	window *window
	link   *link.Link
	stats  func() waitlist.Stats // of the list

	resumed chan struct{} // has room for one signal, which each send gives

	// Used only by tick and idle.
	queue       *queueTimer
	late        lateness
	quiet       bool        // no response has arrived between the last two ticks
	answered    uint64      // the connection's acks and nacks, as of the latest tick
	awaited     uint64      // Backlog.Awaited at the previous tick
	swamped     int         // for how many more ticks the connection counts as swamped
	nacked      recentShare // of the connection's responses
	unreachable recentShare // of the list's requests; updated only while the connection is late
}

// recentShare is the share of about the latest shareMemory events that were of one kind.
type recentShare struct {
	share     float64
	some, all uint64 // the running totals at the latest update that had events
}

// update takes the running totals, and reports whether there were new events.
func (r *recentShare) update(some, all uint64) bool {
	if all == r.all {
		return false
	}
	newSome, newAll := float64(some-r.some), float64(all-r.all)
	r.some, r.all = some, all
	r.share += (newSome/newAll - r.share) * min(newAll/shareMemory, 1)
	// some may run ahead of all. For example, a link counts the nacks of a frame that Recv has
	// not returned yet, and those of the peer's other Runs.
	r.share = min(r.share, 1)
	return true
}

// lateness describes the latest ticks in a row at which a message was late.
type lateness struct {
	ticks int

	// At the last tick before those.
	added    sendq.Seq
	answered uint64
	awaited  uint64
}

const (
	// The ticks in one MaxQueueTime. With Deadline, the requests that arrive between two ticks are
	// all that an overload can queue, so more ticks withstand a heavier overload.
	usualTicks    = 8
	deadlineTicks = 32

	shareMemory = 64 // events

	// mostOfCapacity is a share of a peer's responses. Requests that are rejected cannot count
	// toward it, so a swamped peer may stay well below 100%.
	mostOfCapacity = 0.6

	// swampMemory is how many times MaxQueueTime a connection counts as swamped after the last sign
	// of that. The mark has to outlast catching up, or the connection would be swamped anew after
	// each time. It also has to lapse, or a peer that freezes would keep it.
	swampMemory = 5
)

func newShedder(limit time.Duration, outbox seam.Outbox, window *window, l *link.Link,
	stats func() waitlist.Stats) *shedder {
	l.SetNackShare(0)
	l.SetSwamping(link.Swamping{})
	ticks := usualTicks
	if window.control != nil {
		ticks = deadlineTicks
	}
	queue := newQueueTimer(limit, ticks, outbox.Backlog().Last)
	if window.control != nil { // the connection's goroutines have not started
		window.control.SetTickInterval(queue.interval)
	}
	return &shedder{
		outbox:  outbox,
		window:  window,
		link:    l,
		stats:   stats,
		resumed: make(chan struct{}, 1),
		queue:   queue,
		nacked:  recentShare{some: l.Nacks()},
	}
}

// tick is called once in each interval of the queueTimer. It returns any sign of lag.
func (s *shedder) tick() link.LagSign {
	s.countResponses()
	s.forgetSwamping()
	s.window.tick(s.stats)
	backlog := s.outbox.Backlog()
	s.queue.tick(backlog.Last)
	isLate := s.outbox.Shed(s.queue.reached(s.window.queueTimeFactor()))
	if isLate {
		s.window.queueTimedOut()
		s.late.ticks++
		stats := s.stats()
		s.unreachable.update(stats.Unreachable, stats.Added)
	}
	if s.showsSwamping(backlog, isLate) {
		s.markSwamped(backlog.Last)
	}
	s.awaited = backlog.Awaited
	if isLate {
		return link.Late
	}
	s.late = lateness{added: backlog.Last, answered: s.answered, awaited: backlog.Awaited}
	if backlog.Reaches(s.queue.reached(0.5)) {
		return link.Queuing
	}
	return link.KeepsUp
}

// idle reports whether the shedder needs no tick until resumed has a signal. While the peer owes
// nothing, the next message is sent at once, so no message can wait before that signal.
func (s *shedder) idle() bool {
	return s.quiet && s.swamped == 0 && s.late.ticks == 0 && !s.window.traffic().Owing()
}

// showsSwamping reports whether the time since the previous tick shows the connection to be
// swamped.
func (s *shedder) showsSwamping(backlog sendq.Backlog, isLate bool) bool {
	// A connection that has been late for at most half of MaxQueueTime may still catch up by
	// dropping the messages of requests that have succeeded.
	if s.late.ticks <= s.queue.ticks/2 {
		return false
	}
	// If no late message was sent for a parked request, the quorum has done without this peer, or
	// the peer is frozen. For example, a slow spare stays late with the writes that are settling.
	if backlog.Awaited == s.awaited {
		return false
	}
	if isLate {
		return true
	}
	// The connection has just caught up. While Add rejects the excess, a peer that responds in
	// batches does so with almost every batch. That peer is still swamped if parked requests take
	// most of what it serves. Otherwise the peer has room to spare, and the mark must lapse.
	awaited, answered := backlog.Awaited-s.late.awaited, s.answered-s.late.answered
	return s.swamped > 0 && float64(awaited) > mostOfCapacity*float64(answered)
}

// markSwamped tells the link which share of the messages up to last the peer has served since the
// connection became late, and which share of the requests are conflicts. If the peer has served
// none, it may be frozen, and the link does not count it as swamped.
//
// A conflict shows in one of two ways. If the nacks of the other members are enough to end the
// request, it ends as unreachable, and this peer may never be sent it. Otherwise this peer is sent
// the request, and nacks it too.
func (s *shedder) markSwamped(last sendq.Seq) {
	answered, added := s.answered-s.late.answered, max(last-s.late.added, 1)
	s.link.SetSwamping(link.Swamping{
		Served:    float64(answered) / float64(added),
		Conflicts: max(s.unreachable.share, s.nacked.share),
	})
	s.swamped = swampMemory * s.queue.ticks
}

// forgetSwamping counts one tick toward the lapse of the mark.
func (s *shedder) forgetSwamping() {
	if s.swamped == 1 {
		s.link.SetSwamping(link.Swamping{})
	}
	s.swamped = max(s.swamped-1, 0)
}

// countResponses updates the number of responses, and the share of nacks.
func (s *shedder) countResponses() {
	s.answered = s.window.traffic().Answered
	s.quiet = !s.nacked.update(s.link.Nacks(), s.answered)
	if !s.quiet {
		s.link.SetNackShare(s.nacked.share)
	}
}
