package fanout_test

import (
	"context"
	"fmt"
	"math/rand/v2"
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

// request is an RPC of a hedged Gather that waits for the test.
type request struct {
	peer    string
	items   []int
	attempt fanout.Attempt
	results []result
	respond chan error
}

func TestHedgedGather_EachItemHasThePeersAndOutcomeOfASeparateCall(t *testing.T) {
	eachSeed(t, 400, func(t *testing.T, c *cluster, r *rand.Rand) {
		const all = "abcdefg"
		c.down(where(all, func(string) bool { return r.IntN(12) == 0 }))
		opts := pick(r, gatherOptions{}, gatherOptions{Zone: pairs}, gatherOptions{Zone: triples, PerZone: majority})
		opts.Hedge, opts.Classify = pick(r, hedge, hedge, waitlist.Forever), classify
		opts.Adaptive = opts.Hedge == hedge && r.IntN(3) == 0
		n := 1 + r.IntN(5)
		peers, needs, calls := make([]string, n), make([]int, n), make([]*probe[int], n)
		for i := range n {
			peers[i], needs[i] = shuffled(r, all)[:2+r.IntN(5)], r.IntN(3)
			calls[i] = c.call(peers[i], options{
				Need: needs[i], Zone: opts.Zone, PerZone: opts.PerZone, Classify: classify, Hedge: opts.Hedge, Adaptive: opts.Adaptive,
			})
		}

		started := make(chan *request, n*len(all))
		var running []*request
		var items, wholly []item
		sent := make([]string, n)
		opts.Settled = func(all []item, _ error) { wholly = all }
		go func() {
			items, _ = fanout.Gather(t.Context(), c.Group, n, func(i int) ([]string, int, error) { return split(peers[i]), needs[i], nil },
				func(ctx context.Context, peer string, items []int) ([]result, error) {
					req := &request{peer, items, fanout.AttemptOf(ctx), make([]result, len(items)), make(chan error)}
					assert.True(t, len(items) > 0 && slices.IsSorted(items))
					started <- req
					return req.results, <-req.respond
				}, opts)
		}()
		for synctest.Wait(); len(running)+len(started) > 0; synctest.Wait() {
			for len(started) > 0 {
				req := <-started
				running = append(running, req)
				for _, i := range req.items {
					sent[i] += req.peer
				}
			}
			for i, call := range calls {
				require.Equal(t, call.called(), sorted(sent[i]), "item %d", i)
			}
			require.Equal(t, slices.ContainsFunc(calls, func(p *probe[int]) bool { return !p.returned.Load() }), items == nil)
			switch event := r.IntN(20); {
			case event < 2:
				c.down(pick(r, split(all)...))
				continue
			case event < 6 && !opts.Adaptive: // Adaptive's budget counts the Gather as one call
				c.advance(hedge)
				continue
			}
			slices.SortFunc(running, func(a, b *request) int {
				return strings.Compare(fmt.Sprint(a.peer, a.items), fmt.Sprint(b.peer, b.items))
			})
			at := r.IntN(len(running))
			req, rpcErr := running[at], pick[error](r, nil, nil, nil, &failure{waitlist.Class(r.IntN(3) - 1)})
			running = slices.Delete(running, at, at+1)
			for nth, i := range req.items {
				if req.results[nth].Err = rpcErr; rpcErr == nil {
					req.results[nth] = result{r.Int(), pick(r, nil, nil, randomFailure(r))}
				}
				require.Equal(t, fanout.AttemptOf(calls[i].contexts[req.peer]), req.attempt)
				calls[i].reply(req.peer, req.results[nth].Value, req.results[nth].Err)
			}
			req.respond <- rpcErr
		}

		for i, call := range calls {
			require.ElementsMatch(t, call.replies, items[i].Replies)
			require.Equal(t, item{call.all, items[i].Err}, wholly[i])
			if require.Equal(t, call.err == nil, items[i].Err == nil); call.err != nil {
				require.Equal(t, call.err.(*fanout.Error).End, items[i].Err.(*fanout.Error).End)
				_, want, _ := strings.Cut(call.err.Error(), "no response from")
				_, got, _ := strings.Cut(items[i].Err.Error(), "no response from")
				require.Equal(t, want, got, "the silent peers of item %d", i)
			}
		}
		require.Zero(t, c.List().Stats().AcksDuplicate)
	})
}

// multiGet reads 60 keys, each from one of three consecutive nodes out of six. It returns the keys that each node was asked
// for, and the RPCs by attempt. A node takes a millisecond, unless sick is its response.
func multiGet(c *cluster, opts gatherOptions, sick func(ctx context.Context, results []result) error) (keys map[string]int, attempts map[fanout.Attempt]int) {
	var mu sync.Mutex
	keys, attempts, opts.CancelUnused = map[string]int{}, map[fanout.Attempt]int{}, true
	_, err := fanout.Gather(c.t.Context(), c.Group, 60, func(i int) ([]string, int, error) { return split("abcdefab")[i%6:][:3], 1, nil },
		func(ctx context.Context, peer string, items []int) ([]result, error) {
			mu.Lock()
			keys[peer] += len(items)
			keys["all"] += len(items)
			attempts[fanout.AttemptOf(ctx)]++
			mu.Unlock()
			results := make([]result, len(items))
			if peer == "a" && sick != nil {
				return results, sick(ctx, results)
			}
			time.Sleep(time.Millisecond)
			return results, nil
		}, opts)
	require.NoError(c.t, err)
	synctest.Wait()
	return keys, attempts
}

func hang(ctx context.Context, _ []result) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestHedgedGather_ReadsOneCopy(t *testing.T) {
	for _, opts := range []gatherOptions{{Hedge: hedge}, {Adaptive: true}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, fanout.Config{})
			keys, attempts := multiGet(c, opts, nil)
			assert.Equal(t, 60, keys["all"])
			assert.Equal(t, map[fanout.Attempt]int{fanout.AttemptFirst: 6}, attempts)
			keys, attempts = multiGet(c, opts, hang)
			assert.Equal(t, 70, keys["all"])
			assert.Equal(t, map[fanout.Attempt]int{fanout.AttemptFirst: 6, fanout.AttemptHedge: 1}, attempts)
			assert.EqualValues(t, 1, c.Stats().HedgesSent)
			assert.EqualValues(t, 1, c.Stats().HedgesWon)
		})
	}
}

