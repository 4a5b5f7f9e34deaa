package health

import (
	"math"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/window"
)

// A request to a hung peer stays outstanding, times out, or is canceled. Any one of three checks
// makes the peer silent:
//
//   - leavesUnanswered counts the requests that are outstanding, and also those that have timed
//     out. Under light traffic, a single such request can suffice.
//   - mostlyTimesOut finds the timeouts that canceled RPCs hide from leavesUnanswered.
//   - suspiciouslyBeaten counts the canceled RPCs.

// leavesUnanswered reports whether the peer fails to respond to requests that are due, which are
// those that it has had enough time for. Canceled RPCs count as responses here, and timeouts do
// not.
//
// A window does not record which request a response belongs to. So the function finds the newest
// bucket with requests that are due, and credits that bucket with every response since it began. If
// even those responses are fewer than its requests, some of the requests are certainly unanswered.
// For example, at 100 requests in each bucket, the peer is silent if that bucket and the newer ones
// together have 99 responses or fewer.
func leavesUnanswered(w *window.Window, now time.Time) bool {
	// Every request in a bucket of this age has had at least Width to get a response.
	const dueAfter = 2 * window.Width

	// If the traffic stops, no later responses make up for a lost one, and a single loss would make
	// the peer silent. So a peer that responds to more than this share of the requests is excused.
	const maxResponseRate = 0.75

	var notDue window.Counts // the sum of the buckets that are younger than dueAfter
	for age, span := range w.Spans(now) {
		if age < dueAfter {
			notDue = span
			continue
		}
		// Skipped requests count against a peer that has sent no response, because a hung peer that
		// stays busy gets no other requests.
		requests, due := span.Requests, span.Requests-notDue.Requests
		if span.Responses > 0 { // the peer is alive, and an overload makes calls skip healthy peers
			requests, due = span.Sent(), span.Sent()-notDue.Sent()
		}
		if due > 0 {
			credited := span.RespondedOrCanceled()
			return credited < due && credited <= maxResponseRate*requests
		}
	}
	return false
}

// mostlyTimesOut reports whether the peer has several timeouts, and fewer responses. It ignores
// canceled RPCs, so that the few RPCs of a health check can reveal a hung peer whose other RPCs are
// all canceled.
func mostlyTimesOut(recent window.Counts) bool {
	return recent.Timeouts > 1 && recent.Timeouts > recent.Responses
}

// suspiciouslyBeaten detects a hung peer whose RPCs never time out, because they are beaten: other
// peers meet the quorum, and the call cancels the RPC. The function returns the number of beaten
// RPCs in the longest span that shows the peer to be hung, or 0 if no span does.
//
// The RPCs of a distant or unlucky peer are beaten too. The RPCs must therefore have had enough
// time, and there must be far more of them than is usual for the peer.
func suspiciouslyBeaten(w *window.Window, list baseline, now time.Time) (n float64) {
	const (
		minAge   = 20 * time.Second // of a span
		fairWait = 0.75             // a live peer sometimes responds in this share of its Best
	)
	var minWait time.Duration // the mean time that the RPCs must have had
	var minRun float64        // how many RPCs in a row must have been beaten
	switch {
	case w.AllSuccesses > 0:
		minWait = time.Duration(fairWait * float64(w.Best()))
		minRun = unlikelyRun(w.BeatenPerSuccess, w.AllSuccesses)
	case len(list.latencies) > 0:
		// The peer has never succeeded, so use the latencies of the other peers. An RPC gets this
		// much time only if its call waits for a hedge delay.
		minWait = slowedFactor * slices.Max(list.latencies)
		minRun = 2 * minResults
	default: // no latency is known, so nothing says how much time is enough
		return 0
	}
	for age, span := range w.Spans(now) {
		beaten := span.Beaten
		if span.Responses == 0 { // the run may have begun before the oldest bucket
			beaten = w.BeatenInARow
		}
		// The responses divide the beaten RPCs into runs, whose mean length must reach minRun. One
		// lucky response therefore does not clear the peer.
		runs := span.Responses + 1
		if age >= minAge && beaten.N >= minRun*runs && beaten.Mean() >= minWait {
			n = beaten.N
		}
	}
	return n
}

// unlikelyRun returns how many RPCs in a row must be beaten before bad luck is ruled out.
//
// A live peer takes a mean of m = beatenPerSuccess + 1 RPCs for each success. Treat that wait as
// exponential, so that it exceeds n with a chance of exp(-n/m). Since m is only an estimate from s
// successes, the chance is higher: (1 + n/(m×s))^-s. Set that to badLuck, and solve for n.
//
// For example, if a peer is usually beaten once for each success, the result is 1,998 after one
// success, about 20 after ten, and about 14 after a thousand.
func unlikelyRun(beatenPerSuccess, successes float64) float64 {
	const badLuck = 0.001
	return (beatenPerSuccess + 1) * successes * (math.Pow(badLuck, -1/successes) - 1)
}
