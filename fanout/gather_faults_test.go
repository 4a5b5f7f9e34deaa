package fanout_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// keyspace is keys that each have three replicas, at random among some peers.
type keyspace struct {
	group    *fanout.Group[int]
	replicas [][]int
	need     int
	serve    func(ctx context.Context, peer, items int) error
	perItem  bool // rpc puts the error of serve in each Result, and returns nil

	mu   sync.Mutex
	rpcs []int // by peer, in the last gather
}

type keyOptions = fanout.GatherOptions[int, int]

var adaptiveKeys = keyOptions{Adaptive: true, CancelUnused: true}

func newKeyspace(keys, peers, need int, limit time.Duration) *keyspace {
	k := &keyspace{need: need, serve: takes(time.Millisecond), rpcs: make([]int, peers)}
	k.group = fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: limit, Shards: 1}})
	r := rand.New(rand.NewPCG(1, 0))
	for range keys {
		k.replicas = append(k.replicas, slices.Clone(r.Perm(peers)[:3]))
	}
	return k
}

func takes(d time.Duration) func(context.Context, int, int) error {
	return func(ctx context.Context, _, _ int) error { return sleep(ctx, d) }
}

// gather reads all keys, and waits for the stragglers.
func (k *keyspace) gather(opts keyOptions) (items []fanout.Item[int, int], took time.Duration) {
	clear(k.rpcs)
	start := time.Now()
	items, _ = fanout.Gather(context.Background(), k.group, len(k.replicas), func(i int) ([]int, int, error) { return k.replicas[i], k.need, nil },
		func(ctx context.Context, peer int, items []int) ([]result, error) {
			k.mu.Lock()
			k.rpcs[peer]++
			k.mu.Unlock()
			err := k.serve(ctx, peer, len(items))
			if err != nil && !k.perItem {
				return nil, err
			}
			return slices.Repeat([]result{{Err: err}}, len(items)), nil
		}, opts)
	took = time.Since(start)
	for k.group.List().Stats().Settling > 0 {
		time.Sleep(time.Millisecond)
	}
	return items, took
}

// calls reads each key with a Call of its own, and returns their errors.
func (k *keyspace) calls(g *fanout.Group[int], opts keyOptions) []error {
	var calls sync.WaitGroup
	errs := make([]error, len(k.replicas))
	for i, peers := range k.replicas {
		calls.Go(func() {
			_, errs[i] = fanout.Call(context.Background(), g, peers, func(ctx context.Context, peer int) (int, error) {
				return 0, k.serve(ctx, peer, 1)
			}, fanout.Options[int, int]{Need: k.need, Hedge: opts.Hedge, Adaptive: opts.Adaptive, CancelUnused: true})
		})
	}
	calls.Wait()
	synctest.Wait()
	return errs
}

// sicken makes some peers fail, and others hang.
func (k *keyspace) sicken(failing, hung []int) {
	k.serve = func(ctx context.Context, peer, _ int) error {
		switch {
		case slices.Contains(failing, peer):
			return errOutage
		case slices.Contains(hung, peer):
			return hang(ctx, nil)
		}
		return sleep(ctx, time.Millisecond)
	}
}

func TestAdaptiveGather_AFailingSpareHoldsUpNoOtherHedge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyspace(300, 30, 2, time.Second)
		for call := range quick.FullOrShort(300, 30) {
			var stalled []int
			if call%3 == 2 {
				stalled = []int{1 + call*7%29}
			}
			k.sicken([]int{0}, stalled)
			items, _ := k.gather(adaptiveKeys)
			for i, peers := range k.replicas {
				hopeless := stalled != nil && slices.Contains(peers, 0) && slices.Contains(peers, stalled[0])
				require.Equal(t, hopeless, items[i].Err != nil, "call %d: %v", call, items[i].Err)
			}
		}
	})
}

func TestHedgedGather_ItemSucceedsWheneverASeparateCallWould(t *testing.T) {
	eachSeed(t, 40, func(t *testing.T, _ *cluster, r *rand.Rand) {
		peers := pick(r, 3, 6, 30)
		k, alone := newKeyspace(pick(r, 5, 60), peers, 1+r.IntN(2), time.Second), newKeyspace(0, 0, 0, time.Second).group
		opts := pick(r, adaptiveKeys, adaptiveKeys, adaptiveKeys, keyOptions{Hedge: hedge, CancelUnused: true})
		for range 8 {
			sick := r.Perm(peers)[:r.IntN(min(peers, 8)+1)]
			failing := r.IntN(len(sick) + 1)
			k.sicken(sick[:failing], sick[failing:])
			for range 1 + r.IntN(3) {
				items, _ := k.gather(opts)
				for i, err := range k.calls(alone, opts) {
					if err == nil {
						require.NoError(t, items[i].Err)
					}
				}
			}
		}
	})
}

