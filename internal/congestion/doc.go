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
// Below, T is the deadline. The limit starts at 512, and base is 0 while it is unknown.
//
//	when a message has waited to be sent for MaxQueueTime, usually T/4:      (controller.go)
//	    the peer is overloaded for the next 0.75T
//	    meanwhile, a message that the limit holds back has waited too long at once
//
//	when messages are sent, and those of two earlier sends are older than T + base:
//	    limit = min(limit, inFlight)                  // the peer hangs
//
//	when the RTT has stayed above 0.7T for 2T, and most requests timed out:  (timeouts.go)
//	    enter conservative mode for the next 20T      // other nodes may share the queue
//	when the RTT has stayed above 0.7T for 10T, and is at most T:
//	    leave conservative mode instead               // it has not helped
//
//	when responses arrive, unless this process was paused meanwhile:
//	    rtt  = the age of the last message that they respond to
//	    load = the messages in flight when that message was sent
//
//	    if the load differs 1.6-fold from that of the last comparison:       (baselatency.go)
//	        if the RTT has changed with it:  base = 0      // a queue
//	        if the RTT has not:              base = rtt    // a slow peer
//	    if base is 0 or the cap below, and an overload has had no comparison for a few T:
//	        base = rtt                       // a probe: the limit rises, and so does the load
//	    if overloaded:                       base = min(base, the overload's lowest RTT)
//	    if conservative and load > 2:        base = min(base, 0.35T)      // the cap
//	    if rtt > max(0.7T, 1.8 × base):      base = 0      // 1.2 × base if overloaded
//	    if overloaded and rtt > target:      base = 0      // a queue was mistaken for base
//
//	    target   = max(2 × base, 0.7T)       // 0.3T if overloaded           (limit.go)
//	    n        = load × target / rtt
//	    estimate = n + √n/2 + 1              // the root favors nodes with a small share
//	    if overloaded and estimate > limit:  estimate = halfway between the two
//	    harmless = rtt is near the lowest, or inFlight < estimate/2, or (target > T, not overloaded)
//	    if rtt ≤ target and harmless:        // application-limited: the peer could serve more
//	        limit = max(limit, estimate)
//	    else if the load is rising and not overloaded:
//	        limit = max(estimate, min(limit, inFlight before these responses))
//	    else:
//	        limit = estimate
//
//	    if slow responses have ended within T, as after a stall or a burst:  (undo.go)
//	        restore the earlier limit, and after a stall the earlier base too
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
// TestDeadline in package pipeline, and TestGoodput, TestNoNodeStarves and TestDo_Overload in
// package quorumrpc, with WAITLIST_FULL=1. Some rules matter only after minutes of overload, or
// with many nodes.
package congestion
