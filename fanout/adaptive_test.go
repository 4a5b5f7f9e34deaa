package fanout_test

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// When no hedge helps, a group sends this many, one for every 10 calls, and one for every 32 that leave a spare idle.
const burst = 20

// reader makes adaptive calls, one at a time, to peers that take a millisecond unless the test says otherwise.
type reader struct {
	*cluster
	latency map[string]time.Duration
	errs    map[string]error
}

func withReader(t *testing.T, name string, test func(*testing.T, reader)) {
	withReaderOf(t, name, fanout.Config{}, test)
}

func withReaderOf(t *testing.T, name string, cfg fanout.Config, test func(*testing.T, reader)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			test(t, reader{newCluster(t, cfg), map[string]time.Duration{}, map[string]error{}})
		})
	})
}

// read makes n calls that must succeed, and returns the RPCs to each peer.
func (r reader) read(n int, peers string, opts options) map[string]int {
	var mu sync.Mutex
	rpcs := map[string]int{}
	opts.Adaptive, opts.Classify = true, classify
	for range n {
		_, err := fanout.Call(r.t.Context(), r.Group, split(peers), func(ctx context.Context, peer string) (int, error) {
			mu.Lock()
			rpcs[peer]++
			mu.Unlock()
			return r.respond(ctx, peer)
		}, opts)
		require.NoError(r.t, err)
		synctest.Wait()
	}
	return rpcs
}

// succeedsWithin makes one call with a deadline.
func (r reader) succeedsWithin(limit time.Duration, opts options) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	_, err := fanout.Call(ctx, r.Group, split("abc"), r.respond, opts)
	return err == nil
}

func (r reader) respond(ctx context.Context, peer string) (int, error) {
	err := r.errs[peer]
	return 1, cmp.Or(sleep(ctx, max(time.Millisecond, r.latency[peer])), err)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// failuresAt makes n calls, one every gap, each with a deadline and its own latencies. It returns how many fail.
func (r reader) failuresAt(n int, gap, limit time.Duration, peers string, need int, latency func(call int, peer string) time.Duration) int {
	var calls sync.WaitGroup
	var failures atomic.Int64
	for i := range n {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(r.t.Context(), limit)
			defer cancel()
			if _, err := fanout.Call(ctx, r.Group, split(peers), func(ctx context.Context, peer string) (int, error) {
				return 1, sleep(ctx, max(time.Millisecond, latency(i, peer)))
			}, options{Need: need, Adaptive: true, CancelUnused: true}); err != nil {
				failures.Add(1)
			}
		})
		time.Sleep(gap)
	}
	calls.Wait()
	return int(failures.Load())
}

// hanging returns latencies by which these peers never respond.
func hanging(peers string) func(int, string) time.Duration {
	return func(_ int, peer string) time.Duration { return time.Duration(strings.Count(peers, peer)) * time.Hour }
}

func TestAdaptive_Rescue(t *testing.T) {
	const ms = time.Millisecond
	opts := options{Adaptive: true, CancelUnused: true}
	withReader(t, "saves a burst that meets a hung peer", func(t *testing.T, r reader) {
		r.read(50, "abc", opts)
		assert.Zero(t, r.failuresAt(quick.FullOrShort(1000, 100), 0, 10*ms, "abc", 2, hanging("a")))
	})
	withReader(t, "saves the calls that a near peer drops, although the spare is far", func(t *testing.T, r reader) {
		quick.Skip(t)
		assert.Zero(t, r.failuresAt(2000, ms, 200*ms, "abc", 2, func(call int, peer string) time.Duration {
			if peer == "a" && call%4 == 0 {
				return time.Hour
			}
			return map[string]time.Duration{"c": 20 * ms}[peer]
		}))
	})
	withReader(t, "gets past several preferred peers that hang at once", func(t *testing.T, r reader) {
		quick.Skip(t)
		r.read(50, "abcdefg", options{Need: 1, CancelUnused: true})
		assert.Zero(t, r.failuresAt(600, ms/20, 12*ms, "abcdefg", 1, hanging("abc")))
	})
	withReader(t, "saves a lone caller whose expensive reads have spent the budget", func(t *testing.T, r reader) {
		quick.Skip(t)
		read := func(a, b, c time.Duration) bool {
			r.latency["a"], r.latency["b"], r.latency["c"] = a, b+1, c+2
			defer synctest.Wait()
			return r.succeedsWithin(time.Second, opts)
		}
		for round := range 10 {
			for i := range 300 + round {
				latency := ms
				if i >= 200 && i%3 == 0 {
					latency = 30 * ms
				}
				require.True(t, read(latency, latency, latency))
			}
			assert.True(t, read(time.Hour, ms, ms), "round %d", round)
		}
	})
	withReader(t, "stops for a lone caller while all peers are too slow", func(t *testing.T, r reader) {
		quick.Skip(t)
		r.read(50, "abc", opts)
		r.failuresAt(400, 250*ms, 200*ms, "abc", 2, hanging("abc"))
		assert.Less(t, r.Stats().HedgesSent, uint64(100))
	})
	withReader(t, "stops while all peers hang", func(t *testing.T, r reader) {
		quick.Skip(t)
		r.read(50, "abc", opts)
		r.failuresAt(1000, ms, 200*ms, "abc", 2, hanging("abc"))
		assert.Less(t, r.Stats().HedgesSent, uint64(200))
	})
	withReader(t, "does not add to the load of a shard whose peers are all slow", func(t *testing.T, r reader) {
		quick.Skip(t)
		r.latency["x"], r.latency["y"], r.latency["z"] = time.Second, time.Second, time.Second
		for range 400 {
			r.read(2, "abc", opts)
			r.read(1, "xyz", opts)
		}
		assert.InDelta(t, burst+400/10+400/32, r.Stats().HedgesSent, 2)
	})
}

