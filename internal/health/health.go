// Package health decides which peers of a list are unhealthy, and which lists are worst off. A
// state depends only on the list's windows, its links and the time. The debug page and the metrics
// adapters therefore agree, regardless of who reads them and when.
//
// Report.judge decides the state of a peer in three steps:
//
//  1. judgeWindow judges the results of the peer's recent requests, which [window.Counts]
//     describes. The peers of a log have no window, and start with the state that logReader sets.
//  2. If the peer has a connection, Conn.revise combines that state with the connection's.
//  3. A peer that PeerDown has marked is Down, whatever the other steps have found.
package health

import (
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
	minResults = window.MinResults

	slowFactor   = 10                   // times the latency of the other peers
	slowedFactor = 5                    // times theirs and the peer's own best
	latencyNoise = 5 * time.Millisecond // a smaller difference is never slow
)

// Evidence is the figures behind the state of a peer with a window. It is immutable.
type Evidence struct {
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

var noEvidence = new(Evidence)

// ErrorRate is the share of recent results that count against the peer.
func (v *Evidence) ErrorRate() float64 {
	if v.Blamed {
		return v.Recent.ErrorRate() + v.Recent.Blamed/v.Recent.Completed()
	}
	return v.Recent.ErrorRate()
}

// baseline is what a peer is compared with: the recent results of all peers of its list.
type baseline struct {
	maxBlameRate float64
	latencies    []time.Duration // sorted; the mean of each peer that has enough successes
}

func baselineOf(h *window.History, now time.Time) baseline {
	if len(h.Peers) == 0 { // as for a log: no peer will be compared
		return baseline{}
	}
	b := baseline{maxBlameRate: maxBlameRate(h, now)}
	for _, w := range h.Peers {
		if successes := w.Recent(now).Successes; successes.N >= minResults {
			b.latencies = append(b.latencies, successes.Mean())
		}
	}
	slices.Sort(b.latencies)
	return b
}

// judgeWindow returns the state that follows from the results of a peer's requests.
func judgeWindow(w *window.Window, list baseline, now time.Time) (State, *Evidence) {
	recent := w.Recent(now)
	v := &Evidence{Recent: recent, LastError: w.LastFailure, LastBlame: w.LastBlame, Best: w.Best()}
	// A span may include responses to requests from before it began, so each span gives only a
	// lower bound.
	for _, span := range w.Spans(now) {
		v.Unanswered = max(v.Unanswered, span.Requests-span.RespondedOrCanceled())
	}
	beaten := suspiciouslyBeaten(w, list, now)
	v.Unanswered += beaten

	var slow bool
	slow, v.Slowed, v.Others = compareLatency(recent.Successes, v.Best, list.latencies)
	switch {
	case leavesUnanswered(w, now) || mostlyTimesOut(recent) || beaten > 0:
		return Silent, v
	case failsOften(recent):
		return Failing, v
	case blamesRequestsOften(recent, list):
		v.Blamed, v.LastError = true, w.LastBlame
		return Failing, v
	case slow:
		return Slow, v
	}
	return OK, v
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