// hardship is what befalls a keyspace after it has been prompt for a while.
type hardship struct {
	name        string
	peers, need int
	serve       func(ctx context.Context, peer, items int) error
}

var (
	allFail = hardship{"30 peers fail, 1 of 3", 30, 1, func(ctx context.Context, _, _ int) error {
		return cmp.Or(sleep(ctx, time.Millisecond), error(errOutage))
	}}
	slowdowns = []hardship{
		{"30 peers slow down, 2 of 3", 30, 2, takes(100 * time.Millisecond)},
		{"30 peers slow down, 1 of 3", 30, 1, takes(100 * time.Millisecond)},
		{"2 of 3 peers hang", 3, 2, func(ctx context.Context, peer, _ int) error {
			return sleep(ctx, time.Millisecond+time.Duration(peer)*time.Hour)
		}},
	}
)

// befall returns two keyspaces that have learned their delay from small calls. The second then meets the hardship.
func (h hardship) befall(keys int, limit time.Duration) (prompt, sick *keyspace) {
	warm := func() *keyspace {
		k := newKeyspace(keys, h.peers, h.need, limit)
		all := k.replicas
		k.replicas = all[:100]
		for range 20 {
			k.gather(adaptiveKeys)
		}
		k.replicas = all
		return k
	}
	prompt, sick = warm(), warm()
	sick.serve = h.serve
	return prompt, sick
}

// allocated returns the bytes that one gather allocates.
func (k *keyspace) allocated() float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	k.gather(adaptiveKeys)
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

func TestAdaptiveGather_WorkDoesNotGrowWithTheWait(t *testing.T) {
	for _, h := range slowdowns {
		synctest.Test(t, func(t *testing.T) {
			prompt, sick := h.befall(quick.FullOrShort(5_000, 200), timeout)
			visits := func(k *keyspace) int { return fanout.CountVisits(t, func() { k.gather(adaptiveKeys) }) }
			for call := range 4 { // the later ones are denied their hedges
				assert.Less(t, visits(sick), 3*visits(prompt), "%s, call %d", h.name, call)
				if !quick.Enabled() && !quick.UnderRace() { // the race detector empties pools at random
					assert.Less(t, sick.allocated(), 3*prompt.allocated(), "%s, call %d", h.name, call)
				}
			}
		})
	}
}

func TestHedgedGather_RPCsDoNotGrowWithTheKeysWhenPeersFail(t *testing.T) {
	for name, latency := range map[string]func(peer, items int) time.Duration{
		"at once":           func(int, int) time.Duration { return 0 },
		"together":          func(int, int) time.Duration { return time.Millisecond },
		"one after another": func(peer, items int) time.Duration { return time.Duration(items * (1 + peer) * 1000) },
	} {
		for _, keys := range []int{1_000, 10_000}[:quick.FullOrShort(2, 1)] {
			for _, opts := range []keyOptions{adaptiveKeys, {Hedge: waitlist.Forever}} {
				synctest.Test(t, func(t *testing.T) {
					k := newKeyspace(keys, 30, 1, timeout)
					k.serve = func(_ context.Context, peer, items int) error { time.Sleep(latency(peer, items)); return errOutage }
					items, _ := k.gather(opts)
					assert.LessOrEqual(t, slices.Max(k.rpcs), 16, "%s, %d keys", name, keys)
					assert.False(t, slices.ContainsFunc(items, func(it fanout.Item[int, int]) bool { return len(it.Replies) != 3 }))
				})
			}
		}
	}
}

