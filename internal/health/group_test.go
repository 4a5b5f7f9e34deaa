package health

import (
	"context"
	"io"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/internal/seam"
)

const ms = time.Millisecond

func call(t *testing.T, g *fanout.Group[int], peers [3]behavior, opts fanout.Options[int, int]) {
	_, _ = fanout.Call(t.Context(), g, []int{0, 1, 2}, func(ctx context.Context, peer int) (int, error) {
		if peers[peer].latency <= 0 { // under -race, Go 1.26.8 crashes if a bubble selects on timers that are already due
			return 0, peers[peer].err
		}
		select {
		case <-time.After(peers[peer].latency):
			return 0, peers[peer].err
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}, opts)
}

// statesDuring makes n calls to a new group, and returns the states after every tenth.
func statesDuring(t *testing.T, n int, pause time.Duration, opts fanout.Options[int, int], peers func(i int) [3]behavior) (seen [][]State) {
	if n > 100 {
		quick.Skip(t)
	}
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: time.Second, TrackPeers: true, Shards: 1}})
		defer g.List().Close()
		for i := range n {
			call(t, g, peers(i), opts)
			if time.Sleep(pause); i%10 == 9 {
				seen = append(seen, look([]*Monitor{NewMonitor[uint64](g.List())}))
			}
		}
	})
	return seen
}

func TestApplicationErrors_CountAgainstAPeerOnlyIfAnotherServesTheSameRequests(t *testing.T) {
	blamed := io.ErrShortWrite
	quorum := fanout.Options[int, int]{CancelUnused: true, Classify: classify}
	hedged := fanout.Options[int, int]{Need: 1, Hedge: 10 * ms, Classify: func(error) waitlist.Class { return waitlist.Fatal }}
	for name, scene := range map[string]struct {
		opts  fanout.Options[int, int]
		calls [][3]behavior // in turn
		want  []State
	}{
		"the last peer is canceled whenever nothing is found": {quorum, [][3]behavior{
			{{ms, blamed}, {ms, blamed}, {4 * ms, blamed}},
			{{5 * ms, nil}, {7 * ms, nil}, {6 * ms, nil}},
			{{7 * ms, nil}, {5 * ms, nil}, {6 * ms, nil}},
		}, []State{OK, OK, OK}},
		"the spare gets only hedges, which find something": {hedged, [][3]behavior{
			{{ms, blamed}, {ms, blamed}, {ms, blamed}},
			{{20 * ms, nil}, {ms, nil}, {ms, nil}},
		}, []State{OK, OK}}, // the third is never called
		"two disks are full, and the third peer is often canceled": {quorum, [][3]behavior{
			{{2 * ms, blamed}, {2 * ms, blamed}, {ms, nil}},
			{{2 * ms, blamed}, {2 * ms, blamed}, {3 * ms, nil}},
		}, []State{Failing, Failing, OK}},
	} {
		for _, states := range statesDuring(t, 60, 100*ms, scene.opts, func(i int) [3]behavior { return scene.calls[i%len(scene.calls)] })[3:] {
			require.Equal(t, scene.want, states, name)
		}
	}
}

// Only probes show a spare's health, and it is most of them that a healthy one loses under Need: 1.
func TestSilent_AHungSpareShowsWithinMinutesAtOneCallASecond(t *testing.T) {
	const hangsAt, shownBy = 300, 510 // in seconds; the alert takes 3.5 minutes more
	for seed := range uint64(12) {
		rng, spread := rand.New(rand.NewPCG(seed, 1)), []float64{0.5, 0.1, 1}[seed%3]
		opts := fanout.Options[int, int]{Need: 1 + int(seed%2), Adaptive: true, CancelUnused: true}
		seen := statesDuring(t, 900, time.Second, opts, func(i int) (peers [3]behavior) {
			for p := range peers {
				peers[p].latency = time.Duration(float64(5*ms) * math.Exp(rng.NormFloat64()*spread))
			}
			if i >= hangsAt {
				peers[2].latency = time.Hour
			}
			return peers
		})
		for i, states := range seen {
			if second := 10 * (i + 1); second <= hangsAt {
				require.NotContains(t, states, Silent, "seed %d, second %d", seed, second)
			} else if second >= shownBy {
				require.Equal(t, []State{OK, OK, Silent}, states, "seed %d, second %d", seed, second)
			}
		}
	}
}

func TestSilent_ALuckyWinDoesNotSetTheStandardForAFarPeer(t *testing.T) {
	seen := statesDuring(t, 400, time.Second, fanout.Options[int, int]{CancelUnused: true}, func(i int) [3]behavior {
		if i == 0 {
			return [3]behavior{{latency: 4 * ms}, {latency: 6 * ms}, {latency: 5 * ms}}
		}
		return [3]behavior{{latency: 4 * ms}, {latency: 5 * ms}, {latency: 8 * ms}}
	})
	for _, states := range seen {
		require.Equal(t, []State{OK, OK, OK}, states)
	}
}

