package health

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/seam"
)

// This file judges peers by the results of their requests. docs/operating.md states the thresholds.
const (
	minSample   = 20 // results
	minFailures = 5
	failingRate = 0.05
	idleAfter   = time.Minute // without traffic, a verdict expires

	slowFactor   = 10                   // times the latency of the other peers
	slowedFactor = 5                    // times theirs and the peer's own best
	latencyNoise = 5 * time.Millisecond // a smaller difference is never slow

	fairWait = 0.75 // share of its usual latency after which a peer responds at least now and then
)

// Results counts how the requests to a peer came out. Outside a fanout group, Canceled and Seconds are 0.
type Results struct {
	Successes, Failures, Canceled uint64
	Seconds                       float64 // that the successes took
}

// Plus returns the sum.
func (a Results) Plus(b Results) Results {
	return Results{a.Successes + b.Successes, a.Failures + b.Failures, a.Canceled + b.Canceled, a.Seconds + b.Seconds}
}

// Since returns the growth from earlier totals, or all of a if PeerUp has reset them.
func (a Results) Since(b Results) Results {
	if a.resetSince(b) {
		return a
	}
	return Results{a.Successes - b.Successes, a.Failures - b.Failures, a.Canceled - b.Canceled, a.Seconds - b.Seconds}
}

func (a Results) resetSince(b Results) bool {
	return a.Successes < b.Successes || a.Failures < b.Failures || a.Canceled < b.Canceled || a.Seconds < b.Seconds
}

// Completed counts the results that were not canceled.
func (a Results) Completed() uint64 { return a.Successes + a.Failures }

// ErrorRate is the share of failures among the completed results.
func (a Results) ErrorRate() float64 { return float64(a.Failures) / float64(max(a.Completed(), 1)) }

func (a Results) failing() bool { return a.Failures >= minFailures && a.ErrorRate() >= failingRate }

// conclusive reports whether a sample is large enough to say if its peer is failing.
func (a Results) conclusive() bool {
	return a.failing() || a.Completed() >= minSample && a.ErrorRate() < failingRate
}

func mean(seconds float64, n uint64) time.Duration {
	return time.Duration(seconds / float64(max(n, 1)) * float64(time.Second))
}

// Traffic is what the results of its requests show about a peer.
//
// Checks cut the results into samples. A sample stays open until it is conclusive, so frequent checks and thin traffic
// delay a verdict but do not make it noisy.
type Traffic struct {
	Record seam.Peer     // outside a group: only Requests, Successes, Failures and LastError
	Recent Results       // the last conclusive sample, unless it has expired
	Best   time.Duration // the lowest latency of any sample
	Others time.Duration // the latency that a slow peer was compared with
	Slowed bool          // it is slow and used to be fast, so it is not merely far away
	Idle   bool          // it has had no request lately

	sampleFrom          Results // the totals at which the open sample began
	cleanFrom           Results // the totals at the last check that found a new failure
	requestAt, resultAt time.Time
	won, lost           int64         // the group's hedges during the peer's streak of canceled RPCs
	fresh               Results       // since the last check
	latest              time.Duration // the mean latency of the fresh successes, falling to a quarter at most per check
	unanswered          uint64        // its canceled RPCs while it is hung; otherwise 0
}

// Total returns all results of the peer. t may be nil.
func (t *Traffic) Total() Results {
	if t == nil {
		return Results{}
	}
	return Results{t.Record.Successes, t.Record.Failures, t.Record.Canceled, t.Record.SuccessTime}
}

// latency returns the lower of two averages: a single stall inflates the moving one, and that of the sample is late to
// see a recovery.
func (t *Traffic) latency() (_ time.Duration, known bool) {
	return min(t.Record.Latency, mean(t.Recent.Seconds, t.Recent.Successes)), t.Recent.Successes >= minSample
}

// advance carries the peer's history over from the last check, and closes its sample if that is conclusive.
// won and lost are the group's hedges since then.
func (t *Traffic) advance(was *Traffic, now time.Time, won, lost int64) {
	if was == nil || t.Total().resetSince(was.Total()) {
		was = new(Traffic)
	}
	t.Recent, t.Best, t.sampleFrom, t.cleanFrom = was.Recent, was.Best, was.sampleFrom, was.cleanFrom
	t.requestAt, t.resultAt, t.won, t.lost = was.requestAt, was.resultAt, was.won+won, was.lost+lost
	if t.fresh = t.Total().Since(was.Total()); was.unanswered > 0 {
		t.unanswered = was.unanswered + t.fresh.Canceled
	}
	if t.latest = was.latest; t.fresh.Successes > 0 {
		t.latest = max(mean(t.fresh.Seconds, t.fresh.Successes), was.latest/4)
	}
	if t.Record.Requests != was.Record.Requests {
		t.requestAt = now
	}
	t.Idle = now.Sub(t.requestAt).Abs() > idleAfter
	if t.fresh.Completed() > 0 {
		streak := int64(t.Record.Streak) // a new one; the last check may be days older
		t.resultAt, t.won, t.lost = now, min(won, streak), min(max(lost, 0), streak)
	} else if now.Sub(t.resultAt).Abs() > idleAfter {
		t.Recent = Results{}
	}
	if t.fresh.Failures > 0 {
		t.cleanFrom = t.Total()
	}
	sample := t.Total().Since(t.sampleFrom)
	if !sample.conclusive() && t.Recent.failing() {
		sample = t.Total().Since(t.cleanFrom) // the last few failures of an outage must not delay the recovery
	}
	if streak := t.Record.FailureStreak; streak >= minFailures && t.fresh.Failures > 0 && !sample.failing() {
		sample = Results{Failures: streak} // nor must a long healthy past hide an outage
	}
	if sample.conclusive() {
		t.Recent, t.sampleFrom = sample, t.Total()
	}
	if latency, known := t.latency(); known && (t.Best == 0 || latency < t.Best) {
		t.Best = max(latency, 1)
	}
}

