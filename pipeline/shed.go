package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// shedder enforces MaxQueueTime on one connection. It also tells the link what Add needs to know
// when one peer's nacks leave another peer with more requests than that one can serve.
//
// A connection that falls behind drops the messages of requests that have succeeded, and normally
// catches up at once. The connection is swamped if it stays late although its peer responds, and
// requests are still parked when their messages are finally sent. The other members then leave it
// more than it can serve. If a member nacks much, for example because its disk is full, that member
// is the likely cause. Neither sign is enough alone, since nacks may be a few conflicts, and the
// other members may be merely slow.
type shedder struct {
	outbox seam.Outbox
	window *window
	link   *link.Link

	// Used only by tick.
	queue     *queueTimer
	late      lateness
	awaited   uint64    // the backlog's count at the previous tick
	swamped   int       // for how many more ticks the connection counts as swamped
	last      responses // at the latest tick that had responses
	nackShare float64   // of about the latest nackMemory responses
}

// responses is the running totals of a connection's responses, and of the nacks on its link.
type responses struct{ all, nacks uint64 }

// lateness describes the latest ticks in a row at which a message was late.
type lateness struct {
	ticks int

	// At the last tick before those.
	added    sendq.Seq
	answered uint64
}

const (
	nackMemory = 64 // responses

	// swampMemory is how many times MaxQueueTime a connection counts as swamped after the last sign
	// of that. The mark has to outlast catching up, or the connection would be swamped anew after
	// each time. It also has to lapse, or a peer that freezes would keep it.
	swampMemory = 5
)

func newShedder(limit time.Duration, outbox seam.Outbox, window *window, link *link.Link) *shedder {
	link.SetNackShare(0)
	link.SetServed(0)
	queue := newQueueTimer(limit, outbox.Backlog().Last)
	return &shedder{outbox: outbox, window: window, link: link, queue: queue, last: responses{nacks: link.Nacks()}}
}

// tick is called once in each interval of the queueTimer. It returns any sign of lag.
func (s *shedder) tick() lagSign {
	responded := s.countResponses()
	s.forgetSwamping()
	backlog := s.outbox.Backlog()
	awaited := backlog.Awaited > s.awaited // since the previous tick
	s.awaited = backlog.Awaited
	if s.outbox.Shed(s.queue.tick(backlog.Last)) {
		s.late.ticks++
		if responded && awaited && s.late.ticks > s.queue.ticks/2 {
			s.markSwamped(backlog.Last)
		}
		return late
	}
	s.late = lateness{added: backlog.Last, answered: s.last.all}
	if backlog.Reaches(s.queue.halfDue()) {
		return queuing
	}
	return keepsUp
}

// markSwamped tells the link which share of the messages up to last the peer has served since the
// connection became late.
func (s *shedder) markSwamped(last sendq.Seq) {
	answered, added := s.last.all-s.late.answered, max(last-s.late.added, 1)
	s.link.SetServed(float64(answered) / float64(added))
	s.swamped = swampMemory * s.queue.ticks
}

// forgetSwamping counts one tick toward the lapse of the mark.
func (s *shedder) forgetSwamping() {
	if s.swamped == 1 {
		s.link.SetServed(0)
	}
	s.swamped = max(s.swamped-1, 0)
}

// countResponses updates the share of nacks, and reports whether the peer has responded since the
// previous call.
func (s *shedder) countResponses() (responded bool) {
	now := responses{all: s.window.traffic().answered, nacks: s.link.Nacks()}
	all, nacks := float64(now.all-s.last.all), float64(now.nacks-s.last.nacks)
	if all == 0 {
		return false
	}
	s.last = now
	s.nackShare += (nacks/all - s.nackShare) * min(all/nackMemory, 1)
	// The link may have counted more: the nacks of a frame that Recv has not returned yet, and
	// those of the peer's other Runs.
	s.nackShare = min(s.nackShare, 1)
	s.link.SetNackShare(s.nackShare)
	return true
}