func TestSilent_PeerThatRarelyRespondsBeforeTheQuorumStaysOK(t *testing.T) {
	seen := statesDuring(t, 500, time.Second, fanout.Options[int, int]{CancelUnused: true}, func(i int) [3]behavior {
		if i%40 == 0 {
			return [3]behavior{{latency: 4 * ms}, {latency: 6 * ms}, {latency: 5 * ms}}
		}
		return [3]behavior{{latency: 4 * ms}, {latency: 5 * ms}, {latency: 8 * ms}}
	})
	for _, states := range seen {
		require.Equal(t, []State{OK, OK, OK}, states)
	}
}

func TestSilent_APeerThatHasNeverRespondedIsHungOnlyIfManyHedgesBeatIt(t *testing.T) {
	seen := statesDuring(t, 10, 5*time.Second, fanout.Options[int, int]{Hedge: 10 * ms, CancelUnused: true}, func(int) [3]behavior {
		return [3]behavior{{latency: time.Hour}, {latency: ms}, {latency: ms}}
	})
	require.Equal(t, [][]State{{Silent, OK, OK}}, seen)
	seen = statesDuring(t, 10, 5*time.Second, fanout.Options[int, int]{Hedge: 10 * ms, CancelUnused: true}, func(i int) [3]behavior {
		if i == 0 {
			return [3]behavior{{err: io.EOF}, {latency: ms}, {latency: ms}}
		}
		return [3]behavior{{latency: time.Hour}, {latency: ms}, {latency: ms}}
	})
	require.Equal(t, [][]State{{OK, OK, OK}}, seen)
}

// gatherFor reads 100 items from one of three peers once a second. An RPC takes 5 ms, and 1 ms for each item.
func gatherFor(t *testing.T, g *fanout.Group[int], seconds, hung int) {
	replicas := func(int) ([]int, int, error) { return []int{0, 1, 2}, 1, nil }
	for range seconds {
		_, err := fanout.Gather(t.Context(), g, 100, replicas, func(ctx context.Context, peer int, items []int) ([]fanout.Result[int], error) {
			if peer == hung {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			time.Sleep(time.Duration(5+len(items)) * ms)
			return make([]fanout.Result[int], len(items)), nil
		}, fanout.GatherOptions[int, int]{Adaptive: true, CancelUnused: true, Hedge: 200 * ms})
		require.NoError(t, err)
		time.Sleep(time.Second)
	}
}

func TestSlow_TheSmallProbesOfAGatherDoNotMakeItsOtherRPCsSlow(t *testing.T) {
	quick.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: time.Second, TrackPeers: true, Shards: 1}})
		defer g.List().Close()
		monitors := []*Monitor{NewMonitor[uint64](g.List())}
		for range 10 {
			gatherFor(t, g, 45, -1)
			require.Equal(t, []State{OK, OK, OK}, look(monitors))
		}
		gatherFor(t, g, 150, 2)
		require.Equal(t, []State{OK, OK, Silent}, look(monitors))
	})
}

func TestProbes_AreTriggeredByTimeOnlyWithTrackPeers(t *testing.T) {
	for tracked, want := range map[bool]int32{false: 2 * 20, true: 2*20 + 6} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[int](fanout.Config{Options: waitlist.Options{TrackPeers: tracked, Shards: 1}})
			var rpcs atomic.Int32
			for range 20 {
				_, err := fanout.Call(t.Context(), g, []int{0, 1, 2}, func(context.Context, int) (int32, error) {
					return rpcs.Add(1), nil
				}, fanout.Options[int, int32]{Adaptive: true})
				require.NoError(t, err)
				time.Sleep(time.Minute)
			}
			require.Equal(t, want, rpcs.Load())
		})
	}
}

// Only the fast RPCs survive such a deadline, so the peers' usual latency sinks below it.
func TestDeadline_NearTheUsualLatencyBlamesNoPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: time.Second, TrackPeers: true, Shards: 1}})
		defer g.List().Close()
		rng := rand.New(rand.NewPCG(1, 1))
		for i := range quick.FullOrShort(1000, 200) {
			allowed := time.Second
			if i > 50 && i%3 == 0 {
				allowed = 2 * ms
			}
			var latencies [3]time.Duration
			for p := range latencies {
				latencies[p] = time.Duration(float64(2*ms) * math.Exp(rng.NormFloat64()/2))
			}
			ctx, cancel := context.WithTimeout(t.Context(), allowed)
			_, _ = fanout.Call(ctx, g, []int{0, 1, 2}, func(ctx context.Context, peer int) (int, error) {
				select {
				case <-time.After(latencies[peer]):
					return 0, nil
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			}, fanout.Options[int, int]{CancelUnused: true})
			cancel()
			if time.Sleep(100 * ms); i%50 == 49 {
				require.Equal(t, []State{OK, OK, OK}, look([]*Monitor{NewMonitor[uint64](g.List())}), "after call %d", i)
			}
		}
	})
}