func TestAdaptive_Order(t *testing.T) {
	for name, opts := range map[string]options{"alone": {}, "CancelUnused": {CancelUnused: true}, "Equal": {Equal: equal}} {
		withReader(t, "a hung peer goes last until it recovers, even if it is then the slowest/"+name, func(t *testing.T, r reader) {
			quick.Skip(t)
			assert.Less(t, r.read(100, "abc", opts)["c"], 5)
			r.latency["a"] = time.Hour
			assert.Less(t, r.read(100, "abc", opts)["a"], 10)
			assert.True(t, r.Stats().Peers[0].Avoided)
			r.latency["a"] = 1500 * time.Microsecond
			r.read(300, "abc", opts)
			assert.Equal(t, 100, r.read(100, "abc", opts)["a"])
			assert.False(t, r.Stats().Peers[0].Avoided)
		})
	}
	withReader(t, "a distant peer goes last although the near peer has recently stalled", func(t *testing.T, r reader) {
		r.latency["a"] = 10 * time.Millisecond
		for _, latency := range []time.Duration{0, time.Second, 0} {
			r.latency["b"] = latency
			r.read(1, "ab", options{Need: 2})
		}
		assert.Zero(t, r.read(10, "ab", options{Need: 1, CancelUnused: true})["a"])
	})
	for _, pause := range []time.Duration{0, 2 * time.Second} { // a pause makes probes due by time
		cfg := fanout.Config{Options: waitlist.Options{TrackPeers: true}}
		withReaderOf(t, "a peer goes last if only the spare recovers from a long slowdown/"+pause.String(), cfg, func(t *testing.T, r reader) {
			opts := options{Need: 1, Hedge: time.Second, CancelUnused: true}
			r.latency["a"], r.latency["b"] = 100*time.Millisecond, 99*time.Millisecond
			r.read(50, "ba", opts)
			r.latency["a"], r.latency["b"] = 10*time.Millisecond, 0
			rpcs := 0
			for range 150 {
				time.Sleep(pause)
				rpcs += r.read(1, "ab", opts)["a"]
			}
			assert.Less(t, rpcs, 75, "most reads must go to the spare")
		})
	}
	withReader(t, "an avoided peer is called if the quorum needs it", func(t *testing.T, r reader) {
		r.errs["a"] = errOutage
		assert.Less(t, r.read(100, "abc", options{})["a"], 10)
		r.errs["a"], r.errs["b"] = nil, errOutage
		assert.Equal(t, 1, r.read(1, "abc", options{})["a"])
	})
	withReader(t, "errors that blame the request do not count", func(t *testing.T, r reader) {
		r.errs["a"] = errConflict
		assert.Equal(t, 100, r.read(100, "abc", options{})["a"])
	})
	withReader(t, "a sick peer takes its zone with it", func(t *testing.T, r reader) {
		r.latency["b"] = time.Hour
		assert.Less(t, r.read(100, "acebdf", options{Zone: pairs, CancelUnused: true})["a"], 10)
	})
	// An RPC that shares the caller's deadline may return before the call has concluded. A slow OnEnd makes sure of that.
	slowEnd := fanout.Config{Options: waitlist.Options{OnEnd: func(waitlist.Ended) { time.Sleep(time.Nanosecond) }}}
	for i, cfg := range []fanout.Config{{}, {}, slowEnd, slowEnd} {
		withReaderOf(t, "a hung peer goes last even if no hedge can meet the deadline", cfg, func(t *testing.T, r reader) {
			quick.Skip(t)
			opts := options{Need: 1 + i%2, Adaptive: true, CancelUnused: true}
			r.read(50, "abc", opts)
			r.latency["a"], r.latency["b"], r.latency["c"] = time.Hour, 1500*time.Microsecond, 1500*time.Microsecond
			failures := 0
			for range 600 { // past two trials
				if !r.succeedsWithin(2500*time.Microsecond, opts) {
					failures++
				}
			}
			assert.LessOrEqual(t, failures, 3)
		})
	}
	scenario(t, "the fewest peers of a joint quorum", func(t *testing.T, c *cluster) {
		q := waitlist.AllOf(waitlist.Majority(c.ids("abc")...), waitlist.Majority(c.ids("def")...))
		c.call("abcdef", options{Quorum: q, Adaptive: true}).wantWaiting("abde")
	})
}

