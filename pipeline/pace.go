package pipeline

import (
	"math"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
)

const (
	firstLimit = 256 // for a peer that has not responded yet

	// The shares of Deadline that a message may spend in flight.
	usualShare    = 0.7
	overloadShare = 0.4

	// overloadMemory is the share of Deadline that an overload lasts after a late message.
	overloadMemory = 0.75

	// distantShare is the share of Deadline above which a round trip is too long for a low limit to
	// grow back before the waiting messages are late.
	distantShare = 0.1

	// maxStallResponses is the most slow responses that are attributed to a stall. More of them
	// show what the peer can serve.
	maxStallResponses = firstLimit / 2
)

// pace makes the decisions of Options.Deadline: how many messages may be in flight, and how long
// the others may wait. It reads no clock and takes no lock. A Run keeps one pace for all its
// connections, or each reconnect would flood a slow peer anew.
//
// The limit is the number of responses that the peer gives within a target time. Each response
// measures that number. If the peer gave n responses while one message made its round trip, then
//
//	limit = n × target / round trip
//
// For example, with a target of 700 ms, 50 responses in a round trip of 100 ms give a limit of 350.
// Recv only counts responses, so the k-th response is taken to belong to the k-th message. If
// responses overtake each other, that gives their average round trip, and not the slowest.
//
// The target is usually most of the deadline, so that a burst or a pause costs nothing. Once a
// message has waited too long to be sent, the peer counts as overloaded for a while. The target is
// then lower, which leaves a request time to wait for room as well. The limit then also rises only
// part of the way in each round trip, because a run of cheap messages makes the peer look faster
// than it is.
//
// A stall lowers the limit too, and light traffic cannot raise it again, because n stays small. A
// nearby peer makes up for that within a few round trips once the load returns, but a distant peer
// takes seconds. So when a distant peer keeps up again after only a few slow responses, it gets its
// earlier limit back. A limit that was measured under load stays, or every lull would let the next
// burst flood a slow peer.
type pace struct {
	deadline time.Duration
	limit    int
	fastest  time.Duration // of all round trips
	lastLate time.Time     // when a message had last waited too long to be sent
	batches  []sentBatch   // those with messages in flight, oldest first

	limitBeforeStall int // the limit, without the decreases that a stall may have caused
	slowResponses    int // since the peer last kept up; at most maxStallResponses + 1
}

// sentBatch is the state of a connection just after it sent a batch.
type sentBatch struct {
	sent, answered uint64
	limit          int
	at             time.Time
}

func newPace(deadline time.Duration) *pace {
	return &pace{deadline: deadline, limit: firstLimit, limitBeforeStall: firstLimit, fastest: deadline}
}

// maxQueueTime returns the default for that option.
func (p *pace) maxQueueTime() time.Duration { return divideUp(p.deadline, 4) }

// connected records a new connection, whose counters start at 0.
func (p *pace) connected() { p.batches = nil }

// late records that a message has waited too long to be sent.
func (p *pace) late(now time.Time) { p.lastLate = now }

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
	default: // long enough to show that Send blocks
		return 1.0 / 8
	}
}

// sent records a batch, which t includes.
func (p *pace) sent(now time.Time, t link.Traffic) {
	p.batches = append(p.batches, sentBatch{t.Sent, t.Answered, p.limit, now})
	// A peer that hangs gives no response that could lower the limit.
	if oldestIsOverdue := p.share(now.Sub(p.batches[0].at)) > usualShare; oldestIsOverdue {
		p.limit = min(p.limit, t.InFlight())
	}
}

// answered records one or more responses, which t includes.
func (p *pace) answered(now time.Time, responses int, t link.Traffic) {
	batch := p.batchOf(t.Answered)
	roundTrip := max(now.Sub(batch.at), time.Microsecond)
	p.fastest = min(p.fastest, roundTrip)
	overloaded, target := p.overloaded(now), usualShare
	if overloaded {
		target = overloadShare
	}
	fits := min(float64(t.Answered-batch.answered)*target/p.share(roundTrip), math.MaxInt32/2)
	// The square root adds proportionally more to a small limit than to a large one, so the nodes
	// that share a peer tend toward equal shares.
	measured := int(fits+math.Sqrt(fits)) + 1
	if overloaded && measured > batch.limit {
		measured = batch.limit + (measured-batch.limit)/4 + 1
	}

	var (
		withinTarget    = p.share(roundTrip) <= target
		nearFastest     = roundTrip <= 2*p.fastest
		windowHalfEmpty = t.InFlight() < measured/2
		distant         = p.share(roundTrip) > distantShare

		// A peer that has had too little work has not shown what it can serve.
		underused = withinTarget && (nearFastest || windowHalfEmpty)
		keepsUp   = withinTarget && windowHalfEmpty && !overloaded
	)
	if underused {
		p.limit = max(p.limit, measured)
	} else {
		p.limit = measured
		p.slowResponses = min(p.slowResponses+responses, maxStallResponses+1)
	}
	if tooManyForAStall := p.slowResponses > maxStallResponses; tooManyForAStall {
		p.limitBeforeStall = p.limit
	}
	p.limitBeforeStall = max(p.limitBeforeStall, p.limit)
	if keepsUp {
		p.slowResponses = 0
		if distant {
			p.limit = p.limitBeforeStall
		}
	}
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
