package window

import (
	"math"
	"time"
)

// Counts holds the results of the requests to a peer. Each event counts in the fields of its row:
//
//	event                                   always                            if the RPC is initial
//	a request is sent                       Requests
//	a call skips a busy or down peer        Requests, Skipped
//	a success                               Responses                         Successes
//	an error that blames the request        Responses, Blamed                 BlamedFirst
//	an error that blames the peer           Responses, Failures, FailedShare
//	an RPC times out or panics              Timeouts, Failures, FailedShare
//	an RPC is canceled                      Canceled                          Beaten
//	the caller's deadline was too short     Canceled
//
// An error blames the request if its class is above 0 or Fatal, as for a conflict. Any other error
// blames the peer.
//
// An RPC is initial if its call started with it. The later RPCs, to spares, are a biased sample: a
// hedge is expected to lose, it finishes only for expensive requests, and a spare that is called
// after an error that blames the request returns the same error.
//
// Only a fanout group has RPCs. On other lists, every ack and nack counts as initial, and a request
// that gets no response counts only in Requests, even after it has timed out.
type Counts struct {
	Requests, Skipped float64

	// A request counts in at most one of these.
	Responses, Timeouts, Canceled float64

	// An RPC of a Gather can succeed with errors for some items. It then counts as a success, and
	// also adds the fraction of its items with such errors to FailedShare, Blamed and BlamedFirst.
	// It adds 1 to Failures if any item blames the peer.
	Failures, FailedShare float64
	Blamed, BlamedFirst   float64

	Successes Durations // only those with a typical latency; see [Totals.Succeeded]
	Beaten    Durations // until they were canceled, usually because other peers met the quorum
}

// Responses returns the counts of a peer outside a fanout group. Of its responses, failures blame
// the peer, and blames blame the request.
func Responses(requests, responses, failures, blames uint64) Counts {
	r, f, b := float64(responses), float64(failures), float64(blames)
	return Counts{
		Requests: float64(requests), Responses: r,
		Failures: f, FailedShare: f,
		Blamed: b, BlamedFirst: b,
		Successes: Durations{N: r - f - b}, // their latency is not measured
	}
}

// Sent counts the requests that the peer can respond to.
func (c Counts) Sent() float64 { return c.Requests - c.Skipped }

// Completed counts the requests that have a result: a response or a timeout.
func (c Counts) Completed() float64 { return c.Responses + c.Timeouts }

// Ended counts the requests that have completed or were canceled.
func (c Counts) Ended() float64 { return c.Completed() + c.Canceled }

// RespondedOrCanceled counts the requests that the peer has responded to, or no longer needs to.
func (c Counts) RespondedOrCanceled() float64 { return c.Responses + c.Canceled }

// ErrorRate is the share of the completed requests with an error that blames the peer.
func (c Counts) ErrorRate() float64 { return c.FailedShare / max(c.Completed(), 1) }

func (c Counts) since(b Counts) Counts {
	return Counts{
		c.Requests - b.Requests, c.Skipped - b.Skipped,
		c.Responses - b.Responses, c.Timeouts - b.Timeouts, c.Canceled - b.Canceled,
		c.Failures - b.Failures, c.FailedShare - b.FailedShare,
		c.Blamed - b.Blamed, c.BlamedFirst - b.BlamedFirst,
		c.Successes.since(b.Successes), c.Beaten.since(b.Beaten),
	}
}

// Durations accumulates the geometric mean of durations. A stall or a few expensive requests hardly
// move a geometric mean.
type Durations struct{ N, logs float64 }

// Add counts a duration.
func (d *Durations) Add(took time.Duration) { d.N, d.logs = d.N+1, d.logs+logOf(took) }

// Mean returns the geometric mean.
func (d Durations) Mean() time.Duration { return expOf(d.logs / max(d.N, 1)) }

func (d Durations) since(b Durations) Durations { return Durations{d.N - b.N, d.logs - b.logs} }

func logOf(d time.Duration) float64   { return math.Log(float64(max(d, time.Microsecond))) }
func expOf(log float64) time.Duration { return time.Duration(math.Round(math.Exp(log))) }

// Totals is the counts of a peer since it came up, and what is usual for it.
type Totals struct {
	ID uint64
	Counts
	LastFailure error // the last error that blames the peer
	LastBlame   error // the last error that blames the request

	// AllSuccesses is like Successes.N, but includes the RPCs whose latency is not typical.
	AllSuccesses float64

	// BeatenPerSuccess is a moving average of the number of beaten RPCs between two successes.
	BeatenPerSuccess float64
	beatenAtUpdate   float64 // Beaten.N when BeatenPerSuccess was last updated

	// BeatenInARow is the part of Beaten since the peer's last response. It is kept apart from the
	// ring of buckets. The only initial RPCs to a spare are its rare probes, and buckets that hold
	// nothing but canceled hedges can push those probes out of the ring.
	BeatenInARow Durations

	logLatency, logBest float64 // a moving average of the successes' logOf, and its minimum
}

// Succeeded counts an initial RPC that succeeded. typical says whether the RPC's latency is
// comparable with that of other RPCs. A Gather's probe, which may have one item, is not typical.
func (t *Totals) Succeeded(took time.Duration, typical bool) {
	const latencyMemory, beatenMemory = 16, 256 // about how many successes each average covers
	const logOf5 = 1.6

	t.AllSuccesses++
	if typical {
		t.Successes.Add(took)
		t.logLatency += (logOf(took) - t.logLatency) / min(t.Successes.N, latencyMemory)
		if t.Successes.N == 1 || t.logLatency < t.logBest {
			t.logBest = t.logLatency
		}
		if logOf(took) > t.logBest+logOf5 {
			// The RPC took about 5 times Best, or longer. The rare successes of a peer that has
			// become so slow must not make its long runs of beaten RPCs look usual.
			return
		}
	}
	run := t.Beaten.N - t.beatenAtUpdate
	t.BeatenPerSuccess += (run - t.BeatenPerSuccess) / min(t.AllSuccesses, beatenMemory)
	t.beatenAtUpdate = t.Beaten.N
}

// Best returns the lowest value that the peer's average latency has had, or 1 ns if that latency is
// unknown.
func (t *Totals) Best() time.Duration { return expOf(t.logBest) }