// The examples shuffle equal replicas in this way.
func TestAdaptive_ShuffledPeersServeEqualShares(t *testing.T) {
	withReader(t, "a majority of three", func(t *testing.T, r reader) {
		const reads = 600
		rng, rpcs := rand.New(rand.NewPCG(1, 0)), map[string]int{}
		for range reads {
			peers := split("abc")
			rng.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
			for peer, n := range r.read(1, strings.Join(peers, ""), options{CancelUnused: true}) {
				rpcs[peer] += n
			}
		}
		for _, peer := range split("abc") {
			assert.InDelta(t, 2.0/3, float64(rpcs[peer])/reads, 0.1, "the share of peer %s", peer)
		}
	})
}

func TestAdaptive_Delay(t *testing.T) {
	scenario(t, "is Hedge until it is learned", func(t *testing.T, c *cluster) {
		opts := options{Adaptive: true, Hedge: 3 * time.Second}
		for range 10 {
			p := c.call("abc", opts)
			c.advance(time.Second)
			p.wantWaiting("ab").ok("ab")
		}
		delay, p := c.Stats().Delay, c.call("abc", opts)
		assert.Less(t, delay, opts.Hedge)
		c.advance(delay - 1)
		p.wantWaiting("ab")
		c.advance(1)
		p.wantWaiting("abc")
	})
	scenario(t, "is learned from errors that blame the request", func(t *testing.T, c *cluster) {
		for range 10 {
			c.call("abc", options{Adaptive: true, Classify: classify}).fail("ab", errConflict)
		}
		assert.NotZero(t, c.Stats().Delay)
	})
	for _, peers := range []string{"abc", "ab"} {
		withReader(t, "rises when all peers slow down/"+peers, func(t *testing.T, r reader) {
			opts := options{CancelUnused: true}
			r.read(20, peers, opts)
			r.latency["a"], r.latency["b"], r.latency["c"] = hedge, hedge, hedge
			r.read(100, peers, opts)
			assert.Greater(t, r.Stats().Delay, hedge)
		})
	}
	withReader(t, "falls once probes find a faster quorum", func(t *testing.T, r reader) {
		// The misses of a are slow from the start, so no call is late enough for a hedge.
		opts := options{Hedge: time.Second, CancelUnused: true}
		for range 200 {
			r.latency["a"] = 20 * time.Millisecond
			r.read(3, "abc", opts)
			r.latency["a"] = 0
			r.read(1, "abc", opts)
		}
		assert.Less(t, r.Stats().Delay, 10*time.Millisecond)
	})
	scenario(t, "leaves time for the hedge, but only on the system clock", func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Millisecond)
		defer cancel()
		p := c.callIn(ctx, "abc", options{Adaptive: true})
		c.advance(2 * time.Millisecond)
		if c.clock == nil {
			p.wantWaiting("abc")
		} else {
			p.wantWaiting("ab") // the deadline of ctx is not a time on the fake clock
		}
	})
	scenario(t, "hedges have a budget, and replacements do not", func(t *testing.T, c *cluster) {
		calls := quick.FullOrShort(205, 35)
		var last *probe[int]
		for range calls {
			last = c.call("abc", options{Adaptive: true})
			c.advance(hedge)
		}
		assert.InDelta(t, burst+calls/10+calls/32, c.Stats().HedgesSent, 2)
		assert.NotZero(t, c.Stats().HedgesDenied)
		last.wantWaiting("ab").fail("a", errOutage).wantWaiting("abc")
	})
}