func TestHedgedGather_ReplacementsShareRPCsAndWaitBriefly(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, waitlist.Forever} {
		synctest.Test(t, func(t *testing.T) {
			k := newKeyspace(1_000, 30, 1, timeout)
			k.serve = func(ctx context.Context, peer, _ int) error {
				if peer < 10 {
					time.Sleep(time.Duration(peer))
					return errOutage
				}
				return sleep(ctx, time.Second)
			}
			items, took := k.gather(keyOptions{Hedge: delay})
			assert.InDelta(t, time.Second+timeout/16, took, float64(time.Millisecond))
			assert.Equal(t, 6, slices.Max(k.rpcs[10:]))
			for i, peers := range k.replicas {
				assert.Equal(t, slices.Max(peers) < 10, items[i].Err != nil)
			}
		})
	}
}

func TestAdaptiveGather_ASmallRPCDoesNotClearASlowPeer(t *testing.T) {
	quick.Skip(t)
	for _, c := range []struct {
		keys, peers, need int
		cancel            bool
	}{{300, 6, 1, true}, {300, 3, 2, true}, {1_000, 30, 2, true}, {300, 6, 1, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, slowdown := newKeyspace(c.keys, c.peers, c.need, timeout), 20
				k.serve = func(ctx context.Context, peer, items int) error {
					if peer == 0 {
						items *= slowdown
					}
					return sleep(ctx, time.Duration(items)*20*time.Microsecond)
				}
				opts, times := keyOptions{Adaptive: true, CancelUnused: c.cancel}, []time.Duration(nil)
				for range 320 {
					_, took := k.gather(opts)
					times = append(times, took)
				}
				usual := slices.Min(times)
				waited := slices.DeleteFunc(times[20:], func(d time.Duration) bool { return d < usual*5/4 })
				assert.Less(t, len(waited), 300*2/100)

				slowdown = 1
				for range 60 {
					k.gather(opts)
				}
				assert.False(t, slices.ContainsFunc(k.group.Stats().Peers, func(p fanout.PeerStats[int]) bool { return p.Avoided }))
			})
		})
	}
}

func TestHedgedGather_TheTallyOfATimeoutHasThePeersThatResponded(t *testing.T) {
	for name, limit := range map[string]time.Duration{"Timeout": time.Hour, "ctx": time.Second} {
		var tally waitlist.Tally
		cfg := fanout.Config{Options: waitlist.Options{OnEnd: func(e waitlist.Ended) { tally = e.Tally }}}
		scenarioWith(t, name, cfg, func(t *testing.T, c *cluster) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			g := c.gatherIn(ctx, 2, func(int) ([]string, int, error) { return split("abcd"), 3, nil }, gatherOptions{Hedge: waitlist.Forever})
			g.fail("a", errOutage).ok("b")
			if name == "ctx" {
				time.Sleep(limit)
			} else {
				c.advance(timeout - 1)
				g.ok("d")
				c.advance(1)
			}
			synctest.Wait()
			var nacked strings.Builder
			for peer, reason := range tally.Refused() {
				nacked.WriteString(c.names(slices.Values([]waitlist.PeerID{peer})) + ": " + reason.Error())
			}
			assert.Equal(t, "a: out of order", nacked.String())
			assert.Equal(t, map[string]string{"Timeout": "c", "ctx": "cd"}[name], c.names(tally.Missing()))
			assert.Equal(t, map[string]string{"Timeout": "bd", "ctx": "b"}[name], c.names(tally.Acked()))
		})
	}
}

func TestHedgedGather_TheTallyOfFailAllHasThePeersThatFailed(t *testing.T) {
	var tally waitlist.Tally
	cfg := fanout.Config{Options: waitlist.Options{OnEnd: func(e waitlist.Ended) { tally = e.Tally }}}
	scenarioWith(t, "FailAll", cfg, func(t *testing.T, c *cluster) {
		c.gather(gatherOptions{Hedge: waitlist.Forever}, "abc").fail("a", errOutage)
		c.List().FailAll(errConflict)
		assert.Equal(t, map[waitlist.PeerID]error{c.ids("a")[0]: errOutage}, maps.Collect(tally.Refused()))
	})
}

func TestAdaptiveGather_AvoidsAHungPeerThatReportsItsCancellationInTheResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyspace(10, 3, 2, time.Second)
		k.perItem = true
		for range 50 {
			k.gather(adaptiveKeys)
		}
		k.sicken(nil, []int{0})
		delayed := 0
		for range 200 {
			if _, took := k.gather(adaptiveKeys); took > time.Millisecond {
				delayed++
			}
		}
		assert.Less(t, delayed, 20)
	})
}

