package congestion

import "math"

const (
	// The weight of a new sample is smoothing × responses / load, up to maxWeight. The average thus
	// covers about a third of an RTT, however the responses are split into frames.
	smoothing = 3
	maxWeight = 0.5

	equalLoads    = 1.2 // two loads up to this ratio count as equal
	distinctLoads = 1.6 // two loads from this ratio on are far enough apart to give a gradient

	// The gradient is the relative change of the RTT, divided by the relative change of the load.
	// It is 1 behind a queue, and 0 without one. A gradient between these bounds is inconclusive.
	maxFlatGradient  = 0.25
	minQueueGradient = 0.6

	// The base latency is stale once the RTT exceeds it by this factor. Both factors are below
	// baseTargetFactor, so that a queue is noticed before it has grown to the target.
	staleFactor         = 1.8
	overloadStaleFactor = 1.2

	// minRTTDrift is the share by which the lowest RTT of an overload rises in each deadline, since
	// the peer may have become slower.
	minRTTDrift = 0.1

	// maxConservativeBase is the highest base latency that does not raise the normal target.
	maxConservativeBase = normalTarget / baseTargetFactor

	// starvedLoad is too low to have filled a queue. If requests time out even so, other nodes are
	// the cause, and conservative mode would leave the peer to those nodes forever.
	starvedLoad = 2

	// How long an overload lasts before a probe. If the RTT exceeds the deadline, the unit is the
	// RTT instead, so that a long queue has time to drain.
	firstProbeAfter deadlines = 1 // if neither a queue nor a base latency has been found
	nextProbeAfter  deadlines = 4
)

// baseLatency estimates the RTT that the peer has without a queue. Behind a queue, twice as many
// messages in flight take twice as long. If the load changes and the RTT does not, that RTT is the
// base latency, and a lower limit would only cost throughput.
//
// A limit that has converged keeps the load constant, and so leaves nothing to compare. In a
// lasting overload, the estimator therefore probes: it assumes that the RTT is the base latency.
// The limit then rises, and the next samples show whether the assumption was right.
//
// A queue that other nodes have filled looks like base latency too. If each node believed that,
// all would raise their limits without end. So in an overload, the base latency is at most the
// lowest RTT of that overload. That only slows the rise. Conservative mode ends it, unless the RTT
// stays slow but within the deadline: see timeoutMonitor.
type baseLatency struct {
	latency  deadlines // the estimate, or 0 if it is unknown
	sawQueue bool      // some gradient has shown a queue

	smoothed  point // the moving average of the samples
	reference point // the earlier average that the next gradient starts from

	// Of the current overload.
	minRTT        deadlines // infinite without an overload
	probeProgress float64   // a probe is due above 1
}

// point is a load, and the RTT under that load.
type point struct {
	load float64
	rtt  deadlines
}

func (b *baseLatency) update(s sample) {
	if b.smoothed == (point{}) {
		first := point{float64(s.load), s.rtt}
		*b = baseLatency{smoothed: first, reference: first, minRTT: deadlines(math.Inf(1))}
	}
	weight := min(smoothing*float64(s.responses)/float64(s.load), maxWeight)
	b.smoothed.load += weight * (float64(s.load) - b.smoothed.load)
	b.smoothed.rtt += deadlines(weight) * (s.rtt - b.smoothed.rtt)
	b.trackOverload(s)

	switch gradient, known := b.nextGradient(); {
	case known && gradient > minQueueGradient:
		b.latency, b.sawQueue = 0, true
	case known && gradient < maxFlatGradient:
		b.latency = b.smoothed.rtt
	case b.probeProgress > 1 && !b.isMeasured():
		b.latency, b.probeProgress = b.smoothed.rtt, 0
	}
	b.latency = min(b.latency, b.minRTT)
	if s.conservative && s.load > starvedLoad {
		b.latency = min(b.latency, maxConservativeBase)
	}
	if b.isStale(s.overloaded) {
		b.latency = 0
	}
}

// isMeasured reports whether the estimate comes from an RTT. The cap of conservative mode does not,
// so a probe may replace the cap. Otherwise the cap could outlast the mode: it keeps the limit too
// low for a normal load, and the constant load at that limit brings no gradient.
func (b *baseLatency) isMeasured() bool {
	return b.latency != 0 && b.latency != maxConservativeBase
}

// isStale reports whether the RTT has outgrown the estimate. It tolerates any RTT within the normal
// target, which fails no request. With group commit, for example, the RTT can double without a
// queue.
//
// In an overload, however, it tolerates no RTT above the current target. The limit keeps the load
// constant there, so no gradient may come, and an estimate that is really a queue would last as
// long as the overload.
func (b *baseLatency) isStale(overloaded bool) bool {
	highest := staleFactor * b.latency
	if overloaded {
		highest = overloadStaleFactor * b.latency
	}
	outgrown := b.smoothed.rtt > max(highest, normalTarget)
	return outgrown || b.smoothed.rtt > targetFor(b.latency, overloaded)
}

// trackOverload updates minRTT and probeProgress.
func (b *baseLatency) trackOverload(s sample) {
	if !s.overloaded {
		b.minRTT, b.probeProgress = deadlines(math.Inf(1)), 0
		return
	}
	if b.latency == 0 {
		b.minRTT *= 1 + minRTTDrift*s.gap
	}
	// The average trails a sudden rise, and a single sample may be low by chance.
	b.minRTT = min(b.minRTT, max(b.smoothed.rtt, s.rtt))
	b.probeProgress = max(b.probeProgress+b.probeStep(s), 0)
}

// probeStep returns how far a sample advances probeProgress.
func (b *baseLatency) probeStep(s sample) float64 {
	elapsed := s.gap / max(s.rtt, 1)
	switch {
	case b.latency > 0:
		return float64(elapsed / nextProbeAfter)
	case !b.sawQueue:
		return float64(elapsed / firstProbeAfter)
	default:
		// Each probe lengthens the queue for a moment. So probes are rare while the RTT is just
		// above its target, and an RTT below the target takes progress back.
		excess := min(s.rtt/overloadTarget-1, 1)
		return float64(excess * elapsed / nextProbeAfter)
	}
}

// nextGradient returns the gradient from the reference to the average, if their loads differ
// enough. The average then becomes the reference, and the wait for a probe starts again.
func (b *baseLatency) nextGradient() (gradient float64, known bool) {
	from, to := b.reference, b.smoothed
	switch ratio := max(from.load, to.load) / min(from.load, to.load); {
	case ratio <= equalLoads: // any change of the RTT has another cause
		b.reference.rtt = to.rtt
	case ratio >= distinctLoads:
		b.reference, b.probeProgress = to, 0
		return relativeChange(from.rtt, to.rtt) / relativeChange(from.load, to.load), true
	}
	return 0, false
}

// relativeChange returns the change between two positive numbers, as a share of the larger.
func relativeChange[F ~float64](from, to F) float64 { return float64((to - from) / max(from, to)) }