type serveFunc = func(ctx context.Context, peer string) error

// callAndGather has the two ways to make an adaptive read.
var callAndGather = map[string]func(r reader, peers string, need int, serve serveFunc) error{
	"Call": func(r reader, peers string, need int, serve serveFunc) error {
		_, err := fanout.Call(r.t.Context(), r.Group, split(peers), func(ctx context.Context, peer string) (int, error) {
			return 1, serve(ctx, peer)
		}, options{Need: need, Adaptive: true, CancelUnused: true})
		return err
	},
	"Gather": func(r reader, peers string, need int, serve serveFunc) error {
		_, err := fanout.Gather(r.t.Context(), r.Group, 3, func(int) ([]string, int, error) { return split(peers), need, nil },
			func(ctx context.Context, peer string, items []int) ([]result, error) {
				return make([]result, len(items)), serve(ctx, peer)
			}, gatherOptions{Adaptive: true, CancelUnused: true})
		return err
	},
}

// Peer a is slow but has just served a cheap read. Peer b is fast. Together they are the cheapest
// quorum, and would take the calls of peer c.
func TestAdaptive_AvoidsAPeerOnlyIfItIsSlowerThanTheQuorumsMean(t *testing.T) {
	const ms = time.Millisecond
	for latency, avoided := range map[time.Duration]bool{15 * ms: false, 25 * ms: true} {
		withReader(t, latency.String(), func(t *testing.T, r reader) {
			r.latency["a"], r.latency["b"], r.latency["c"] = 40*ms, 2*ms, latency
			r.read(20, "abc", options{Need: 3})
			r.latency["a"] = 20 * ms // the mean must fall too
			r.read(30, "abc", options{Need: 3})
			r.latency["a"] = ms
			r.read(1, "abc", options{Need: 3})
			assert.Equal(t, avoided, r.read(1, "cab", options{})["c"] == 0)
		})
	}
}

// The peers take turns to be first. That keeps each peer half idle, so no read has to queue.
func TestAdaptive_CheapReadsDoNotPileCallsOntoOnePeer(t *testing.T) {
	const usual = 10 * time.Millisecond
	for kind, read := range callAndGather {
		withReader(t, kind, func(t *testing.T, r reader) {
			disks := map[string]*finite.Server{}
			for _, peer := range split("abcde") {
				disks[peer] = finite.NewServer(1 / usual.Seconds())
			}
			var calls sync.WaitGroup
			rng := rand.New(rand.NewPCG(1, 0))
			took := make([]time.Duration, 1000)
			for i := range took {
				cost := 0.8 + 0.4*rng.Float64()
				if i%33 == 32 {
					cost /= 20
				}
				// Responses at the same instant would be counted in a varying order.
				skew := rng.Perm(5)
				serve := func(ctx context.Context, peer string) error {
					return disks[peer].Serve(ctx, cost*(1+float64(skew[peer[0]-'a'])/100))
				}
				calls.Go(func() {
					start := time.Now()
					assert.NoError(t, read(r, "abcdeabcd"[i%5:][:5], 1, serve))
					took[i] = time.Since(start)
				})
				time.Sleep(2 * usual / 5)
			}
			calls.Wait()
			took = took[400:] // a new group can build short queues while it learns
			slices.Sort(took)
			assert.Less(t, took[len(took)*9/10], 2*usual, "the 90th percentile")
		})
	}
}

