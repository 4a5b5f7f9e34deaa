// Package health decides which peers of a list are unhealthy, and which lists are worst off. A
// state depends only on the list's windows, its links and the time. The debug page and the metrics
// adapters therefore agree, regardless of who reads them and when.
package health

import (
	"math"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/window"
)

// State is the health of a peer. A higher value is worse. If several states apply, the peer has the
// worst of them.
type State int8

// Lagging applies to watermark lists and to peers with a pipeline.Run, Slow to fanout groups, and
// the rest to all waiting lists.
const (
	OK State = iota
	Slow
	Lagging
	Failing
	Silent
	Down
)

func (s State) String() string {
	return [...]string{"ok", "slow", "lagging", "failing", "silent", "down"}[s]
}

const (
	minResults  = window.MinResults
	failingRate = 0.03

	// Every request in a bucket of this age has had at least Width to get a response.
	overdueAfter = 2 * window.Width
	beatenFor    = 20 * time.Second
	fairWait     = 0.75  // a live peer sometimes responds within this share of its best latency
	badLuck      = 0.001 // the chance that a live peer is beaten so often in a row

	slowFactor   = 10                   // times the latency of the other peers
	slowedFactor = 5                    // times theirs and the peer's own best
	latencyNoise = 5 * time.Millisecond // a smaller difference is never slow
)

// Verdict is the state of a peer with a window, and the figures behind it.
type Verdict struct {
	State      State
	Recent     window.Counts
	Unanswered float64 // recent requests without a response
	Blamed     bool    // it is failing by errors that blame the request
	LastError  error   // the last such error if Blamed; else the last that blames the peer
	LastBlame  error   // the last error that blames the request, in any State
	// Slowed reports that the peer is slow and used to be fast, so it is not merely distant. It may
	// be set even if the peer has a worse State than Slow.
	Slowed       bool
	Best, Others time.Duration // the latencies that it was compared with
}

// ErrorRate is the share of recent results that count against the peer.
func (v Verdict) ErrorRate() float64 {
	if v.Blamed {
		return v.Recent.ErrorRate() + v.Recent.Blamed/v.Recent.Completed()
	}
	return v.Recent.ErrorRate()
}

// baseline is what a peer is compared with: the recent results of all peers of its list.
type baseline struct {
	// blames is the highest share of a peer's responses that may blame the request before the peer
	// counts as failing.
	blames    float64
	latencies []time.Duration // sorted
}

func baselineOf(h *window.History, now time.Time) baseline {
	// Each peer is given doubt extra errors, so that a few lucky results do not set the standard.
	const doubt = 3
	var b baseline
	// seen and possible are two estimates of the best peer's error rate, in any class.
	seen, possible := 1.0, h.Calls.Recent(now).ErrorRate()
	for _, w := range h.Peers {
		c := w.Recent(now)
		seen = min(seen, (c.FailedShare+c.Blamed+doubt)/(c.Completed()+doubt))

		// A peer may look better than it is, because the calls that fail cancel their RPC to the
		// peer, or never call it.
		possible = min(possible, 1-c.Successes.N/max(c.Ended(), 1))
		if c.Successes.N >= minResults {
			b.latencies = append(b.latencies, c.Successes.Mean())
		}
	}
	b.blames = max(2*seen, possible) + 0.1
	slices.Sort(b.latencies)
	return b
}