func TestAdaptiveGather_AvoidsASickPeerUntilItRecovers(t *testing.T) {
	for name, sick := range map[string]func(context.Context, []result) error{
		"hangs": hang,
		"fails": func(context.Context, []result) error { return errOutage },
		"fails each item": func(_ context.Context, results []result) error {
			for i := range results {
				results[i].Err = errOutage
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "fails each item" {
				quick.Skip(t)
			}
			synctest.Test(t, func(t *testing.T) {
				c, opts := newCluster(t, fanout.Config{}), gatherOptions{Adaptive: true}
				toSick, probes := 0, 0
				for call := range 120 {
					if keys, attempts := multiGet(c, opts, sick); call >= 20 {
						toSick, probes = toSick+keys["a"], probes+attempts[fanout.AttemptProbe]
					}
				}
				assert.True(t, c.Stats().Peers[0].Avoided)
				assert.Positive(t, probes)
				assert.Equal(t, probes, toSick, "a probe carries one item")
				for range 300 {
					multiGet(c, opts, nil)
				}
				keys, _ := multiGet(c, opts, nil)
				assert.Equal(t, 10, keys["a"])
			})
		})
	}
}

func TestAdaptiveGather_AvoidsAPeerWhoseItemsOutlastTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyspace(0, 2, 1, time.Second)
		k.replicas, k.perItem = [][]int{{0, 1}}, true
		for range 50 {
			k.gather(adaptiveKeys)
		}
		k.sicken(nil, []int{0})
		k.gather(keyOptions{Adaptive: true}) // the hung RPC is not canceled
		k.gather(adaptiveKeys)
		assert.True(t, k.group.Stats().Peers[0].Avoided)
	})
}

func TestHedgedGather(t *testing.T) {
	scenario(t, "the page shows who is awaited", func(t *testing.T, c *cluster) {
		g := c.gatherIn(t.Context(), 2, func(i int) ([]string, int, error) { return split([]string{"ac", "bd"}[i]), 1, nil }, gatherOptions{Hedge: hedge})
		assert.Equal(t, waitlist.All(c.ids("acbd")...).String(), c.tally().Quorum().String())
		assert.Equal(t, "ab", c.names(c.tally().Missing()))
		g.ok("a")
		c.advance(hedge)
		assert.Equal(t, "bd", c.names(c.tally().Missing()))
		assert.Empty(t, c.names(c.tally().Acked()))
		g.ok("d").wantSuccess("")
	})
	scenario(t, "Adaptive starts with Hedge as its delay", func(t *testing.T, c *cluster) {
		g := c.gather(gatherOptions{Adaptive: true, Hedge: time.Second}, "abc")
		c.advance(time.Second - 1)
		g.wantWaiting("ab")
		c.advance(1)
		g.wantWaiting("abc")
	})
	scenario(t, "bad options", func(t *testing.T, c *cluster) {
		c.gather(gatherOptions{Hedge: -1}, "a").wantError(0, waitlist.ErrInvalidOption)
		c.gather(gatherOptions{Adaptive: true, Hedge: waitlist.Forever}, "a").wantError(0, waitlist.ErrInvalidOption)
	})
	scenario(t, "a hedge has won if the call succeeds and any item uses it", func(t *testing.T, c *cluster) {
		anyOne := func(i int) ([]string, int, error) { return split([]string{"ac", "bc", "d"}[i]), 1, nil }
		for _, last := range []error{nil, errOutage} {
			g := c.gatherIn(t.Context(), 3, anyOne, gatherOptions{Hedge: hedge})
			c.advance(hedge)
			g.ok("bc").fail("d", last)
			assert.EqualValues(t, 1, c.Stats().HedgesWon)
		}
	})
	scenario(t, "a success is tallied once, and a spare that goes down has failed", func(t *testing.T, c *cluster) {
		g := c.gather(gatherOptions{Hedge: waitlist.Forever}, "abc")
		c.down("c")
		g.ok("a")
		c.down("a") // keeps its success
		c.advance(timeout - 1)
		c.wantTally(c.tally(), "a", "c", "b")
		g.ok("b").wantSuccess("")
		assert.Zero(t, c.List().Stats().AcksDuplicate)
	})
}

