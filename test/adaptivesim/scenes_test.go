package adaptivesim

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Times are in ticks. A tick is the median service time: a millisecond, unless the scene says otherwise.
const (
	timeout    = 1000
	roundTrip  = 0.5
	tunedHedge = 4 // about the 95th percentile of a healthy call, in most scenes
)

// health is the state of a replica at some time. The zero value is healthy.
type health struct {
	slow  float64 // multiplies the service time
	far   float64 // adds to the round trip
	pause float64 // nothing is served for so long
	drop  float64 // share of requests that are never answered
	stuck bool    // only cached requests are answered
	fail  float64 // share of requests that fail at once
	shed  bool    // those failures come ten times as fast and blame the request, as a 429 may
}

type fault func(replica int, now float64) health

// during gives some replicas, or all, a health for a time.
func during(from, to float64, h health, replicas ...int) fault {
	return func(r int, now float64) health {
		if now >= from && now < to && (replicas == nil || slices.Contains(replicas, r)) {
			return h
		}
		return health{}
	}
}

func sick(h health, replicas ...int) fault { return during(1000, math.Inf(1), h, replicas...) }

// gcPauses stops one of three replicas, in turn, for 100 ticks in every 500.
func gcPauses(r int, now float64) health {
	if int(now/500)%3 != r {
		return health{}
	}
	return health{pause: max(0, 100-math.Mod(now, 500))}
}

// outage hangs all replicas from tick 1000 to 5000. Replica 1 does not come back.
func outage(r int, now float64) health {
	if now >= 1000 && (now < 5000 || r == 1) {
		return health{drop: 1}
	}
	return health{}
}

// creep adds a tick to the round trip of replica 0 in every 500.
func creep(r int, now float64) health {
	if r != 0 {
		return health{}
	}
	return health{far: now / 500}
}

// rollingRestart hangs one of 30 replicas at a time, for 500 ticks each.
func rollingRestart(r int, now float64) health {
	return sick(health{drop: 1}, int(now/500)*7%30)(r, now)
}

// farSpare makes replica 0 drop a quarter of its requests, and puts replica 2 far away.
func farSpare(r int, _ float64) health { return [...]health{{drop: 0.25}, {}, {far: 15}}[r] }

// hungBesideFar hangs replica 0, whose only substitute is far away.
func hungBesideFar(r int, now float64) health {
	if r == 2 {
		return health{far: 60}
	}
	return sick(health{drop: 1}, 0)(r, now)
}

// scene is a cluster, its traffic and its fault. See withDefaults for the zero values.
type scene struct {
	name                    string
	replicas, width, need   int  // a call needs need of width neighbors on a ring of replicas
	zone                    int  // replicas in a zone; if set, width and need count zones
	sharded                 bool // the replica sets do not overlap
	ordered                 bool // callers prefer the lowest replicas, instead of shuffling
	deaf                    bool // cancellation saves no queued work, instead of half
	skipsCanceled           bool // cancellation saves all queued work, instead of half
	workers, groups         int
	tick                    time.Duration
	rate                    float64 // calls in a tick
	spike                   float64 // multiplies the rate from tick 1000 to 3000
	burst                   int     // calls that arrive together
	deadline                float64 // of each call
	spread                  float64 // standard deviation of the logarithm of the service time
	costly, weight          float64 // share of calls that are weight times the work, on every replica
	cached                  float64 // share of calls that every replica serves without queuing
	from, to                float64 // calls that start in between are measured
	fault                   fault
	healed                  float64 // when replica 0 recovers
	tunedHedge, oracleHedge float64 // the 95th percentile of a healthy call, and the best fixed delay
	firstHedge              float64 // Adaptive's Hedge, used until a group has learned a delay
	want                    bounds
}

// bounds are the most that Adaptive may show. Zero is no bound, except that 0.1% of the calls may then fail.
type bounds struct{ p50, p99, p999, failures, rpcs, work, back, firstShare, lastShare float64 }