func TestAdaptiveGather_DoesNotAvoidAPeerForItemsThatTheCallersDeadlineHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{})
		read := func(limit time.Duration, peers ...int) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, _ = fanout.Gather(ctx, g, 1, func(int) ([]int, int, error) { return peers, 1, nil },
				func(ctx context.Context, _ int, _ []int) ([]result, error) {
					return []result{{Err: sleep(ctx, hedge)}}, nil
				}, adaptiveKeys)
			synctest.Wait()
		}
		for range 50 {
			read(time.Second, 0, 1)
		}
		for range 10 {
			read(hedge/2, 0)
		}
		read(time.Second, 0, 1)
		assert.False(t, g.Stats().Peers[0].Avoided)
	})
}

func TestPeerStats_CauseOfTheContextInAResultIsACancellationWhateverItsClass(t *testing.T) {
	scenario(t, "the caller cancels", func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithCancelCause(t.Context())
		replicas := func(int) ([]string, int, error) { return split("ab"), 0, nil }
		g := c.gatherIn(ctx, 1, replicas, gatherOptions{CancelUnused: true})
		cancel(errConflict)
		c.advance(hedge)
		g.results = func(string, int) result { return result{Err: context.Cause(g.contexts["a"])} }
		g.ok("a")
		assert.Equal(t, fanout.PeerStats[string]{Peer: "a", RPCs: 1}, c.Stats().Peers[0])
		g.results = func(string, int) result { return result{Err: &relayed{*errConflict, context.Canceled}} }
		g.ok("b")
		assert.Equal(t, fanout.PeerStats[string]{Peer: "b", RPCs: 1}, c.Stats().Peers[1], "the context's error must count as its cause does")
	})
}

func TestGather_CauseThatCannotBeComparedFailsNoPeer(t *testing.T) {
	cause := struct{ error }{errorList{errOutage}} // errors.Is(cause, cause) panics
	for name, opts := range map[string]waitlist.Options{
		"without OnPanic": {},
		"with OnPanic":    {OnPanic: func(any, any, []byte) {}},
	} {
		scenarioWith(t, name, fanout.Config{Options: opts}, func(t *testing.T, c *cluster) {
			ctx, cancel := context.WithCancelCause(t.Context())
			g := c.gatherIn(ctx, 1, onA, gatherOptions{CancelUnused: true})
			cancel(cause)
			c.advance(hedge)
			g.results = func(string, int) result { return result{Err: context.Cause(g.contexts["a"])} }
			g.ok("a")

			var err *fanout.Error
			require.ErrorAs(t, g.err, &err)
			assert.Equal(t, waitlist.EndCanceled, err.End)
			assert.Equal(t, cause, err.Cause)
			assert.Equal(t, cause, g.wholly[0].Replies[0].Err, "rpc must have reported the cause")
			assert.Equal(t, fanout.PeerStats[string]{Peer: "a", RPCs: 1}, c.Stats().Peers[0])
			assert.Zero(t, c.List().Stats().CallbackPanics)
		})
	}
}

