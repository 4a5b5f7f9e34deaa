package fanout_test

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/seam"
)

func closed(ch <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func (c *cluster) tally() waitlist.Tally { return c.List().Oldest(1)[0].Tally }

// wantTally checks which peers have acked, have failed and are missing, each in any order.
func (c *cluster) wantTally(tally waitlist.Tally, acked, failed, missing string) {
	c.t.Helper()
	require.Equal(c.t, sorted(acked), c.names(tally.Acked()), "acked")
	require.Equal(c.t, sorted(failed), c.names(maps.Keys(maps.Collect(tally.Refused()))), "failed")
	require.Equal(c.t, sorted(missing), c.names(tally.Missing()), "missing")
}

// silent returns the peers with more requests than responses.
func (c *cluster) silent() string {
	var ids []waitlist.PeerID
	for _, status := range c.List().Peers() {
		if status.Requests > status.Answers {
			ids = append(ids, status.Peer)
		}
	}
	return c.names(slices.Values(ids))
}

func TestNew(t *testing.T) {
	assert.PanicsWithValue(t, "fanout: Config.MaxStragglers is negative: -1", func() { fanout.New[int](fanout.Config{MaxStragglers: -1}) })
	scenarioWith(t, "Executor is not used", fanout.Config{Options: waitlist.Options{Executor: func(func()) {}}}, func(t *testing.T, c *cluster) {
		c.call("a", options{}).ok("a").wantSuccess("a")
	})
	named := fanout.Config{Options: waitlist.Options{PeerName: func(waitlist.PeerID) string { return "unused" }}}
	scenarioWith(t, "PeerName is not used", named, func(t *testing.T, c *cluster) {
		c.call("a", options{})
		assert.NotContains(t, c.tally().String(), "unused")
	})
}

func TestGroup_IdleHoldsNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine stays behind
		_, err := fanout.Call(context.Background(), fanout.New[string](fanout.Config{}), split("abc"), succeed, options{Hedge: hedge})
		assert.NoError(t, err)
	})
}

func TestGroup_SlowPeer(t *testing.T) {
	scenarioWith(t, "stragglers use no capacity", fanout.Config{Options: waitlist.Options{Capacity: 1}}, func(t *testing.T, c *cluster) {
		for range 3 {
			p := c.call("abc", options{})
			c.call("abc", options{}).wantError(0, waitlist.ErrFull)
			p.ok("ab").wantSuccess("ab")
		}
		assert.EqualValues(t, 3, c.List().Stats().Refused)
	})
	scenarioWith(t, "busy until a straggler returns", fanout.Config{MaxStragglers: 2}, func(t *testing.T, c *cluster) {
		first, second, third := c.call("abc", options{}), c.call("abc", options{}), c.batch("abc").wantWaiting("abc")
		first.ok("abc")
		second.ok("ab")
		third.ok("ab")
		c.advance(2 * timeout)
		assert.Equal(t, fanout.ErrBusy, c.call("abc", options{}).wantWaiting("ab").ok("ab").all[2].Err)
		c.call("abc", options{}).ok("a").fail("b", errOutage).wantLost(errOutage)
		c.down("x")
		c.call("cxa", options{}).wantError(0, errDown, fanout.ErrBusy, waitlist.ErrUnreachable)
		c.call("c", options{}).wantError(0, fanout.ErrBusy, waitlist.ErrUnreachable)
		second.ok("c")
		c.call("abc", options{}).wantWaiting("abc")
	})
	scenarioWith(t, "a peer that has responded is not busy", fanout.Config{MaxStragglers: 1}, func(t *testing.T, c *cluster) {
		for range kit.Rounds(500) {
			_, err := fanout.Call(t.Context(), c.Group, split("abc"), succeed, options{Need: 3})
			require.NoError(t, err)
		}
	})
}

func TestGroup_Shutdown(t *testing.T) {
	shutdown := func(ctx context.Context, c *cluster) <-chan struct{} {
		returned := make(chan struct{})
		go func() {
			defer close(returned)
			_ = c.List().Shutdown(ctx)
		}()
		synctest.Wait()
		return returned
	}
	scenario(t, "waits for calls and stragglers", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{})
		returned := shutdown(t.Context(), c)
		c.call("abc", options{}).wantError(0, waitlist.ErrClosed)
		assert.Equal(t, "c", p.ok("ab").wantSuccess("ab").live())
		c.down("c")
		assert.False(t, closed(returned))
		p.ok("c")
		assert.True(t, closed(returned))
	})
	scenario(t, "waits until the Timeout, and Done until rpc returns", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{}).ok("ab")
		returned := shutdown(t.Context(), c)
		c.advance(timeout)
		assert.True(t, closed(returned))
		assert.False(t, closed(c.List().Done()))
		p.ok("c")
		assert.True(t, closed(c.List().Done()))
		c.batch("abc").wantError(0, waitlist.ErrClosed)
	})
	scenario(t, "the end of its ctx aborts everything", func(t *testing.T, c *cluster) {
		waiting, straggling := c.batch("abc"), c.call("abc", options{}).ok("ab")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		<-shutdown(ctx, c)
		waiting.wantError(waitlist.EndClosed, waitlist.ErrClosed)
		assert.Empty(t, waiting.live()+straggling.live())
	})
	scenario(t, "Close aborts everything", func(t *testing.T, c *cluster) {
		waiting, straggling := c.call("abc", options{}), c.batch("abc").ok("ab")
		c.List().Close()
		assert.False(t, closed(c.List().Done()))
		waiting.wantError(waitlist.EndClosed, waitlist.ErrClosed)
		assert.Empty(t, waiting.live()+straggling.live())
	})
	scenario(t, "FailAll lets writes go on", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{})
		assert.Equal(t, 1, c.List().FailAll(errConflict))
		p.ok("ab").wantError(waitlist.EndFailed, errConflict)
		assert.Equal(t, "c", p.live())
	})
}