var scenes = []scene{
	{name: "healthy", want: bounds{p99: 8.5, p999: 14, rpcs: 2.12}},
	{name: "slow", fault: sick(health{slow: 20}, 0), want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "hung", fault: sick(health{drop: 1}, 0), want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "failing", fault: sick(health{fail: 1}, 0), want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "gc", fault: gcPauses, want: bounds{p99: 11, p999: 28, rpcs: 2.15}},
	{name: "network", fault: sick(health{far: 18}), oracleHedge: 22,
		want: bounds{p99: 42, p999: 55, rpcs: 2.15}},
	{name: "busy", workers: 2, rate: 1.9, to: 5000, oracleHedge: timeout,
		want: bounds{p99: 90, p999: 120, rpcs: 2.25}},
	{name: "after-spike", workers: 2, rate: 1.9, spike: 1.5, from: 10_000, to: 12_000, oracleHedge: timeout,
		want: bounds{p99: 90, p999: 120, rpcs: 2.25}},
	{name: "after-stall", workers: 1, rate: 0.8, deaf: true, from: 14_000, to: 16_000, oracleHedge: timeout,
		fault: during(1000, 1050, health{pause: 2000}),
		want:  bounds{p99: 150, p999: 200, rpcs: 2.3}},
	{name: "recovers", fault: during(1000, 4000, health{slow: 20}, 0), healed: 4000,
		want: bounds{p99: 15, p999: 35, rpcs: 2.15, back: 500}},
	{name: "far", fault: during(0, math.Inf(1), health{far: 30}, 0),
		want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "far-last", ordered: true, fault: during(0, math.Inf(1), health{far: 30}, 2),
		want: bounds{p99: 20, p999: 40, rpcs: 2.15, lastShare: 0.12}},
	{name: "locality", ordered: true, want: bounds{p99: 8.5, p999: 14, rpcs: 2.12, lastShare: 0.12}},
	{name: "quiet-hung", groups: 1, rate: 0.001, to: 3e6, fault: during(1e6, 2e6, health{drop: 1}, 0), healed: 2e6,
		want: bounds{p99: 15, p999: 35, rpcs: 2.15, back: 100_000}},
	{name: "ring-2of3", replicas: 12, rate: 3, to: 3500, fault: sick(health{slow: 20}, 0),
		want: bounds{p99: 10, p999: 28, rpcs: 2.15}},
	{name: "ring-1of3", replicas: 12, need: 1, rate: 3, to: 3500, fault: sick(health{slow: 20}, 0),
		want: bounds{p99: 7, p999: 10, rpcs: 1.12}},
	{name: "zones", replicas: 9, zone: 3, to: 5000, fault: sick(health{drop: 1}, 0),
		want: bounds{p99: 28, p999: 52, rpcs: 6.7}},
	{name: "hot-hung", groups: 1, workers: 64, rate: 30, from: 50, to: 250, fault: during(100, 250, health{drop: 1}, 0),
		want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "lossy", to: 5000, width: 5, replicas: 5, need: 1, fault: sick(health{drop: 0.15}),
		want: bounds{p99: 18, p999: 35, rpcs: 1.3}},
	{name: "after-outage", ordered: true, rate: 0.2, from: 5000, to: 15_000, fault: outage,
		want: bounds{p99: 23, p999: 150, rpcs: 2.25}},
	{name: "slow-service", tick: 50 * time.Millisecond, from: 1, to: 4000, fault: during(0, 4000, health{drop: 1}, 0),
		want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "born-slow", ordered: true, workers: 32, fault: during(0, math.Inf(1), health{slow: 10}, 0),
		want: bounds{p50: 2.5, p99: 20, p999: 40, rpcs: 2.15}},
	{name: "creeping", ordered: true, from: 4000, to: 11_000, fault: creep,
		want: bounds{p50: 2.5, p99: 20, p999: 40, rpcs: 2.15}},
	{name: "mixed-costs", ordered: true, workers: 16, costly: 0.1,
		want: bounds{p50: 2.5, p99: 60, p999: 120, rpcs: 2.2, lastShare: 0.2}},
	{name: "two-hung", replicas: 5, width: 5, need: 3, to: 4000, fault: sick(health{drop: 1}, 0, 1),
		want: bounds{p99: 24, p999: 45, rpcs: 3.3}},
	{name: "flaky", ordered: true, to: 4000, fault: sick(health{fail: 0.5}, 0),
		want: bounds{p99: 18, p999: 40, rpcs: 2.26}},
	{name: "fast-service", tick: 50 * time.Microsecond, to: 4000, fault: sick(health{drop: 1}, 0),
		want: bounds{p99: 20, p999: 40, rpcs: 2.15}},
	{name: "rolling", replicas: 30, zone: 10, rate: 0.3, to: 7000, fault: rollingRestart,
		want: bounds{p99: 45, p999: 75, rpcs: 23}},
	{name: "far-spare", ordered: true, to: 4000, fault: farSpare, want: bounds{p99: 80, p999: 120, rpcs: 2.35}},
	{name: "one-shard", replicas: 18, sharded: true, workers: 1, rate: 5.4, deaf: true, from: 14_000, to: 15_000, oracleHedge: timeout,
		fault: during(1000, 1050, health{pause: 1200}, 0, 1, 2), want: bounds{p99: 150, p999: 200, rpcs: 2.3}},
	{name: "herding", need: 1, groups: 32, workers: 1, rate: 1.8, deaf: true, from: 20_000, to: 26_000, oracleHedge: timeout,
		fault: during(1000, 1050, health{pause: 1200}), want: bounds{p99: 150, p999: 200, rpcs: 1.2}},
	// The replicas stall for 5 s, and the measurement starts a minute after the stall began.
	{name: "many-quiet-groups", tick: 50 * time.Millisecond, need: 1, groups: 60, workers: 1, rate: 1.8, spread: 0.1, deadline: 20,
		skipsCanceled: true, from: 2400, to: 4800, fault: during(1200, 1250, health{pause: 100}), want: bounds{failures: 0.03}},
	// All groups start together, and the measurement starts a minute later. Twice the 99th
	// percentile of the latency is above a third of the deadline, so the Hedge is that third.
	{name: "quiet-cold-start", tick: 500 * time.Millisecond, need: 1, groups: 2000, workers: 8, rate: 12, spread: 0.1, deadline: 10,
		skipsCanceled: true, from: 120, to: 360, firstHedge: 3.3},
	{name: "cache-hits", cached: 0.6, workers: 1, rate: 2.1, deaf: true, from: 20_000, to: 22_000, oracleHedge: timeout,
		fault: during(1000, 1050, health{pause: 1200}), want: bounds{p99: 150, p999: 200, rpcs: 2.3}},
	{name: "fast-rejections", need: 1, to: 4000, fault: sick(health{fail: 1, shed: true}, 0), want: bounds{p99: 12, firstShare: 0.38}},
	{name: "hung-beside-far", fault: hungBesideFar, want: bounds{p99: 78, rpcs: 2.15}},
	{name: "bursts", burst: 100, workers: 16, rate: 0.5, to: 15_000, want: bounds{p99: 9, rpcs: 2.15}},
	{name: "bursts-1of3", burst: 100, need: 1, groups: 1, workers: 8, rate: 0.5, to: 15_000, want: bounds{p99: 9, rpcs: 1.15}},
	{name: "narrow", spread: 0.1, tunedHedge: 1.8, workers: 16, want: bounds{p99: 3.8, rpcs: 2.12}},
	{name: "wide-tail", tick: 80 * time.Millisecond, spread: 1.1, deadline: 12.5, groups: 1, workers: 1000, rate: 8, from: 50, to: 800,
		fault: during(0, math.Inf(1), health{far: -roundTrip}), want: bounds{failures: 0.01, rpcs: 2.25}},
	{name: "busy-with-cache", tick: 80 * time.Millisecond, cached: 0.5, deadline: 25, groups: 1, workers: 2, rate: 4.3, from: 200, to: 900,
		want: bounds{failures: 0.25, rpcs: 2.13}},
	{name: "heavy-queries", costly: 0.05, weight: 40, workers: 32, want: bounds{work: 1.15}},
	{name: "several-hung", replicas: 7, width: 7, need: 1, ordered: true, groups: 1, workers: 64, rate: 20, from: 50, to: 250,
		fault: during(100, 250, health{drop: 1}, 0, 1, 2), want: bounds{p99: 20, p999: 40, rpcs: 1.25}},
	{name: "far-shard", replicas: 12, sharded: true, to: 4000, fault: during(0, math.Inf(1), health{far: 30}, 0, 1, 2),
		want: bounds{p99: 45, rpcs: 2.15}},
	{name: "tight-deadline", need: 1, ordered: true, spread: 0.1, deadline: 3, to: 4000, fault: sick(health{drop: 1}, 0),
		want: bounds{failures: 0.03}},
	{name: "tight-and-busy", spread: 0.1, deadline: 4, rate: 3, deaf: true, to: 3000, want: bounds{failures: 0.1, rpcs: 2.35}},
	{name: "hung-disk", ordered: true, cached: 0.25, groups: 1, workers: 32, rate: 4, from: 200, to: 1500,
		fault: during(200, math.Inf(1), health{stuck: true}, 0), want: bounds{p50: 10, p99: 25, rpcs: 2.8}},
	{name: "cheap-reads", tick: 10 * time.Millisecond, replicas: 5, width: 5, need: 1, groups: 1, workers: 2, rate: 5, from: 100, to: 1500,
		spread: 0.1, costly: 0.03, weight: 0.05, fault: during(0, math.Inf(1), health{far: -roundTrip}),
		want: bounds{p50: 1.5, p99: 10, rpcs: 1.15}},
}

func (s scene) withDefaults() scene {
	s.replicas, s.width, s.need = cmp.Or(s.replicas, 3), cmp.Or(s.width, 3), cmp.Or(s.need, 2)
	s.workers, s.groups, s.zone = cmp.Or(s.workers, 4), cmp.Or(s.groups, 4), cmp.Or(s.zone, 1)
	s.tick, s.rate, s.spike = cmp.Or(s.tick, time.Millisecond), cmp.Or(s.rate, 1), cmp.Or(s.spike, 1)
	s.from, s.to, s.oracleHedge = cmp.Or(s.from, 1000), cmp.Or(s.to, 8000), cmp.Or(s.oracleHedge, tunedHedge)
	s.burst, s.spread, s.weight = cmp.Or(s.burst, 1), cmp.Or(s.spread, 0.5), cmp.Or(s.weight, 20)
	s.deadline, s.tunedHedge = cmp.Or(s.deadline, timeout), cmp.Or(s.tunedHedge, tunedHedge)
	if s.fault == nil {
		s.fault = sick(health{})
	}
	return s
}
