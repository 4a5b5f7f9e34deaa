package health

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/window"
)

// failsOften reports whether the peer has too many errors that blame the peer.
func failsOften(recent window.Counts) bool {
	const failingRate = 0.03
	return recent.Failures >= minResults && recent.ErrorRate() >= failingRate
}

// blamesRequestsOften reports whether the peer has too many errors that blame the request. Such
// errors are normal if all peers return them, as for a key that does not exist. But a peer that
// returns far more of them than the best peer has a fault of its own, such as a full disk.
func blamesRequestsOften(recent window.Counts, list baseline) bool {
	return recent.BlamedFirst >= minResults && recent.BlamedFirst/recent.Ended() > list.maxBlameRate
}

// maxBlameRate returns the highest share of a peer's RPCs that may blame the request before the
// peer is failing. It uses two estimates of the best peer's rate of errors, in any class:
//
//   - observed is the lowest rate among the peers.
//   - possible allows for a peer that looks better than it is, because the calls that fail cancel
//     their RPC to the peer, or never call it. Any of its RPCs that is not among its Successes may
//     hide an error. But only calls that fail hide errors in this way, so their share is a cap.
//
// For example, if no call fails, and the best peer has no error in 97 responses, observed is 3%,
// possible is 0, and the result is 16%. If 97 more calls fail at the other peers and cancel their
// RPC to the best peer, possible is 50%, and the result is 60%.
func maxBlameRate(h *window.History, now time.Time) float64 {
	const (
		// These errors are added to each peer, so that a few lucky results do not set the standard.
		extraErrors = 3

		// Healthy peers differ by chance, so the limit is well above the estimates.
		factor, margin = 2, 0.1
	)
	observed, possible := 1.0, 1.0
	for _, w := range h.Peers {
		recent := w.Recent(now)
		errors := recent.FailedShare + recent.Blamed
		observed = min(observed, (errors+extraErrors)/(recent.Completed()+extraErrors))
		possible = min(possible, 1-recent.Successes.N/max(recent.Ended(), 1))
	}
	possible = min(possible, h.Calls.ErrorRate(now))
	return max(factor*observed, possible) + margin
}