// A quarter of the reads are cache hits. From read 300 on, the misses of peer a are late.
func TestAdaptive_StaysFastBesideAPeerThatServesOnlyItsCache(t *testing.T) {
	const ms = time.Millisecond
	faults := map[string]struct {
		late, jitter time.Duration
		bFails       float64       // the share of misses that b fails, so that they need a
		work         time.Duration // the part of a miss for which b or c serves nothing else
		timeout      time.Duration
		p50, p99     time.Duration
	}{
		"hung":            {late: time.Hour, p50: 25 * ms, p99: 50 * ms},
		"slow":            {late: 200 * ms, p50: 25 * ms, p99: 50 * ms},
		"unevenly slow":   {late: 10 * ms, jitter: 60 * ms, p50: 25 * ms, p99: 50 * ms},
		"slow and needed": {late: 200 * ms, bFails: 0.1, p50: 25 * ms, p99: 201 * ms},
		"hung and busy":   {late: time.Hour, work: 1200 * time.Microsecond, timeout: 80 * ms, p50: 40 * ms, p99: 70 * ms},
	}
	for kind, read := range callAndGather {
		for name, fault := range faults {
			cfg := fanout.Config{Options: waitlist.Options{Timeout: cmp.Or(fault.timeout, time.Second)}}
			withReaderOf(t, kind+"/"+name, cfg, func(t *testing.T, r reader) {
				if kind == "Gather" && name != "hung" {
					quick.Skip(t)
				}
				var calls sync.WaitGroup
				rng := rand.New(rand.NewPCG(1, 0))
				disks := map[string]*finite.Server{"a": {}, "b": finite.NewServer(1), "c": finite.NewServer(1)}
				took := make([]time.Duration, 1500)
				for i := range took {
					hit, bFails, luck := rng.IntN(4) == 0, rng.Float64() < fault.bFails, rng.Float64()
					// Responses at the same instant would be counted in a varying order.
					skew := [3]int{rng.IntN(50_000), rng.IntN(50_000), rng.IntN(50_000)}
					serve := func(ctx context.Context, peer string) error {
						time.Sleep(time.Duration(1 + skew[peer[0]-'a']))
						switch {
						case hit:
							return sleep(ctx, ms)
						case peer == "a" && i >= 300:
							return sleep(ctx, fault.late+time.Duration(luck*float64(fault.jitter)))
						case peer == "b" && bFails:
							return errOutage
						}
						rest := 4*ms + time.Duration(luck*float64(ms)) - fault.work
						return cmp.Or(disks[peer].Serve(ctx, fault.work.Seconds()), sleep(ctx, rest))
					}
					calls.Go(func() {
						start := time.Now()
						assert.NoError(t, read(r, "abc", 2, serve))
						took[i] = time.Since(start)
					})
					time.Sleep(ms)
				}
				calls.Wait()
				took = took[300:]
				slices.Sort(took)
				assert.LessOrEqual(t, took[len(took)/2], fault.p50, "the median")
				assert.LessOrEqual(t, took[len(took)*99/100], fault.p99, "the 99th percentile")
			})
		}
	}
}

func TestAdaptive_ForgetsPeersThatCallsNoLongerName(t *testing.T) {
	quick.Skip(t)
	g, peers := fanout.New[string](untimed), split("ab")
	for range 8200 {
		_, err := fanout.Call(t.Context(), g, peers, succeed, options{Adaptive: true})
		require.NoError(t, err)
		peers = peers[:1]
	}
	assert.Equal(t, []fanout.PeerStats[string]{{Peer: "a"}}, g.Stats().Peers)
}

// Whatever the group has learned, and however often that turns out wrong, a call finds a quorum if there is one.
func TestAdaptive_FindsAnyQuorum(t *testing.T) {
	eachSeed(t, 100, func(t *testing.T, c *cluster, r *rand.Rand) {
		s, quorum := randomShape(r, c, r.IntN(3))
		peers := shuffled(r, c.names(slices.Values(quorum.Members())))
		opts := options{Quorum: quorum, Adaptive: true, Classify: classify, CancelUnused: pick(r, false, true), Equal: pick(r, nil, equal)}
		for range 20 {
			fates := map[string]string{}
			for _, peer := range split(peers) {
				fates[peer] = pick(r, "ok", "ok", "ok", "ok", "ok", "stale", "hung", "outage", "conflict")
			}
			good := where(peers, func(peer string) bool { return fates[peer] == "ok" })
			for n := r.IntN(6); n > 0 && s.met(good); n-- {
				replies, err := fanout.Call(t.Context(), c.Group, split(peers), func(ctx context.Context, peer string) (int, error) {
					if time.Sleep(time.Duration(peer[0]) * 10 * time.Microsecond); fates[peer] == "hung" {
						<-ctx.Done()
						return 0, ctx.Err()
					}
					return len(fates[peer]), map[string]error{"outage": errOutage, "conflict": errConflict}[fates[peer]]
				}, opts)
				require.NoError(t, err, "%v of %s: %v", quorum, peers, fates)
				require.True(t, s.met(peersOf(replies)))
			}
		}
	})
}
