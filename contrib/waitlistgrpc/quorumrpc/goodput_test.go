package quorumrpc_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// A script is a load on three replicas, with the default timeout. Its times are in seconds.
// bench/RESULTS.md has the figures that the scripts log.
type script struct {
	name        string
	store       storeModel
	quiet, rate float64 // calls a second, before and after the onset; a quiet of 0 means rate
	deadline    float64 // of each call's context, if it has one
	maxInFlight int
	latecomers  int  // further nodes that begin to call halfway through
	twoSteps    bool // each call is a read and then a write

	capacity float64 // calls a second, or 0 if the replicas can serve the load
	costly   float64 // only the kinds of call below this count; 0 means all
	atLeast  float64 // percent of the capacity, or else of the successes without a limit

	// slots is the size of the semaphore on each calling node, in the runs that have one.
	slots int
}

const onset, end = 4, 16

// A storeModel makes the store of one replica, which says how long a call takes.
type storeModel func() func(storeCall) float64

// storeCall is what a store knows of a call. All replicas see the same kind, from 0 to 1.
type storeCall struct {
	now, kind float64
	rng       *rand.Rand
}

// taking returns a store without a queue.
func taking(f func(storeCall) float64) storeModel { return func() func(storeCall) float64 { return f } }

func fixed(seconds float64) storeModel { return taking(func(storeCall) float64 { return seconds }) }

func tail(median, p99 float64) storeModel {
	const p99Deviations = 2.326
	return taking(func(c storeCall) float64 {
		return median * math.Pow(p99/median, c.rng.NormFloat64()/p99Deviations)
	})
}

// pool returns a store with a queue before its workers. Like finite.Server, it also serves the
// calls that nobody awaits any more. A call that needs no work bypasses the queue.
func pool(workers int, work func(storeCall) float64) storeModel {
	return func() func(storeCall) float64 {
		busyUntil := make([]float64, workers)
		return func(c storeCall) float64 {
			cost := work(c)
			if cost == 0 {
				return 0.001
			}
			first := slices.Index(busyUntil, slices.Min(busyUntil))
			busyUntil[first] = max(busyUntil[first], c.now) + cost
			return busyUntil[first] - c.now
		}
	}
}

func serial(perSecond float64) storeModel {
	return pool(1, func(storeCall) float64 { return 1 / perSecond })
}

func (a storeModel) plus(b storeModel) storeModel {
	return func() func(storeCall) float64 {
		f, g := a(), b()
		return func(c storeCall) float64 { return f(c) + g(c) }
	}
}

func pick(first bool, a, b float64) float64 {
	if first {
		return a
	}
	return b
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// slotsFor applies the formula of docs/overload.md to the replicas as they are before the onset.
// The rate is what a node sends, but at most its share of what they can serve. The round trip is
// the mean without a queue. Both are those of whole operations, and count the cheap calls too.
func slotsFor(rate, roundTrip float64) int {
	return finite.RecommendedLimit(rate, timeout, seconds(roundTrip))
}

// A quorumCall calls a method through the node with that index.
type quorumCall func(ctx context.Context, node int, method, request string) error

func (c *cluster) startQuorumRPC() quorumCall {
	nodes := c.start(abc...)
	return func(ctx context.Context, node int, method, request string) error {
		m := nodes[node].write
		if method == "read" {
			m = nodes[node].read
		}
		_, err := m.Do(ctx, say(request))
		return err
	}
}

// startUnary is the baseline: a unary RPC to each replica, with the same timeout and no limit.
func (c *cluster) startUnary() quorumCall {
	c.serverOptions = append(c.serverOptions, grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		request, host := say(""), metadata.ValueFromIncomingContext(s.Context(), ":authority")[0]
		if err := s.RecvMsg(request); err != nil {
			return err
		}
		if err := c.serve(s.Context(), c.hosts[host], "", request.Value); err != nil {
			return err
		}
		return s.SendMsg(say(host))
	}))
	c.start(abc...)
	var conns []*grpc.ClientConn
	for _, address := range addressesOf(abc...) {
		conn, err := grpc.NewClient(address, c.dialOptions()...)
		require.NoError(c, err)
		c.Cleanup(func() { conn.Close() })
		conns = append(conns, conn)
	}
	return func(ctx context.Context, _ int, method, request string) error {
		deadline, ok := ctx.Deadline()
		if !ok {
			deadline = time.Now().Add(timeout)
		}
		results := make(chan error, len(conns))
		for _, conn := range conns {
			go func() {
				ctx, cancel := context.WithDeadline(context.Background(), deadline)
				defer cancel()
				results <- conn.Invoke(ctx, "/Store/"+method, say(request), say(""))
			}()
		}
		return cmp.Or(<-results, <-results) // a replica fails only at the deadline
	}
}