func TestHedgedGather_TallyOfAPeerWithTwoRPCs(t *testing.T) {
	var last waitlist.Tally
	cfg := fanout.Config{Options: waitlist.Options{OnEnd: func(e waitlist.Ended) { last = e.Tally }}}
	// Peer a serves item 0 while its RPC for item 1, a hedge, is running. Peer d is never called.
	start := func(ctx context.Context, c *cluster) (second *probe[int]) {
		rpcs := []*probe[int]{newProbe[int](c.t), newProbe[int](c.t)} // by item
		go fanout.Gather(ctx, c.Group, 2, func(i int) ([]string, int, error) { return split([]string{"a", "bacd"}[i]), 1, nil },
			func(ctx context.Context, peer string, items []int) ([]result, error) {
				_, err := rpcs[items[0]].rpc(ctx, peer)
				return make([]result, 1), err
			}, gatherOptions{Hedge: hedge})
		synctest.Wait()
		c.advance(hedge)
		rpcs[0].ok("a")
		c.wantTally(c.tally(), "", "", "ab")
		return rpcs[1]
	}
	scenarioWith(t, "has acked if the call succeeds without the second", cfg, func(t *testing.T, c *cluster) {
		start(t.Context(), c).ok("b")
		c.wantTally(last, "ab", "", "")
	})
	scenarioWith(t, "has failed if the second fails", cfg, func(t *testing.T, c *cluster) {
		start(t.Context(), c).fail("a", errOutage).ok("c")
		c.wantTally(last, "c", "a", "b")
	})
	scenarioWith(t, "has failed if it goes down during the second", cfg, func(t *testing.T, c *cluster) {
		start(t.Context(), c)
		c.down("a")
		c.wantTally(c.tally(), "", "a", "bc")
	})
	scenarioWith(t, "is missing if the caller gives up", cfg, func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		start(ctx, c)
		cancel()
		synctest.Wait()
		c.wantTally(last, "", "", "ab")
		assert.NoError(t, last.Cause())
	})
}

// Peers 0 to 6 fail at once, and the slow peer 7 replaces each of them.
func TestHedgedGather_SendsAReplacementWithinTheHedgeDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, start := newKeyspace(0, 8, 1, timeout), time.Now()
		k.replicas = [][]int{{0, 7}, {1, 7}, {2, 7}, {3, 7}, {4, 7}, {5, 7}, {6, 7}}
		k.serve = func(ctx context.Context, peer, _ int) error {
			if peer < 7 {
				return errOutage
			}
			assert.LessOrEqual(t, time.Since(start), hedge)
			assert.Equal(t, fanout.AttemptReplacement, fanout.AttemptOf(ctx))
			return sleep(ctx, time.Second)
		}
		k.gather(keyOptions{Hedge: hedge})
		assert.Positive(t, k.rpcs[7])
	})
}

// Peer 7 is still working on five replacements when the last item fails at peer 6, so the
// replacement of that item waits. Meanwhile peer 5 serves the item.
func TestHedgedGather_DoesNotSendADecidedItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, start := newKeyspace(0, 8, 1, timeout), time.Now()
		k.replicas = [][]int{{0, 7}, {1, 7}, {2, 7}, {3, 7}, {4, 7}, {5, 6, 7}}
		k.serve = func(ctx context.Context, peer, _ int) error {
			assert.Less(t, time.Since(start), hedge*3/2, "peer %d got a decided item", peer)
			if latency, healthy := map[int]time.Duration{5: hedge * 3 / 2, 7: time.Second}[peer]; healthy {
				return sleep(ctx, latency)
			}
			return errOutage
		}
		items, _ := k.gather(keyOptions{Hedge: hedge})
		assert.Equal(t, []fanout.Reply[int, int]{{Peer: 5, Used: true}}, items[5].Replies)
	})
}