func TestGroup_Monitoring(t *testing.T) {
	var last waitlist.Ended
	observed := fanout.Config{Options: waitlist.Options{OnEnd: func(e waitlist.Ended) { last = e }}}
	scenarioWith(t, "OnEnd sees the decider and the cause", observed, func(t *testing.T, c *cluster) {
		c.call("abc", options{}).ok("c").fail("ab", errOutage)
		decider, _ := last.Tally.Decider()
		assert.Equal(t, c.Roster().ID("b"), decider)
		assert.Same(t, errOutage, last.Tally.Cause())
		assert.Equal(t, "c", c.names(last.Tally.Acked()))
		assert.Equal(t, waitlist.Stats{Added: 1, Unreachable: 1}, c.List().Stats())
	})
	scenario(t, "a spare peer is not missing, refused or silent", func(t *testing.T, c *cluster) {
		p := c.call("abcd", options{Need: 2, Hedge: hedge})
		before := c.tally()
		p.fail("a", errOutage)
		assert.Equal(t, "ab", c.names(before.Missing()))
		assert.Equal(t, "bc", c.names(c.tally().Missing()))
		assert.Equal(t, "a", c.names(maps.Keys(maps.Collect(c.tally().Refused()))))
		assert.Equal(t, "bc", c.silent())
	})
	scenario(t, "a peer that is last or canceled is not silent", func(t *testing.T, c *cluster) {
		c.call("abc", options{}).ok("abc")
		c.call("abc", options{CancelUnused: true}).ok("ab").fail("c", context.Canceled)
		assert.Empty(t, c.silent())
	})
	scenario(t, "a peer that times out is silent", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{Need: 1}).ok("a").fail("b", context.DeadlineExceeded)
		c.advance(timeout)
		p.fail("c", errOutage)
		assert.Equal(t, "bc", c.silent())
	})
	scenario(t, "the members of a batch are its peers", func(t *testing.T, c *cluster) {
		c.batch("abc", "cde").ok("c")
		assert.Equal(t, "abcde", c.names(slices.Values(c.tally().Quorum().Members())))
		assert.Equal(t, "abde", c.names(c.tally().Missing()))
	})
	scenario(t, "peers are enrolled, named and retired", func(t *testing.T, c *cluster) {
		c.call("a", options{}).ok("a")
		id, _ := c.Roster().Lookup("a")
		name, _ := seam.PeerNames(c.List())(uint64(id))
		assert.Equal(t, "a", name)
		c.down("a")
		c.List().PeerUp(id)
		c.Roster().Forget("a")
		assert.Empty(t, c.List().Peers())
		c.call("a", options{}).ok("a").wantSuccess("a")
	})
	scenarioWith(t, "a busy peer has failed, and a peer without items is not missing", fanout.Config{Options: observed.Options, MaxInFlight: 1}, func(t *testing.T, c *cluster) {
		c.call("c", options{})
		c.gather(gatherOptions{}, "abc", "cd").ok("ab")
		c.wantTally(last.Tally, "ab", "c", "")
	})
}

// Everything that can end a call races with everything else. Each call must end once, as the list counts it.
func TestGroup_Races(t *testing.T) {
	scenarioWith(t, "calls, PeerDown, FailAll, timeouts and Close", fanout.Config{MaxStragglers: 4}, func(t *testing.T, c *cluster) {
		var (
			wg      sync.WaitGroup
			settled atomic.Uint64
			ends    [waitlist.EndClosed + 1]atomic.Uint64
		)
		workers, calls := 6, max(kit.Rounds(150), 23) // 23 calls reach each case
		for worker := range workers {
			wg.Go(func() {
				for i := range calls {
					ctx, cancel := context.WithCancel(t.Context())
					_, err := fanout.Call(ctx, c.Group, split("abcde"), func(ctx context.Context, peer string) (int, error) {
						switch id := c.Roster().ID(peer); (i + 7*int(id)) % 23 {
						case 0:
							cancel()
						case 1:
							c.List().PeerDown(id, errDown)
							c.List().PeerUp(id)
						case 2:
							c.List().FailAll(errConflict)
						case 3, 10:
							return 0, errOutage
						case 4:
							if c.clock != nil {
								c.clock.Advance(timeout)
							}
						}
						return 1, ctx.Err()
					}, options{
						Hedge: time.Duration(worker%2) * hedge, CancelUnused: worker%3 == 0, Equal: equal,
						Settled: func([]reply, error) { settled.Add(1) },
					})
					cancel()
					end := waitlist.EndReached
					if err != nil {
						end = err.(*fanout.Error).End
					}
					ends[end].Add(1)
					runtime.Gosched()
				}
				c.List().Close()
			})
		}
		wg.Wait()
		<-c.List().Done()
		assert.EqualValues(t, workers*calls, settled.Load())
		assert.Equal(t, ends[0].Load(), c.List().Stats().Refused)
		for end, n := range c.List().Stats().Ends() {
			assert.Equal(t, ends[end].Load(), n, end)
		}
	})
}

