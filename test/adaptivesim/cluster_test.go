package adaptivesim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

var (
	errOutage = errors.New("unavailable")
	errShed   = errors.New("too many requests")
)

func classify(err error) waitlist.Class {
	if err == errShed {
		return 1
	}
	return 0
}

type job struct {
	ctx       context.Context
	work, lag float64
	skippable bool // its cancellation reaches the queue
	done      chan struct{}
}

// sample is one measured call.
type sample struct{ began, latency, rpcs, weight float64 }

// cluster is one run of a scene.
type cluster struct {
	scene
	policy string
	seed   uint64
	start  time.Time

	mu       sync.Mutex
	queues   [][]job
	busy     []int
	samples  []*sample
	failures int
	rpcs     []int
	regained []int // the numbers of the calls that reached replica 0 after it healed
	back     float64
}

func (c *cluster) now() float64                     { return float64(time.Since(c.start)) / float64(c.tick) }
func (c *cluster) span(ticks float64) time.Duration { return time.Duration(ticks * float64(c.tick)) }

// serveLocked hands queued jobs to idle workers. Work that has started is never saved by cancellation.
func (c *cluster) serveLocked(r int) {
	for c.busy[r] < c.workers && len(c.queues[r]) > 0 {
		j := c.queues[r][0]
		c.queues[r] = c.queues[r][1:]
		if j.skippable && !c.deaf && j.ctx.Err() != nil {
			continue
		}
		c.busy[r]++
		h := c.fault(r, c.now())
		time.AfterFunc(c.span(h.pause+j.work*max(1, h.slow)), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			time.AfterFunc(c.span(j.lag), func() { close(j.done) })
			c.busy[r]--
			c.serveLocked(r)
		})
	}
}