// useStores gives each host a store, whose time counts from began. A request is its own kind.
func (c *cluster) useStores(newStore storeModel, began time.Time) {
	var mu sync.Mutex
	stores, rng := map[*host]func(storeCall) float64{}, rand.New(rand.NewPCG(1, 0))
	c.serve = func(ctx context.Context, h *host, _, request string) error {
		kind, err := strconv.ParseFloat(request, 64)
		mu.Lock()
		if stores[h] == nil {
			stores[h] = newStore()
		}
		took := stores[h](storeCall{time.Since(began).Seconds(), kind, rng})
		mu.Unlock()
		return cmp.Or(err, sleep(ctx, seconds(took).Round(time.Millisecond)))
	}
}

// play returns the successes of all calls or, in an overload, those from the onset to the end. If
// slots is not 0, each node rejects an operation while it has that many in flight.
func (s script) play(t *testing.T, start func(*cluster) quorumCall, slots int) (successes float64) {
	run(t, func(c *cluster) {
		c.config.MaxInFlight = s.maxInFlight
		began := time.Now().Add(time.Second) // when the nodes have connected
		c.useStores(s.store, began)
		call := start(c)
		semaphores := make([]chan struct{}, 1+s.latecomers)
		for node := range semaphores {
			semaphores[node] = make(chan struct{}, cmp.Or(slots, math.MaxInt))
		}
		l := &load{cluster: c, call: func(turn int) error {
			ctx, node, kind := context.Background(), 0, rand.New(rand.NewPCG(2, uint64(turn))).Float64()
			if s.deadline > 0 {
				var cancel func()
				ctx, cancel = context.WithTimeout(ctx, seconds(s.deadline))
				defer cancel()
			}
			if time.Since(began) >= seconds(end/2) {
				node = turn % (1 + s.latecomers)
			}
			select {
			case semaphores[node] <- struct{}{}:
				defer func() { <-semaphores[node] }()
			default:
				return errors.New("the semaphore is full")
			}
			if s.twoSteps {
				if err := call(ctx, node, "read", fmt.Sprint(kind)); err != nil {
					return err
				}
			}
			if err := call(ctx, node, "write", fmt.Sprint(kind)); err != nil || kind < cmp.Or(s.costly, 1) {
				return err
			}
			return errors.New("a cheap call does not count")
		}}
		before := l.offer(cmp.Or(s.quiet, s.rate), seconds(onset)).succeeded
		successes = float64(l.offer(s.rate, seconds(end-onset)).succeeded)
		time.Sleep(timeout + seconds(s.deadline))
		if s.capacity == 0 {
			successes += float64(before + l.succeeded.Load())
		}
	})
	return successes
}

// playAll judges each script. A quick run has only those whose names are in short.
func playAll(t *testing.T, scripts []script, short ...string) {
	for _, s := range scripts {
		t.Run(s.name, func(t *testing.T) {
			if quick.UnderRace() || quick.Enabled() && !slices.Contains(short, s.name) {
				t.Skip("it takes too many calls")
			}
			t.Parallel()
			best := s.capacity * (end - onset)
			if s.capacity == 0 {
				unlimited := s
				unlimited.maxInFlight = math.MaxInt
				best = unlimited.play(t, (*cluster).startQuorumRPC, 0)
			}
			percent := func(start func(*cluster) quorumCall, slots int) float64 { return 100 * s.play(t, start, slots) / best }
			got := percent((*cluster).startQuorumRPC, 0)
			assert.GreaterOrEqual(t, got, s.atLeast)
			if testing.Verbose() { // unary RPCs take several times as long to simulate
				t.Logf("%s: quorumrpc %.0f%%, unary RPCs %.0f%%", s.name, got, percent((*cluster).startUnary, 0))
			}
			if s.slots == 0 {
				return
			}
			withSemaphore := percent((*cluster).startQuorumRPC, s.slots)
			if s.capacity > 0 { // a semaphore helps only in an overload
				assert.GreaterOrEqual(t, withSemaphore, 90.0, "quorumrpc behind a semaphore")
			}
			if testing.Verbose() {
				t.Logf("%s: behind a semaphore of %d, quorumrpc %.0f%%, unary RPCs %.0f%%",
					s.name, s.slots, withSemaphore, percent((*cluster).startUnary, s.slots))
			}
		})
	}
}

