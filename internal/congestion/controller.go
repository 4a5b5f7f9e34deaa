package congestion

import "time"

// deadlines is a duration as a share of the deadline. For example, 0.5 is half of the deadline.
type deadlines float64

func inDeadlines(d, deadline time.Duration) deadlines { return deadlines(d) / deadlines(deadline) }

const (
	// overloadLasts is how long a peer counts as overloaded after a queue timeout.
	overloadLasts deadlines = 0.75

	// blockedSendFactor is the QueueTimeFactor in an overload while the window has room. A message
	// that waits even that long shows that Send blocks.
	blockedSendFactor = 1.0 / 8

	// minPause is how late a tick must be to show that this process was paused, and not just busy.
	minPause = time.Second
)

// A Controller is the overload control for one peer. Keep it across connections, or each reconnect
// would flood a slow peer again. It is not safe for concurrent use.
type Controller struct {
	deadline time.Duration

	// Of the current connection.
	sent, responded uint64      // messages
	batches         []sentBatch // those with messages in flight, oldest first

	tickInterval     time.Duration // 0 if OnTick is not called
	lastEvent        time.Time     // a tick, a batch or a response
	lastResponse     time.Time
	lastQueueTimeout time.Time

	estimates
	undo     undo
	timeouts timeoutMonitor
}

// estimates is what a Controller has learned about its peer.
type estimates struct {
	base  baseLatency
	limit inFlightLimit
}

// sentBatch is the state of a Controller just after a batch was sent.
type sentBatch struct {
	sent, responded uint64
	limit           int
	at              time.Time
	paused          bool // this process was paused later, so the batch gives no sample
}

// A sample describes a frame of responses, by the last message that the frame responds to.
// Responses are only counted, so the k-th response is assumed to belong to the k-th message. If
// responses overtake each other, that gives their average RTT, and not the slowest.
type sample struct {
	rtt deadlines
	gap deadlines // since the previous frame, but at most rtt

	load        int // the messages in flight when the message was sent, up to and including itself
	limitAtSend int

	responses    int // in the frame
	inFlight     int // after the frame
	overloaded   bool
	conservative bool // see timeoutMonitor
}

// New returns a Controller for requests with that deadline, which must be positive.
func New(deadline time.Duration) *Controller {
	initial := estimates{limit: newInFlightLimit()}
	return &Controller{
		deadline:  deadline,
		estimates: initial,
		undo:      undo{saved: initial},
		timeouts:  timeoutMonitor{deadline: deadline},
	}
}

// Limit returns how many messages may be in flight. It is at least 1.
func (c *Controller) Limit() int { return c.limit.messages }

// QueueTimeFactor returns the share of MaxQueueTime for which a message may now wait to be sent.
//
// A queue absorbs a burst, but in a lasting overload it only delays requests: at k times the load,
// what arrives within MaxQueueTime takes k times as long to send. A message for an overloaded peer
// therefore may not wait for room at all.
func (c *Controller) QueueTimeFactor(now time.Time, windowIsFull bool) float64 {
	switch {
	case !c.overloaded(now):
		return 1
	case windowIsFull:
		return 0
	default:
		return blockedSendFactor
	}
}

// OnConnect records a new connection, which has no messages in flight.
func (c *Controller) OnConnect() { c.sent, c.responded, c.batches = 0, 0, nil }

// OnQueueTimeout records that a message has waited too long to be sent.
func (c *Controller) OnQueueTimeout(now time.Time) { c.lastQueueTimeout = now }

// OnSend records a batch of one or more messages.
func (c *Controller) OnSend(now time.Time, messages int) {
	c.detectPause(now)
	c.sent += uint64(messages)
	c.batches = append(c.batches, sentBatch{sent: c.sent, responded: c.responded, limit: c.limit.messages, at: now})
	// A peer that hangs gives no sample that could lower the limit. One overdue batch does not
	// show a hang, since its own messages may be at fault.
	if len(c.batches) > 1 && inDeadlines(now.Sub(c.batches[1].at), c.deadline)-c.base.latency > 1 {
		c.limit.messages = min(c.limit.messages, c.inFlight())
	}
}

// OnResponses records a frame with at least one response, and no more than there are messages in
// flight. It reports whether the last response took longer than the deadline.
func (c *Controller) OnResponses(now time.Time, responses int) (overdue bool) {
	c.detectPause(now)
	gap := now.Sub(c.lastResponse)
	c.lastResponse = now
	c.responded += uint64(responses)
	batch := c.batchOf(c.responded)
	if batch.paused {
		return false
	}
	rtt := max(now.Sub(batch.at), time.Microsecond)
	s := sample{
		rtt:          inDeadlines(rtt, c.deadline),
		gap:          inDeadlines(min(gap, rtt), c.deadline),
		load:         int(c.responded - batch.responded),
		limitAtSend:  batch.limit,
		responses:    responses,
		inFlight:     c.inFlight(),
		overloaded:   c.overloaded(now),
		conservative: c.timeouts.conservative(now),
	}
	c.base.update(s)
	appLimited := c.limit.update(s, c.base.latency)
	c.undo.update(s, appLimited, &c.estimates)
	return rtt > c.deadline
}

// SetTickInterval promises a call of OnTick at that interval while messages are in flight.
func (c *Controller) SetTickInterval(d time.Duration) { c.tickInterval = d }

// OnTick records a tick, and reports whether the caller must now call OnOutcomes. The outcomes are
// not an argument, because reading them takes the locks of the list.
func (c *Controller) OnTick(now time.Time) (needsOutcomes bool) {
	c.detectPause(now)
	stalled := inDeadlines(now.Sub(c.lastResponse), c.deadline) > normalTarget
	slow := c.base.smoothed.rtt > normalTarget && !stalled
	return c.timeouts.tick(now, slow)
}

// OnOutcomes records how many requests of the list have succeeded and timed out so far.
func (c *Controller) OnOutcomes(now time.Time, succeeded, timedOut uint64) {
	c.timeouts.record(now, outcomes{succeeded, timedOut}, c.base.smoothed.rtt)
}

// detectPause keeps a pause of this process from counting as latency of the peer. Whichever event
// comes first after the pause detects it.
func (c *Controller) detectPause(now time.Time) {
	if c.tickInterval > 0 && now.Sub(c.lastEvent)-c.tickInterval > minPause {
		for i := range c.batches {
			c.batches[i].at, c.batches[i].paused = now, true
		}
	}
	c.lastEvent = now
}

// batchOf returns the batch of the n-th message, and forgets the batches that end at or before it.
func (c *Controller) batchOf(n uint64) sentBatch {
	for c.batches[0].sent < n {
		c.batches = c.batches[1:]
	}
	batch := c.batches[0]
	switch {
	case batch.sent > n:
	case len(c.batches) == 1:
		c.batches = c.batches[:0] // keeps the array
	default:
		c.batches = c.batches[1:]
	}
	return batch
}

func (c *Controller) overloaded(now time.Time) bool {
	return !c.lastQueueTimeout.IsZero() && inDeadlines(now.Sub(c.lastQueueTimeout), c.deadline) < overloadLasts
}

func (c *Controller) inFlight() int { return int(c.sent - c.responded) }
