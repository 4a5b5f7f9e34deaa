package window

import (
	"math"
	"time"
)

// Counts holds the results of the requests to a peer. In the fields that are shares, an RPC of a
// Gather counts as the fraction of its items that have such an error.
type Counts struct {
	Requests float64
	Skipped  float64 // requests that were not sent, because the peer was busy or down

	Responses, Timeouts, Canceled float64

	Failures    float64 // results with an error that blames the peer, including timeouts
	FailedShare float64

	// Blamed and BlamedFirst are the shares with an error that blames the request. BlamedFirst
	// counts only the RPCs that a call started with. It leaves out spares, because a spare is
	// called after such an error and then returns the same error.
	Blamed, BlamedFirst float64

	// Successes and Beaten cover only the RPCs that a call started with. Successes has the RPCs
	// that succeeded. Beaten has the RPCs that the call canceled.
	Successes, Beaten Durations
}

// Responses returns the counts of a peer that has no RPCs. failures and blames are among the
// answers.
func Responses(requests, answers, failures, blames uint64) Counts {
	a, f, b := float64(answers), float64(failures), float64(blames)
	return Counts{
		Requests: float64(requests), Responses: a, Failures: f, FailedShare: f, Blamed: b, BlamedFirst: b,
		Successes: Durations{N: a - f - b}, // they take no time
	}
}

// Calls returns the counts of a list as its clients see it.
func Calls(succeeded, all uint64) Counts { return Responses(all, all, all-succeeded, 0) }

// Sent counts the requests that the peer can respond to.
func (c Counts) Sent() float64 { return c.Requests - c.Skipped }

// Ended counts the results and the canceled RPCs.
func (c Counts) Ended() float64 { return c.Completed() + c.Canceled }

// Completed counts the responses and the timeouts.
func (c Counts) Completed() float64 { return c.Responses + c.Timeouts }

// RespondedOrCanceled counts the requests to which the peer owes no response.
func (c Counts) RespondedOrCanceled() float64 { return c.Responses + c.Canceled }

// ErrorRate is the share of the results that blame the peer.
func (c Counts) ErrorRate() float64 { return c.FailedShare / max(c.Completed(), 1) }

func (c Counts) since(b Counts) Counts {
	return Counts{
		c.Requests - b.Requests, c.Skipped - b.Skipped, c.Responses - b.Responses, c.Timeouts - b.Timeouts, c.Canceled - b.Canceled,
		c.Failures - b.Failures, c.FailedShare - b.FailedShare, c.Blamed - b.Blamed, c.BlamedFirst - b.BlamedFirst,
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
	LastFailure, LastBlame error

	// AllSuccesses counts the RPCs that a call started with and that succeeded. BeatenPerSuccess is the usual number of
	// beaten RPCs for each prompt win. An outage has no prompt wins, so it does not change BeatenPerSuccess.
	AllSuccesses, BeatenPerSuccess float64

	// BeatenInARow is the part of Beaten since the peer's last response. It is kept apart from the ring
	// of buckets, because the hedges that a spare loses can push its probes out of the ring.
	BeatenInARow Durations

	latency, best float64 // logarithms: a moving average of the successes, and its minimum
	beaten        float64 // Beaten.N at the last prompt win
}

// Succeeded counts a successful RPC that a call started with. typical says whether the RPC's
// latency is comparable with that of other RPCs.
func (t *Totals) Succeeded(took time.Duration, typical bool) {
	const latencyWeight, oddsWeight = 16, 256 // of the moving averages
	const prompt = 1.6                        // as a logarithm: up to 5 times its best
	if s := &t.Successes; typical {
		s.Add(took)
		t.latency += (logOf(took) - t.latency) / min(s.N, latencyWeight)
		if s.N == 1 || t.latency < t.best {
			t.best = t.latency
		}
	}
	t.AllSuccesses++
	if !typical || logOf(took) <= t.best+prompt {
		t.BeatenPerSuccess += (t.Beaten.N - t.beaten - t.BeatenPerSuccess) / min(t.AllSuccesses, oddsWeight)
		t.beaten = t.Beaten.N
	}
}

// Best is the latency of the peer at its best, or next to nothing if that is unknown.
func (t *Totals) Best() time.Duration { return expOf(t.best) }
