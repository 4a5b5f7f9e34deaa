package congestion

import "math"

const (
	initialLimit = 512 // for a peer that has not responded yet

	// The target is the time that a message may spend in flight. Normally it is most of the
	// deadline, so that a burst or a pause costs nothing. In an overload it is lower, which leaves
	// a request time to wait for room, or for a second step.
	normalTarget   deadlines = 0.7
	overloadTarget deadlines = 0.3

	// The target is at least this multiple of the base latency, which no limit can shorten.
	baseTargetFactor = 2

	// A limit of n gets headroom × √n more. That adds proportionally more to a small limit than to
	// a large one, so the nodes that share a peer tend toward equal shares. With more headroom, a
	// few small nodes could keep a shared queue full without reaching their limits, and so starve
	// a node that has reached its own.
	headroom = 0.5

	overloadGain = 0.5 // the share of a rise of the limit that applies in an overload

	noQueueFactor  = 1.2 // an RTT up to this multiple of the lowest RTT has met no queue
	minUtilization = 0.5 // with a smaller share of the estimate in flight, the peer is underused
)

// inFlightLimit is the congestion window: the number of responses that the peer gives within the
// target. For example, 50 responses in an RTT of 100 ms, and a target of 700 ms, give a limit of
// 350 plus the headroom.
type inFlightLimit struct {
	messages int
	minRTT   deadlines // of all samples
}

func newInFlightLimit() inFlightLimit {
	return inFlightLimit{messages: initialLimit, minRTT: deadlines(math.Inf(1))}
}

// update changes the limit, and reports whether the sample is application-limited. Such a sample
// shows how much this node has sent, and not how much the peer can serve.
func (l *inFlightLimit) update(s sample, base deadlines) (appLimited bool) {
	l.minRTT = min(l.minRTT, s.rtt)
	target := targetFor(base, s.overloaded)
	estimate := estimateLimit(s, target)
	var (
		metNoQueue = s.rtt <= noQueueFactor*l.minRTT
		underused  = float64(s.inFlight) < minUtilization*float64(estimate)
		// A lower limit would protect no deadline, so it is not worth a rejection.
		targetPastDeadline = target > 1 && !s.overloaded
		loadIsRising       = float64(s.inFlight) > equalLoads*float64(s.load)
	)
	appLimited = s.rtt <= target && (metNoQueue || underused || targetPastDeadline)
	switch {
	case appLimited:
		l.messages = max(l.messages, estimate)
	case loadIsRising && !s.overloaded:
		// The first responses of a peer that has become slower understate its rate. So each
		// response still makes room for one message. If that is too little, an overload follows.
		l.messages = max(estimate, min(l.messages, s.inFlight+s.responses))
	default:
		l.messages = estimate
	}
	return appLimited
}

func targetFor(base deadlines, overloaded bool) deadlines {
	if overloaded {
		return max(overloadTarget, baseTargetFactor*base)
	}
	return max(normalTarget, baseTargetFactor*base)
}

// estimateLimit returns the limit that one sample suggests.
func estimateLimit(s sample, target deadlines) int {
	n := min(float64(s.load)*float64(target)/float64(s.rtt), math.MaxInt32/2)
	estimate := int(n+headroom*math.Sqrt(n)) + 1
	if rise := estimate - s.limitAtSend; s.overloaded && rise > 0 {
		// A run of cheap messages makes the peer look faster than it is.
		return s.limitAtSend + int(overloadGain*float64(rise)) + 1
	}
	return estimate
}