func TestGroup_CompleteOnItsListFailsTheCall(t *testing.T) {
	scenario(t, "call", func(t *testing.T, c *cluster) {
		p := c.call("abc", options{})
		c.List().Complete(c.List().Oldest(1)[0].Key, nil)
		p.ok("ab").wantError(waitlist.EndCompleted, waitlist.ErrNoReason)
	})
}

func TestGroup_BlockedUserCodeIsVisible(t *testing.T) {
	want := func(c *cluster, settling, running int) {
		c.t.Helper()
		synctest.Wait()
		stats := c.List().Stats()
		assert.Equal(c.t, []int{settling, running}, []int{stats.Settling, stats.Running})
	}
	for name, need := range map[string]int{"after a straggler": 1, "without stragglers": 2, "of a rejected call": 3} {
		scenario(t, "Settled "+name, func(t *testing.T, c *cluster) {
			p, unblock := newProbe[int](t), make(chan struct{})
			go fanout.Call(t.Context(), c.Group, split("ab"), p.rpc, options{Need: need, Settled: func([]reply, error) { <-unblock }})
			synctest.Wait()
			p.ok(p.called())
			want(c, 0, 1)
			c.List().Close()
			assert.False(t, closed(c.List().Done()))
			close(unblock)
			want(c, 0, 0)
		})
	}
	scenario(t, "an RPC that ignores its Timeout", func(t *testing.T, c *cluster) {
		p := newProbe[int](t)
		go fanout.Call(t.Context(), c.Group, split("abc"), p.rpc, options{})
		synctest.Wait()
		p.ok("ab")
		want(c, 1, 0)
		c.advance(timeout)
		want(c, 0, 1)
		c.List().Close()
		assert.False(t, closed(c.List().Done()), "Done must wait for the rpc function")
		p.ok("c")
		want(c, 0, 0)
	})
}

// stalled is a context that holds up the caller, as a busy scheduler would, until resume is closed.
type stalled struct {
	context.Context
	resume chan struct{}
}

func (s stalled) Done() <-chan struct{} {
	<-s.resume
	return s.Context.Done()
}

func TestGroup_SlowCallerKeepsItsVerdict(t *testing.T) {
	for name, overtake := range map[string]func(*cluster){
		"Close":   func(c *cluster) { c.List().Close() },
		"FailAll": func(c *cluster) { assert.Zero(c.t, c.List().FailAll(errConflict)) },
		"Timeout": func(c *cluster) { c.advance(timeout) },
		"Shutdown": func(c *cluster) {
			ctx, cancel := context.WithCancel(c.t.Context())
			cancel()
			assert.NoError(c.t, c.List().Shutdown(ctx))
		},
	} {
		scenario(t, name, func(t *testing.T, c *cluster) {
			ctx := stalled{t.Context(), make(chan struct{})}
			met := c.callIn(ctx, "abc", options{}).ok("ab")
			lost := c.callIn(ctx, "abc", options{}).fail("ab", errOutage)
			fatal := c.callIn(ctx, "abc", options{Classify: classify}).fail("a", errFatal)
			overtake(c)
			close(ctx.resume)
			synctest.Wait()
			met.wantSuccess("ab")
			lost.wantLost(errOutage)
			fatal.wantError(waitlist.EndFailed, errFatal)
		})
	}
}

func TestGo_StartsEveryRPCWithNoLockHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *cluster
		var started, busy atomic.Int32
		c = newCluster(t, fanout.Config{Go: func(run func()) {
			c.PeerDown("z", errDown) // locks the list and the call
			c.Stats()
			started.Add(1)
			go func() { busy.Add(1); run(); busy.Add(-1) }()
		}})
		p := newProbe[int](t)
		go fanout.Call(t.Context(), c.Group, split("abcdz"), p.rpc, options{Need: 1, Hedge: hedge, Settled: func([]reply, error) { <-t.Context().Done() }})
		synctest.Wait()
		c.advance(hedge)
		p.fail("a", errOutage)
		c.down("b")
		assert.EqualValues(t, 4, started.Load())
		p.ok("cdb")
		assert.Zero(t, busy.Load(), "a blocked Settled holds no worker")
	})
}
