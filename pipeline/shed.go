package pipeline

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// shedder enforces MaxQueueTime on one connection. It tells the link what Add needs to know in order
// to reject requests: whether the connection is behind, and whether the peer nacks most messages.
type shedder struct {
	outbox seam.Outbox
	link   *link.Link

	// Used only by tick.
	queue   *queueTimer
	nacks   nackDetector
	nacking bool // as the link was last told

	mu        sync.Mutex
	responses responses // as of the latest frame
}

// responses is the running totals of a connection's responses, and of the nacks on its link.
type responses struct{ all, nacks uint64 }

func newShedder(limit time.Duration, outbox seam.Outbox, link *link.Link) *shedder {
	link.SetNacking(false)
	s := &shedder{outbox: outbox, link: link, responses: responses{nacks: link.Nacks()}}
	s.queue = newQueueTimer(limit, outbox.Backlog().Last)
	s.nacks = nackDetector{patience: s.queue.ticks, last: s.responses}
	return s
}

// received counts a frame whose responses have been passed to the list.
func (s *shedder) received(answered int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.responses = responses{all: s.responses.all + uint64(max(answered, 0)), nacks: s.link.Nacks()}
}

// tick is called once in each interval of the queueTimer. It returns any sign of lag.
func (s *shedder) tick() lagSign {
	s.mu.Lock()
	responses := s.responses
	s.mu.Unlock()
	if nacking := s.nacks.tick(responses); nacking != s.nacking {
		s.nacking = nacking
		s.link.SetNacking(nacking)
	}

	backlog := s.outbox.Backlog()
	switch {
	case s.outbox.Shed(s.queue.tick(backlog.Last)):
		return late
	case backlog.Reaches(s.queue.halfDue()):
		return queuing
	}
	return keepsUp
}

// nackDetector finds a peer that keeps nacking most of its messages, as one with a full disk does.
// A few conflicts, or one burst of them, are not enough.
type nackDetector struct {
	patience int // ticks

	last    responses // at the previous tick
	nacking int       // the latest ticks in a row, of those with responses, that had mostly nacks
	idle    int       // ticks since the latest response
}

// tick reports whether the peer is nacking. The verdict expires if the peer is sent nothing.
// Otherwise the rejections that it causes would keep the peer from showing that it has recovered.
func (d *nackDetector) tick(now responses) bool {
	all, nacks := now.all-d.last.all, now.nacks-d.last.nacks
	d.last = now
	switch {
	case all == 0:
		d.idle++
	case 3*nacks > 2*all:
		d.nacking, d.idle = d.nacking+1, 0
	default:
		d.nacking, d.idle = 0, 0
	}
	return d.nacking >= d.patience && d.idle < 4*d.patience
}