// rpc draws its luck from the seed, the call and the replica, so that all policies meet the same.
func (c *cluster) rpc(ctx context.Context, call, r int, s *sample) error {
	rng := rand.New(rand.NewPCG(c.seed<<32+uint64(call), uint64(r+1)*0x9e3779b97f4a7c15))
	h := c.fault(r, c.now())
	j := job{ctx, s.weight * math.Exp(rng.NormFloat64()*c.spread), roundTrip + h.far, rng.IntN(2) == 0 || c.skipsCanceled, make(chan struct{})}
	if rng.IntN(50) == 0 {
		j.work *= 10
	}
	var err error
	c.mu.Lock()
	if s.rpcs++; s.began >= c.from {
		c.rpcs[r]++
	}
	if r == 0 && c.healed > 0 && c.now() > c.healed && math.IsInf(c.back, 1) {
		c.regained = append(c.regained, call)
		if n := len(c.regained); n > 30 && call-c.regained[n-31] <= 50 { // 90% of its fair share
			c.back = c.now() - c.healed
		}
	}
	switch luck := rng.Float64(); {
	case luck < h.drop:
	case luck < h.drop+h.fail:
		if err = errOutage; h.shed {
			err, j.lag = errShed, j.lag/10
		}
		time.AfterFunc(c.span(j.lag+luck/100), func() { close(j.done) })
	case rand.New(rand.NewPCG(c.seed<<32+uint64(call), 2)).Float64() < c.cached:
		time.AfterFunc(c.span(j.lag+luck/10), func() { close(j.done) })
	case h.stuck:
	default:
		c.queues[r] = append(c.queues[r], j)
		c.serveLocked(r)
	}
	c.mu.Unlock()
	select {
	case <-j.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// choose returns the zones of a call in order of preference. Without zones, each replica is its own.
func (c *cluster) choose(rng *rand.Rand) [][]int {
	first, order := rng.IntN(c.replicas/c.zone), rng.Perm(c.width)
	if c.ordered {
		first = 0
		slices.Sort(order)
	}
	if c.sharded {
		first -= first % c.width
	}
	var front, back [][]int
	for _, i := range order {
		zone, ill := make([]int, c.zone), false
		for k := range zone {
			zone[k] = ((first+i)*c.zone + k) % c.replicas
			ill = ill || c.fault(zone[k], c.now()) != health{}
		}
		if ill && c.policy == "oracle" {
			back = append(back, zone)
		} else {
			front = append(front, zone)
		}
	}
	return append(front, back...)
}

func (c *cluster) call(g *fanout.Group[int], n int, zones [][]int) {
	opts := fanout.Options[int, int]{Need: c.need, CancelUnused: true, Classify: classify}
	switch c.policy {
	case "never":
		opts.Hedge = waitlist.Forever
	case "tuned":
		opts.Hedge = c.span(c.tunedHedge)
	case "oracle": // knows which replicas are sick, and the best fixed delay
		opts.Hedge = c.span(c.oracleHedge)
	case "adaptive":
		opts.Adaptive = true
		opts.Hedge = c.span(c.firstHedge)
	}
	if c.zone > 1 {
		var parts []waitlist.Quorum
		for _, zone := range zones {
			parts = append(parts, waitlist.All(g.Roster().IDs(zone...)...))
		}
		opts.Need, opts.Quorum = 0, waitlist.AtLeastOf(c.need, parts...)
	}
	s := &sample{began: c.now(), weight: 1}
	if rand.New(rand.NewPCG(c.seed<<32+uint64(n), 1)).Float64() < c.costly {
		s.weight = c.weight
	}
	_, err := fanout.Call(context.Background(), g, slices.Concat(zones...),
		func(ctx context.Context, r int) (int, error) { return 0, c.rpc(ctx, n, r, s) }, opts)
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.latency = c.now() - s.began; s.began >= c.from {
		c.samples = append(c.samples, s)
		if err != nil {
			c.failures++
		}
	}
}

// result has the latencies of all calls, failed or not. work is the RPCs, each by the weight of its call, as a multiple of
// the fewest possible. back is how long replica 0 took to regain its traffic. The shares are those of the calls that
// reached the first and the last replica.
type result struct{ p50, p99, p999, ok, rpcs, work, back, firstShare, lastShare float64 }

func (r result) String() string {
	return fmt.Sprintf("p50 %6.1f p99 %6.1f p99.9 %6.1f ok %6.2f%% rpcs %.2f work %.2f first %.2f last %.2f back %.0f",
		r.p50, r.p99, r.p999, 100*r.ok, r.rpcs, r.work, r.firstShare, r.lastShare, r.back)
}

// gap returns the time from call n to the next. Bursts are periodic, and other arrivals are Poisson.
func (c *cluster) gap(n int, rng *rand.Rand) float64 {
	switch {
	case (n+1)%c.burst != 0:
		return 0
	case c.burst > 1:
		return float64(c.burst) / c.rate
	case c.now() >= 1000 && c.now() < 3000:
		return rng.ExpFloat64() / (c.rate * c.spike)
	}
	return rng.ExpFloat64() / c.rate
}

// simulate sends open-loop traffic through independent groups that share the replicas.
func simulate(t *testing.T, s scene, policy string, seed uint64) *cluster {
	c := &cluster{scene: s.withDefaults(), policy: policy, seed: seed}
	c.queues, c.busy, c.rpcs = make([][]job, c.replicas), make([]int, c.replicas), make([]int, c.replicas)
	if c.healed > 0 {
		c.back = math.Inf(1)
	}
	synctest.Test(t, func(*testing.T) {
		c.start = time.Now()
		groups := make([]*fanout.Group[int], c.groups)
		for i := range groups {
			groups[i] = fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: c.span(c.deadline)}})
			defer groups[i].List().Close()
		}
		rng := rand.New(rand.NewPCG(seed, 0))
		for n := 0; c.now() < c.to; n++ {
			go c.call(groups[rng.IntN(c.groups)], n, c.choose(rng))
			time.Sleep(c.span(c.gap(n, rng)) + 1) // never 0, so that calls start in the same order in every run
		}
		time.Sleep(c.span(1000 * timeout)) // the queues drain
	})
	return c
}

func (c *cluster) result() result {
	r, n := summarize(c.samples), float64(len(c.samples))
	r.ok, r.back = 1-float64(c.failures)/n, c.back
	r.firstShare, r.lastShare = float64(c.rpcs[0])/n, float64(c.rpcs[c.replicas-1])/n
	var done, needed float64
	for _, s := range c.samples {
		done, needed = done+s.weight*s.rpcs, needed+s.weight*float64(c.need*c.zone)
	}
	r.work = done / needed
	return r
}

// summarize returns the latencies and the RPCs per call.
func summarize(samples []*sample) result {
	var latencies []float64
	n, rpcs := float64(len(samples)), 0.0
	for _, s := range samples {
		latencies, rpcs = append(latencies, s.latency), rpcs+s.rpcs
	}
	slices.Sort(latencies)
	at := func(q float64) float64 { return latencies[int(q*n)] }
	return result{p50: at(0.5), p99: at(0.99), p999: at(0.999), rpcs: rpcs / n}
}