// The expected counts follow the table at window.Counts. Each step adds an RPC to peer 0.
func TestGroup_CountsEachRPCAsEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: time.Second, TrackPeers: true}})
		defer g.List().Close()
		// ask makes a call in which peer 0 behaves as b, and returns the totals of peer 0.
		ask := func(b behavior, limit time.Duration, peers ...int) seam.Peer {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, _ = fanout.Call(ctx, g, peers, func(ctx context.Context, peer int) (int, error) {
				b := []behavior{b, {30 * ms, nil}}[peer]
				select {
				case <-time.After(b.latency):
					return 0, b.err
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			}, fanout.Options[int, int]{Need: 1, Hedge: 10 * ms, CancelUnused: true, Classify: classify})
			synctest.Wait()
			return seam.GroupOf(g.List()).Peers()[0]
		}
		hung, blamed := behavior{time.Hour, nil}, behavior{ms, io.ErrShortWrite}
		require.Equal(t, 0.001, ask(behavior{ms, nil}, time.Hour, 0).SuccessTime)
		require.EqualValues(t, 1, ask(hung, time.Hour, 0, 1).Canceled)
		require.EqualValues(t, 1, ask(hung, time.Hour, 1, 0).Evidence.Beaten.N, "a hedge is not an initial RPC")
		require.EqualValues(t, 3, ask(hung, 20*ms, 0).Evidence.Canceled, "the peer is known to take 40 ms or more")
		e := ask(hung, 500*ms, 0).Evidence
		require.EqualValues(t, 1, e.Timeouts, "the deadline was long enough")
		require.EqualValues(t, 1, e.BeatenInARow.N, "a timeout is not a response")
		e = ask(blamed, time.Hour, 1, 0).Evidence
		require.Equal(t, []float64{1, 0, 0}, []float64{e.Blamed, e.BlamedFirst, e.BeatenInARow.N})
		for range 5 {
			ask(behavior{900 * ms, nil}, time.Hour, 0)
		}
		require.EqualValues(t, 2, ask(hung, time.Hour, 0).Evidence.Timeouts, "the group's Timeout is never too short")
	})
}

func TestGather_CountsTheShareOfFailedItemsBeforeAndAfterTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		_, err := fanout.Gather(t.Context(), g, 4, func(int) ([]int, int, error) { return []int{0, 1, 2}, 1, nil },
			func(_ context.Context, peer int, _ []int) ([]fanout.Result[int], error) {
				if time.Sleep(time.Duration(1+peer) * ms); peer == 1 {
					return make([]fanout.Result[int], 4), nil
				}
				return []fanout.Result[int]{{}, {Err: io.EOF}, {Err: io.EOF}, {Err: io.ErrShortWrite}}, nil
			}, fanout.GatherOptions[int, int]{Classify: classify})
		require.NoError(t, err)
		require.NoError(t, g.List().Shutdown(t.Context()))
		for _, peer := range []int{0, 2} {
			e := seam.GroupOf(g.List()).Peers()[peer].Evidence
			require.Equal(t, []float64{1, 1, 0.5, 0.25}, []float64{e.Successes.N, e.Failures, e.FailedShare, e.Blamed})
			require.Equal(t, []error{io.EOF, io.ErrShortWrite}, []error{e.LastFailure, e.LastBlame})
			require.Zero(t, g.Stats().Peers[peer].Failures)
		}
	})
}

// Every fourth caller's deadline is too short for any peer, and rpc reports that in its results.
func TestGather_ImpatientCallersBlameNoPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		for i := range 40 {
			ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Second, time.Second, time.Second, ms}[i%4])
			_, _ = fanout.Gather(ctx, g, 1, func(int) ([]int, int, error) { return []int{0, 1, 2}, 3, nil },
				func(ctx context.Context, _ int, _ []int) ([]fanout.Result[int], error) {
					time.Sleep(2 * ms)
					return []fanout.Result[int]{{Err: ctx.Err()}}, nil
				}, fanout.GatherOptions[int, int]{CancelUnused: true})
			cancel()
			time.Sleep(time.Second)
		}
		require.Equal(t, []State{OK, OK, OK}, look([]*Monitor{NewMonitor[uint64](g.List())}))
		require.EqualValues(t, 10, g.List().PeerHealth()[0].Failures, "the totals must still count each timeout")
	})
}

// The first minute has only health checks. Peer 2 is the slowest, so it finishes no other RPC.
func TestSlow_AHealthCheckMustCostAsMuchAsAUsualCall(t *testing.T) {
	costing := func(d time.Duration) [3]behavior { return [3]behavior{{d, nil}, {d, nil}, {d + ms, nil}} }
	for check, want := range map[time.Duration][]State{ms: {Slow, Slow, OK}, 20 * ms: {OK, OK, OK}} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[int](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
			defer g.List().Close()
			for second := range 180 {
				if second%10 == 0 {
					call(t, g, costing(check), fanout.Options[int, int]{})
				} else if second > 60 {
					call(t, g, costing(20*ms), fanout.Options[int, int]{CancelUnused: true})
				}
				time.Sleep(time.Second)
			}
			require.Equal(t, want, look([]*Monitor{NewMonitor[uint64](g.List())}), "with a check of %v", check)
		})
	}
}