// judgeTraffic finds the peers that are hung, failing or slow. It follows judgeSilence, whose verdicts stand.
func (r *Report) judgeTraffic(last *Report) {
	won := int64(r.Hedges.Won - last.Hedges.Won)
	lost := int64(r.Hedges.Sent-last.Hedges.Sent) - won // negative if hedges that were in flight have won
	var latencies []time.Duration
	for _, p := range r.Peers {
		if t := p.Traffic; t != nil {
			was, _ := last.peer(p.Peer)
			if was.Down != nil && p.Down == nil {
				was.Traffic = nil
			}
			t.advance(was.Traffic, r.at, won, lost)
			if latency, known := t.latency(); known && r.Group {
				latencies = append(latencies, latency)
			}
		}
	}
	slices.Sort(latencies)
	for i := range r.Peers {
		p := &r.Peers[i]
		if p.Traffic == nil || p.State != OK {
			continue
		}
		slow := p.Traffic.judgeLatency(latencies) // even if another state wins, or Slowed would flicker
		switch {
		case p.Traffic.judgeHung(latencies, slow):
			p.State, p.Confirmed, p.Behind = Silent, true, p.Traffic.unanswered
		case p.Traffic.Recent.failing():
			p.State, p.Confirmed = Failing, true
		case slow:
			p.State, p.Confirmed = Slow, true
		}
	}
}

// judgeLatency reports whether the peer is slow. latencies are sorted, and include its own.
func (t *Traffic) judgeLatency(latencies []time.Duration) (slow bool) {
	own, known := t.latency()
	if !known || len(latencies) < 2 {
		return false
	}
	own = min(own, t.latest) // one stall inflates both averages of a spare, which gets few RPCs, for minutes

	// For a peer above the median, these are the two medians of the others. With the upper one, a local replica does
	// not make two remote ones slow. With the lower one, a far replica does not hide one that has slowed down.
	lower, upper := latencies[(len(latencies)-2)/2], latencies[(len(latencies)-1)/2]
	if exceeds(own, max(lower, t.Best), slowedFactor) {
		t.Slowed, t.Others = true, lower
		return true
	}
	t.Others = upper
	return exceeds(own, upper, slowFactor)
}

func exceeds(latency, other, factor time.Duration) bool {
	return latency/factor >= other && latency-other > latencyNoise
}

// judgeHung reports whether the peer has stopped responding before its RPCs are canceled.
//
// It then stays hung, unless it counts as slow, until it fails, responds in good time, or responds often enough for
// judgeLatency to judge it. A peer that has become very slow still wins a race now and then, which ends its streak, and
// would in time teach that such streaks are usual.
func (t *Traffic) judgeHung(latencies []time.Duration, slow bool) bool {
	var typical time.Duration
	if len(latencies) > 0 {
		typical = latencies[len(latencies)/2]
	}
	prompt := t.fresh.Successes > 0 && !exceeds(mean(t.fresh.Seconds, t.fresh.Successes), max(t.Best, typical), slowedFactor)
	// A far peer cannot clear itself, since its RPCs are canceled before it could respond even at its best.
	hopeless := t.Best == 0 || t.Record.Streak > 0 && float64(mean(t.Record.StreakTime, t.Record.Streak)) < fairWait*float64(t.Best)
	if t.Idle || prompt || t.fresh.Successes >= minSample && !slow || hopeless || t.fresh.Failures > 0 {
		t.unanswered = 0
	}
	if !t.Idle && len(latencies) > 0 && t.streakIsUnusual(typical) {
		t.unanswered = max(t.unanswered, t.Record.Streak)
		return true
	}
	return t.unanswered > 0 && !slow
}

// streakIsUnusual reports whether the peer's streak of canceled RPCs shows that it has stopped responding. A far replica
// and a spare have such streaks too, so the peer must have had many chances, and enough time in them.
func (t *Traffic) streakIsUnusual(typical time.Duration) bool {
	r := &t.Record
	won, lost := uint64(t.won), uint64(max(t.lost, 0))

	// A hedge starts late, so losing it means nothing, and any lost hedge may have gone to this peer. One that is
	// avoided also gets probes, which start on time.
	chances, waited := r.Streak, mean(r.StreakTime, r.Streak)
	if !r.Avoided {
		chances = excess(chances, lost)
	}
	if lost > 0 && won < r.Streak/2 {
		waited = typical // what an RPC gets that starts on time; the mean is distorted by hedges
	}
	if r.Successes == 0 {
		return chances >= minSample && won >= r.Streak/2 && waited > slowedFactor*typical
	}
	usualStreak := 1 + float64(r.Canceled-r.Streak)/float64(r.Successes)
	usualLatency := min(r.Latency, mean(r.SuccessTime, r.Successes))
	return float64(chances) >= minSample*usualStreak && float64(waited) >= fairWait*float64(usualLatency)
}
