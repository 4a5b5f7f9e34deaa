// Package congestion is the overload control behind pipeline's Options.Deadline. A [Controller]
// decides how many messages may be in flight to one peer, and how long the others may wait to be
// sent. It reads no clock and takes no lock.
//
// # Algorithm
//
// The limit is the number of responses that the peer gives within a target latency. The hard part
// is to tell a peer with a queue, which needs a lower limit, from a peer that is merely slow. The
// round-trip time (RTT) that a peer has without a queue is its base latency.
//
// All times below are shares of the deadline, so 0.7 is 700 ms if the deadline is a second.
//
//	when a message has waited too long to be sent:                     (controller.go)
//	    the peer is overloaded for the next 0.75
//	    while it is, no message may wait for room in the window
//
//	when a batch is sent, and two earlier batches are older than 1 + base:
//	    limit = min(limit, messages in flight)       // the peer hangs
//
//	when the RTT has been above 0.7 for a time of 2:                   (timeouts.go)
//	    if most requests timed out, enter conservative mode for the next 20
//
//	when responses arrive, unless this process was paused meanwhile:
//	    rtt  = the age of the last message that they respond to
//	    load = the messages in flight when that message was sent
//
//	    if the load has risen or fallen by a factor of 1.6:            (baselatency.go)
//	        if the RTT has changed with it:  base = 0       // a queue
//	        if the RTT has not:              base = rtt     // a slow peer
//	    if base is 0, and an overload has lasted without such a change of the load:
//	        base = rtt                               // a probe, which raises the load
//	    in an overload:  base = min(base, the overload's lowest RTT, which drifts up)
//	    in conservative mode, if load > 2:           base = min(base, 0.35)
//	    if the RTT is above 0.7 and far above base:  base = 0
//
//	    target   = max(2 × base, 0.7), or in an overload max(2 × base, 0.3)   (limit.go)
//	    n        = load × target / rtt
//	    estimate = n + √n / 2 + 1                    // in an overload, half of a rise counts
//	    if rtt ≤ target, and either rtt is near the lowest RTT, or under estimate / 2 is in flight,
//	    or target > 1 without an overload:
//	        limit = max(limit, estimate)             // the sample is application-limited
//	    else if the load is rising without an overload:
//	        limit = max(estimate, min(limit, messages in flight before these responses))
//	    else:
//	        limit = estimate
//
//	    if a stall or a short burst is over:                           (undo.go)
//	        restore the limit from before it, and after a stall the base latency too
//
// # Relatives
//
// Like TCP Vegas, the controller infers a queue from delay. Vegas takes the lowest RTT for the base
// latency, and aims at a few queued packets. Here the target is a share of the deadline, since a
// queue below that fails no request. A target near the lowest RTT would also throttle a store that
// has become slower, and would let two nodes that share a peer starve a third.
//
// Like BBR, it multiplies a delivery rate by a time, probes with a higher load, and lets no
// application-limited sample lower its estimate. It does not space out its messages, and never
// drains the queue to measure the base latency.
//
// Like CoDel, it judges the sender's queue by waiting time and not by length, and tolerates a
// burst but not a standing queue. CoDel drops what has waited. Here the list rejects new requests
// instead, because peers that each dropped different messages would form no quorum.
//
// # Changing it
//
// Each rule has a row in this package's tests. To see what a change does to a cluster, run
// TestDeadline in package pipeline, and TestGoodput and TestNoNodeStarves in package quorumrpc,
// with WAITLIST_FULL=1. Some rules matter only after minutes of overload, or with many nodes.
package congestion