// Peers a and b meet the quorum. Later, the rpc of c reports an error, either as its own or in its
// second Result.
func TestPeerStats_CountsAnRPCByItsErrorAndItsContext(t *testing.T) {
	const success, failed, canceled = "success", "failed", "canceled"
	for name, tc := range map[string]struct {
		cancelUnused       bool
		after              time.Duration
		err                error
		returned, inResult string
	}{
		"canceled, no error":    {true, hedge, nil, success, success},
		"timed out, no error":   {false, timeout, nil, success, success},
		"timed out":             {false, timeout, errOutage, failed, failed},
		"timed out, a conflict": {false, timeout, errConflict, failed, success},
		"canceled, then hung":   {true, timeout, errOutage, failed, failed},
		"canceled":              {true, hedge, context.Canceled, canceled, canceled},
		"canceled, an outage":   {true, hedge, errOutage, canceled, canceled},
		"canceled, of class 1":  {true, hedge, &relayed{*errConflict, context.Canceled}, canceled, canceled},
		"canceled, a conflict":  {true, hedge, errConflict, canceled, success},
		"live, an outage":       {false, hedge, errOutage, failed, success},
		"live, Inconclusive":    {false, hedge, &failure{waitlist.Inconclusive}, failed, success},
		"live, a conflict":      {false, hedge, errConflict, success, success},
	} {
		stats := map[string]fanout.PeerStats[string]{
			success:  {Peer: "c", RPCs: 1, Latency: tc.after},
			failed:   {Peer: "c", RPCs: 1, Failures: 1, LastError: tc.err},
			canceled: {Peer: "c", RPCs: 1},
		}
		start := func(c *cluster) *gathering {
			g := c.gather(gatherOptions{CancelUnused: tc.cancelUnused}, "abc", "abc")
			g.ok("ab")
			c.advance(tc.after)
			return g
		}
		scenario(t, name+"/returned", func(t *testing.T, c *cluster) {
			start(c).fail("c", tc.err)
			assert.Equal(t, stats[tc.returned], c.Stats().Peers[2])
		})
		scenario(t, name+"/in a Result", func(t *testing.T, c *cluster) {
			g, want := start(c), stats[tc.inResult]
			g.results = func(_ string, i int) result { return []result{{Value: 7}, {Err: tc.err}}[i] }
			g.ok("c")
			assert.Equal(t, want, c.Stats().Peers[2])
			assert.EqualValues(t, 1-want.Failures, c.List().Peers()[2].Answers, "a timeout is no response")
			assert.Equal(t, reply{Peer: "c", Value: 7}, g.wholly[0].Replies[2])
			assert.Equal(t, reply{Peer: "c", Err: tc.err}, g.wholly[1].Replies[2])
		})
	}
	for _, cancelUnused := range []bool{false, true} {
		scenario(t, "timed out, two outages", func(t *testing.T, c *cluster) {
			g := c.gather(gatherOptions{CancelUnused: cancelUnused}, "abc", "abc")
			g.ok("ab")
			c.advance(timeout)
			g.results = func(_ string, i int) result { return []result{{Err: errOutage}, {Err: errDown}}[i] }
			g.ok("c")
			assert.Equal(t, errDown, c.Stats().Peers[2].LastError)
		})
	}
	cfg := fanout.Config{Options: waitlist.Options{OnPanic: func(any, any, []byte) {}}}
	scenarioWith(t, "canceled, a panic", cfg, func(t *testing.T, c *cluster) {
		c.call("abc", options{CancelUnused: true}).ok("ab").do("c", func() (int, error) { panic(errConflict) })
		assert.EqualValues(t, 1, c.Stats().Peers[2].Failures)
	})
	scenarioWith(t, "live, Equal panics", cfg, func(t *testing.T, c *cluster) {
		c.call("ab", options{Equal: func(int, int) bool { panic(errConflict) }}).ok("ab")
		assert.EqualValues(t, 1, c.Stats().Peers[1].Failures)
	})
}

func TestGather_SettledGetsTheResultsOfACanceledRPCEvenIfClassifyPanics(t *testing.T) {
	cfg := fanout.Config{Options: waitlist.Options{OnPanic: func(any, any, []byte) {}}}
	scenarioWith(t, "with OnPanic", cfg, func(t *testing.T, c *cluster) {
		var nilFailure *failure // classify panics on it
		g := c.gather(gatherOptions{CancelUnused: true}, "abc")
		g.ok("ab")
		g.results = func(string, int) result { return result{Value: 7, Err: nilFailure} }
		g.ok("c")
		assert.EqualValues(t, 1, c.List().Stats().CallbackPanics)
		assert.EqualValues(t, 1, c.Stats().Peers[2].Failures)
		assert.Equal(t, reply{Peer: "c", Value: 7, Err: nilFailure}, g.wholly[0].Replies[2])
	})
}

// The group has neither TrackPeers nor Adaptive. Peer 0 hangs, and peer 1 becomes overloaded.
func TestMaxInFlight_SkipsAHungPeerThatReportsItsCancellationInTheResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyspace(1, 3, 2, time.Second)
		k.group, k.perItem = fanout.New[int](fanout.Config{MaxInFlight: 1}), true
		k.sicken(nil, []int{0})
		for range 20 {
			k.gather(keyOptions{CancelUnused: true})
		}
		_, err := fanout.Call(t.Context(), k.group, []int{1}, func(context.Context, int) (int, error) {
			k.gather(keyOptions{CancelUnused: true}) // while this RPC makes peer 1 busy
			return 0, nil
		}, fanout.Options[int, int]{})
		require.NoError(t, err)
		assert.Equal(t, []int{0, 0, 0}, k.rpcs, "a Gather that needs the hung peer must not be sent")
	})
}
