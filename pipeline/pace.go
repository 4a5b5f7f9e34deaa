package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
)

const (
	// overloadMemory is the share of Deadline that an overload lasts after a late message.
	overloadMemory = 0.75

	// blockedPatience is the share of MaxQueueTime that shows, in an overload, that Send blocks.
	blockedPatience = 1.0 / 8

	// minPause is how late a tick must be to show a pause of this process, and not a busy one.
	minPause = time.Second
)

// pace makes the decisions of Options.Deadline: how many messages may be in flight, and how long
// the others may wait. It reads no clock and takes no lock. A Run keeps one pace for all its
// connections, or each reconnect would flood a slow peer anew.
//
// pace times the responses, and passes each measurement to three judgments:
//
//	plateau      Are the responses slow because of a queue, or is the peer itself slow?
//	flightLimit  How many messages may be in flight?
//	stallMemory  Was it only a stall, so that the earlier estimates still hold?
//
// They also depend on two states, each of which lasts for a while. The peer is overloaded once a
// message has waited too long to be sent. The pace is wary once timeoutWatch has found harm.
type pace struct {
	deadline     time.Duration
	batches      []sentBatch // those with messages in flight, oldest first
	lastResponse time.Time
	lastLate     time.Time // when a message had last waited too long to be sent

	tickInterval time.Duration // of the shedder, while messages are in flight; 0 without one
	lastActive   time.Time     // the latest tick, batch or response

	estimates
	stall    stallMemory
	timeouts timeoutWatch
}

// sentBatch is the state of a connection just after it sent a batch.
type sentBatch struct {
	sent, answered uint64
	limit          int
	at             time.Time
	paused         bool // this process has paused since, so the round trip says nothing
}

// A measurement describes a frame of responses, by the last message that the frame responds to.
// Recv only counts responses, so the k-th response is taken to belong to the k-th message. If
// responses overtake each other, that gives their average round trip, and not the slowest.
//
// Here and in the three judgments, every time is a share of the deadline.
type measurement struct {
	roundTrip float64
	silence   float64 // the last part of the round trip, in which no other response arrived

	load      int // the messages in flight when the message was sent, up to and including itself
	limitThen int // the limit at that time

	responses  int // in the frame
	inFlight   int // after the frame
	overloaded bool
	wary       bool // slow responses have lately made most requests time out
}

func newPace(deadline time.Duration) *pace {
	first := estimates{limit: newFlightLimit()}
	return &pace{deadline: deadline, estimates: first, stall: stallMemory{before: first}, timeouts: timeoutWatch{deadline: deadline}}
}

// maxQueueTime returns the default for that option.
func (p *pace) maxQueueTime() time.Duration { return divideUp(p.deadline, 4) }

// connected records a new connection, whose counters start at 0.
func (p *pace) connected() { p.batches = nil }

// late records that a message has waited too long to be sent.
func (p *pace) late(now time.Time) { p.lastLate = now }

// wantsOutcomes reports whether timeouts needs the list's totals now. It is called at each tick.
func (p *pace) wantsOutcomes(now time.Time) bool {
	p.noticePause(now)
	stalled := p.share(now.Sub(p.lastResponse)) > usualTarget
	return p.timeouts.wantsOutcomes(now, p.plateau.recent.roundTrip > usualTarget && !stalled)
}

// noticePause keeps a pause of this process from being held against the peer. Whichever event comes
// first after the pause notices it.
func (p *pace) noticePause(now time.Time) {
	if p.tickInterval > 0 && now.Sub(p.lastActive)-p.tickInterval > minPause {
		for i := range p.batches {
			p.batches[i].at, p.batches[i].paused = now, true
		}
	}
	p.lastActive = now
}

func (p *pace) overloaded(now time.Time) bool {
	return !p.lastLate.IsZero() && p.share(now.Sub(p.lastLate)) < overloadMemory
}

// patience returns the share of MaxQueueTime that a message may wait to be sent.
//
// A queue absorbs a burst, but in a lasting overload it only delays requests: at k times the load,
// what arrives within MaxQueueTime takes k times as long to send. A message for an overloaded peer
// is therefore late as soon as it is found to wait.
func (p *pace) patience(now time.Time, windowIsFull bool) float64 {
	switch {
	case !p.overloaded(now):
		return 1
	case windowIsFull:
		return 0
	default:
		return blockedPatience
	}
}

// sent records a batch, which t includes.
func (p *pace) sent(now time.Time, t link.Traffic) {
	p.noticePause(now)
	p.batches = append(p.batches, sentBatch{sent: t.Sent, answered: t.Answered, limit: p.limit.messages, at: now})
	// A peer that hangs gives no response that could lower the limit. One overdue batch does not
	// show a hang, since its own messages may be at fault.
	if len(p.batches) > 1 && p.share(now.Sub(p.batches[1].at))-p.plateau.own > 1 {
		p.limit.messages = min(p.limit.messages, t.InFlight())
	}
}

// answered records one or more responses, which t includes. It reports whether the last of them
// took longer than the deadline.
func (p *pace) answered(now time.Time, responses int, t link.Traffic) (overdue bool) {
	p.noticePause(now)
	batch := p.batchOf(t.Answered)
	if batch.paused {
		p.lastResponse = now
		return false
	}
	roundTrip := max(now.Sub(batch.at), time.Microsecond)
	m := measurement{
		roundTrip: p.share(roundTrip), silence: p.share(min(roundTrip, now.Sub(p.lastResponse))),
		load: int(t.Answered - batch.answered), limitThen: batch.limit,
		responses: responses, inFlight: t.InFlight(), overloaded: p.overloaded(now),
		wary: p.timeouts.isWary(now),
	}
	p.lastResponse = now

	p.plateau.record(m)
	keepsUp := p.limit.adjust(m, p.plateau.own)
	p.stall.revise(m, keepsUp, &p.estimates)
	return roundTrip > p.deadline
}

// batchOf returns the batch of the n-th message, and forgets the batches that have no later one.
func (p *pace) batchOf(n uint64) sentBatch {
	for p.batches[0].sent < n {
		p.batches = p.batches[1:]
	}
	batch := p.batches[0]
	switch {
	case batch.sent > n:
	case len(p.batches) == 1:
		p.batches = p.batches[:0] // keeps the array
	default:
		p.batches = p.batches[1:]
	}
	return batch
}

// share returns d as a share of the deadline.
func (p *pace) share(d time.Duration) float64 { return float64(d) / float64(p.deadline) }