// judge returns the state of a peer that is not down.
func judge(w *window.Window, list baseline, now time.Time) Verdict {
	c := w.Recent(now)
	v := Verdict{Recent: c, LastError: w.LastFailure, LastBlame: w.LastBlame, Best: w.Best()}
	for _, span := range w.Spans(now) {
		v.Unanswered = max(v.Unanswered, span.Requests-span.RespondedOrCanceled())
	}
	var slow bool
	slow, v.Slowed, v.Others = compareLatency(c.Successes, v.Best, list.latencies)
	switch beaten := beaten(w, list, now); {
	case overdue(w, now), c.Timeouts > max(c.Completed()/2, 1), beaten > 0:
		v.State, v.Unanswered = Silent, v.Unanswered+beaten
	case c.Failures >= minResults && c.ErrorRate() >= failingRate:
		v.State = Failing
	case c.BlamedFirst >= minResults && c.BlamedFirst/c.Ended() > list.blames:
		v.State, v.Blamed, v.LastError = Failing, true, w.LastBlame
	case slow:
		v.State = Slow
	}
	return v
}

// overdue reports whether the peer leaves requests without a response. It finds the newest bucket
// whose requests the peer has had enough time for. The peer is overdue only if all its responses
// since that bucket began are fewer than the requests of that bucket alone.
//
// An overload makes calls skip healthy peers, so a peer that responds is judged only by the
// requests that it was sent. Skipped requests do count against a peer that has sent no response,
// because a hung peer that stays busy gets no other requests.
func overdue(w *window.Window, now time.Time) bool {
	var fresh window.Counts
	for age, c := range w.Spans(now) {
		if age < overdueAfter {
			fresh = c
			continue
		}
		requests, due := c.Requests, c.Requests-fresh.Requests
		if c.Responses > 0 {
			requests, due = c.Sent(), c.Sent()-fresh.Sent()
		}
		if due > 0 {
			// The second test matters if the traffic has stopped, since all requests are then due.
			return c.RespondedOrCanceled() < due && c.RespondedOrCanceled() <= 0.75*requests
		}
	}
	return false
}

// beaten detects a hung peer whose RPCs never time out, because they are canceled when other peers
// meet the quorum. Such an RPC is called beaten. The function returns the number of beaten RPCs if
// they show that the peer is hung, and 0 otherwise.
//
// The RPCs of a distant or unlucky peer are beaten too. The RPCs must therefore have had enough
// time, and there must be far more of them than is usual for the peer.
func beaten(w *window.Window, list baseline, now time.Time) (n float64) {
	var enough time.Duration
	var unlikely float64
	switch seen := w.AllSuccesses; {
	case seen > 0:
		// The fewer successes the odds are based on, the longer a run of beaten RPCs is plausible.
		enough = time.Duration(fairWait * float64(w.Best()))
		unlikely = (w.BeatenPerSuccess + 1) * seen * (math.Pow(badLuck, -1/seen) - 1)
	case len(list.latencies) > 0:
		// The peer has never won, so use the latencies of the other peers. An RPC gets this much
		// time only if its call waits for a hedge delay.
		enough, unlikely = slowedFactor*slices.Max(list.latencies), 2*minResults
	default:
		return 0
	}
	for age, c := range w.Spans(now) {
		if c.Responses == 0 {
			c.Beaten = w.BeatenInARow
		}
		if age >= beatenFor && c.Beaten.N >= unlikely*(c.Responses+1) && c.Beaten.Mean() >= enough {
			n = c.Beaten.N
		}
	}
	return n
}

// compareLatency compares a peer's successes with the sorted latencies of its list, which include
// its own.
func compareLatency(own window.Durations, best time.Duration, all []time.Duration) (slow, slowed bool, others time.Duration) {
	if own.N < minResults || len(all) < 2 {
		return false, false, 0
	}
	exceeds := func(other, factor time.Duration) bool {
		return own.Mean()/factor >= other && own.Mean()-other > latencyNoise
	}
	// For a peer above the median, lower and upper are the two medians of the other peers.
	// Comparing with upper keeps a local replica from making two remote replicas look slow.
	// Comparing with lower keeps a distant replica from hiding a replica that has slowed down.
	lower, upper := all[(len(all)-2)/2], all[(len(all)-1)/2]
	if exceeds(max(lower, best), slowedFactor) {
		return true, true, lower
	}
	return exceeds(upper, slowFactor), false, upper
}