func TestGoodputOfHealthyReplicas(t *testing.T) {
	var (
		someLate  = taking(func(c storeCall) float64 { return pick(c.kind < 0.05, 3*c.rng.Float64(), 0.005) })
		someNever = taking(func(c storeCall) float64 { return pick(c.kind < 0.2, 2, 0.005) })
		turnsSlow = taking(func(c storeCall) float64 { return pick(c.now < onset, 0.005, 0.5) })
		pauses    = taking(func(c storeCall) float64 { return 0.005 + max(0, 0.5-math.Mod(c.now+1, 3)) })
		commits   = taking(func(c storeCall) float64 { return 0.5 - math.Mod(c.now, 0.25) })
		busy      = pool(16, func(c storeCall) float64 { return c.rng.ExpFloat64() * 16 * 0.4 / 400 })
		patient   = taking(func(c storeCall) float64 { return 0.5 + 2*c.rng.Float64() })
		slowsDown = taking(func(c storeCall) float64 { return 0.005 + 0.85*min(max(c.now-onset, 0)/2, 1) })
	)
	playAll(t, []script{
		{name: "long tail", store: tail(0.02, 0.5), rate: 1500, atLeast: 96},
		{name: "wide tail", store: tail(0.1, 0.9), rate: 400, atLeast: 98},
		// Runs give 97% to 100%. Mistaking the late calls for a queue gives about 50% or less.
		{name: "some are late", store: someLate, rate: 400, atLeast: 95},
		{name: "some never succeed", store: someNever, rate: 400, atLeast: 98},
		{name: "all are slow", store: fixed(0.5), rate: 1500, atLeast: 97},
		{name: "turns slow", store: turnsSlow, rate: 400, atLeast: 98},
		{name: "pauses", store: pauses, rate: 400, atLeast: 98},
		{name: "commits", store: commits, rate: 1500, atLeast: 90},
		{name: "busy", store: busy, rate: 400, atLeast: 98},
		{name: "surge", store: tail(0.15, 0.3), quiet: 5, rate: 1500, atLeast: 97},
		{name: "patient", store: patient, rate: 50, deadline: 5, atLeast: 90},
		{name: "patient with MaxInFlight", store: patient, rate: 50, deadline: 5, maxInFlight: 200, atLeast: 100},
		// The order of simultaneous events decides how soon the limit starts to rise, so runs give
		// 60% to 79%. A limit that ignores the base latency gives under 40%. The bound lies between
		// the two.
		{name: "slows down to the timeout", store: slowsDown, rate: 400, slots: slotsFor(400, 0.005), atLeast: 50},
		{name: "sudden load on very slow replicas", store: fixed(0.8), rate: 2000, atLeast: 75},
	}, "some are late", "patient with MaxInFlight")
}

// Two of the nodes just fit into the capacity, so they could keep the queue full by themselves.
func TestNoNodeStarvesInAMildOverloadOfSlowReplicas(t *testing.T) {
	const capacity, times = 20.0, 1.35
	scene(t, "three nodes", false, func(c *cluster) {
		c.useStores(pool(2, func(storeCall) float64 { return 2 / capacity }), time.Now())
		nodes := c.start(abc...)
		successes := make([]atomic.Int64, len(nodes))
		l := &load{cluster: c, call: func(turn int) error {
			err := nodes[turn%len(nodes)].put("0")
			if err == nil {
				successes[turn%len(nodes)].Add(1)
			}
			return err
		}}
		for minute := range 4 {
			l.offer(times*capacity, time.Minute)
			for i, n := range nodes {
				share := float64(successes[i].Swap(0)) / (60 * capacity / 3)
				assert.Greater(c, share, 0.5, "node %s in minute %d", n.name, minute)
			}
		}
	})
}

func TestGoodputOfOverloadedReplicas(t *testing.T) {
	const n = 100
	var (
		workers    = pool(4, func(c storeCall) float64 { return c.rng.ExpFloat64() * 4 / n })
		slows      = pool(1, func(c storeCall) float64 { return pick(c.now < onset, 0.05, 1) / n })
		costly     = pool(1, func(c storeCall) float64 { return pick(c.kind < 0.5, 1.0/n, 0) })
		costlyPool = pool(4, func(c storeCall) float64 { return pick(c.kind < 0.5, c.rng.ExpFloat64()*4/n, 0) })
	)
	scripts := []script{
		{name: "one worker", store: serial(n), slots: slotsFor(n, 0.01), atLeast: 90},
		{name: "four workers", store: workers, slots: slotsFor(n, 0.04), atLeast: 85},
		{name: "with a tail", store: serial(n).plus(tail(0.02, 0.5)), slots: slotsFor(n, 0.062), atLeast: 85},
		{name: "distant", store: serial(n).plus(fixed(0.2)), slots: slotsFor(n, 0.21), atLeast: 80},
		{name: "slow", store: serial(n).plus(fixed(0.45)), slots: slotsFor(n, 0.46), atLeast: 30},
		{name: "slows down", store: slows, quiet: 10 * n, slots: slotsFor(10*n, 0.0005), atLeast: 90},
		{name: "with MaxInFlight", store: serial(n), maxInFlight: n / 4, slots: slotsFor(n, 0.01), atLeast: 60},
		{name: "latecomers", store: serial(n), latecomers: 2, slots: slotsFor(n/3.0, 0.01), atLeast: 50},
		{name: "two steps", store: serial(2 * n), twoSteps: true, deadline: 1, slots: slotsFor(n, 0.01), atLeast: 40},
		{name: "costly among cheap", store: costly, quiet: n, rate: 20 * n, costly: 0.5, slots: slotsFor(2*n, 0.0055), atLeast: 85},
		{name: "costly among cheap with a tail", store: costly.plus(tail(0.01, 0.15)), quiet: n, rate: 6 * n, costly: 0.5, atLeast: 60},
		{name: "costly among cheap with four workers", store: costlyPool, quiet: n, rate: 20 * n, costly: 0.5, atLeast: 70},
	}
	for i, s := range scripts {
		scripts[i].capacity, scripts[i].quiet, scripts[i].rate = n, cmp.Or(s.quiet, n/2), cmp.Or(s.rate, 10*n)
	}
	playAll(t, scripts, "with a tail")
}
