package main

import (
	"context"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// watcher is a screen for tests.
type watcher func(scenario.Progress)

func (watcher) Printf(string, ...any)      {}
func (w watcher) Show(p scenario.Progress) { w(p) }
func ignore(scenario.Progress)             {}
func total(ends []int) (sum int) {
	for _, n := range ends {
		sum += n
	}
	return sum
}

// bothLists runs a test with each way to lead.
func bothLists(t *testing.T, test func(t *testing.T, cfg scenario.Config)) {
	for name, log := range map[string]bool{"WaitingList": false, "WatermarkList": true} {
		t.Run(name, func(t *testing.T) {
			test(t, scenario.Config{Log: log, Window: 256, Timeout: patience, Grace: patience})
		})
	}
}

// lockstep is a screen that holds the client up after each event until the leader has noticed it.
type lockstep struct {
	watcher
	lead cluster.Leader
}

func (s *lockstep) Printf(format string, args ...any) {
	if strings.HasPrefix(format, "peer ") {
		await(func() bool { return isDown(s.lead, args[0].(waitlist.PeerID)) == (args[1] != "returned") })
	}
}

func mustRun(t *testing.T, ctx context.Context, cfg scenario.Config, src scenario.Source, w watcher) *scenario.Result {
	t.Helper()
	screen := &lockstep{watcher: w}
	res, err := scenario.Run(ctx, cfg, func(n *cluster.Node, cfg scenario.Config, m *scenario.Metrics) (_ cluster.Leader, err error) {
		screen.lead, err = newLeader(n, cfg, m)
		return screen.lead, err
	}, src, screen)
	require.NoError(t, err)
	require.Empty(t, res.Violations)
	require.NoError(t, res.InputErr)
	require.Equal(t, res.Sent, res.Replied)
	require.Equal(t, res.Sent, total(res.Ends[:]))
	s := res.Stats
	require.Zero(t, s.Parked+s.Running+s.Settling)
	if !res.Interrupted {
		require.Positive(t, res.Agreed, "the stores of the living are the same")
	}
	require.EqualValues(t, res.Sent-res.Ends[0], s.Added)
	return res
}

func TestEveryWriteCommits(t *testing.T) {
	writes := quick.FullOrShort(3000, 100)
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
		assert.Equal(t, writes, res.Ends[waitlist.EndReached])
		decided := 0
		for _, n := range res.Metrics.Decided {
			decided += n
		}
		assert.Equal(t, writes, decided, "every commit has one peer that decided it")
		assert.Equal(t, writes, res.Metrics.Waits.Count)
		assert.Equal(t, writes, res.Nodes[0].Store.Len())
	})
}

func TestLossDuplicatesAndDisorderBreakNoPromise(t *testing.T) {
	writes := quick.FullOrShort(2000, 100)
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Faults = wire.Faults{Drop: 0.2, Duplicate: 0.2, Delay: 3 * time.Millisecond}
		if !cfg.Log {
			cfg.Timeout = 200 * time.Millisecond // what is lost stays lost
		}
		for try, exercised := 0, false; !exercised; try++ { // on a busy machine every write may time out
			require.Less(t, try, 8, "no run had successes, duplicate acks and late acks")
			res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
			cfg.Timeout *= 2
			exercised = res.Ends[waitlist.EndReached] > 0 && res.Stats.AcksDuplicate > 0
			if cfg.Log {
				require.Equal(t, writes, res.Ends[waitlist.EndReached], "gaps are repaired")
				continue
			}
			require.Equal(t, writes, res.Ends[waitlist.EndReached]+res.Ends[waitlist.EndTimedOut])
			require.Positive(t, res.Ends[waitlist.EndTimedOut])
			// Some acks came late and counted, and some were for writes that had settled.
			exercised = exercised && res.Metrics.Acks > res.Metrics.EarlyAcks && res.Stats.AcksUnknown > 0
		}
	})
}

func TestALostMajorityIsRejectedAtOnceAndNotAfterItsTimeout(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		if cfg.Log {
			cfg.Timeout = 300 * time.Millisecond // what has an index waits for its peers to return
		}
		cfg.Events = []scenario.Event{{Peer: 2, After: 300}, {Peer: 3, After: 600}}
		run := func() *scenario.Result {
			return mustRun(t, t.Context(), cfg, scenario.Generated(quick.FullOrShort(20_000, 1000)), ignore)
		}
		res := run()
		for try := 0; try < 8 && res.Ends[waitlist.EndReached] == 0; try++ { // on a busy machine every write may time out
			cfg.Timeout *= 2
			res = run()
		}
		assert.Positive(t, res.Ends[waitlist.EndReached])
		assert.Less(t, res.Nodes[1].Store.Len(), 1500, "the dead hold what they had")
		assert.Equal(t, cfg.Events, res.Happened)
		if !cfg.Log {
			assert.Zero(t, res.Ends[waitlist.EndTimedOut])
			assert.LessOrEqual(t, res.Ends[waitlist.EndUnreachable], cfg.Window, "what was parked when the leader noticed")
		}
		assert.Positive(t, res.Ends[0])
		assert.Equal(t, res.Ends[0], res.Rejected[wire.TooFewPeers])
		assert.Equal(t, res.Nodes[0].Store.Len(), res.Sent-res.Ends[0], "what was refused is on no node")
	})
}

func TestALostMajority_WhatIsParkedEnds(t *testing.T) {
	writes := quick.FullOrShort(10_000, 400)
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Faults.Drop = 1 // nothing can commit
		cfg.Faults.Healed = new(atomic.Bool)
		end := waitlist.EndUnreachable // at once, not after a minute
		if cfg.Log {
			cfg.Timeout, end = 300*time.Millisecond, waitlist.EndTimedOut // its peers may return and get the log
		}
		c, lead, metrics := started(t, cfg)
		cl, err := scenario.Dial(t.Context(), c.Node(cluster.LeaderID).Addr(), c.Token, cfg.Window, func(int) {})
		require.NoError(t, err)
		res := &scenario.Result{Metrics: metrics, Log: cfg.Log}
		err = scenario.Write(t.Context(), cfg, lead, cl, scenario.Generated(writes), watcher(func(scenario.Progress) {
			if lead.List().Stats().Added >= uint64(cfg.Window) {
				c.Kill(2)
				c.Kill(3)
			}
		}), res)
		require.NoError(t, err)
		scenario.Finish(cfg, c, cl, res)
		assert.Empty(t, res.Violations)
		assert.GreaterOrEqual(t, res.Ends[end], cfg.Window)
		assert.Equal(t, writes, res.Ends[end]+res.Rejected[wire.TooFewPeers])
	})
}

func TestAMinorityMayDieUnnoticed(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Events = []scenario.Event{{Peer: 3}}
		writes := quick.FullOrShort(1000, 100)
		res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
		assert.Equal(t, writes, res.Ends[waitlist.EndReached])
		assert.Equal(t, writes, res.Metrics.Unneeded[3]+res.Metrics.Nacked[3])
		assert.Zero(t, res.Nodes[2].Store.Len())
	})
}

func TestInterrupt_AbortsParkedWrites(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Faults.Drop, cfg.Grace = 1, time.Millisecond // nothing can commit
		cfg.Faults.Healed = new(atomic.Bool)
		c, lead, metrics := started(t, cfg)
		cl, err := scenario.Dial(t.Context(), c.Node(cluster.LeaderID).Addr(), c.Token, cfg.Window, func(int) {})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		res := &scenario.Result{Metrics: metrics, Log: cfg.Log}
		err = scenario.Write(ctx, cfg, lead, cl, scenario.Generated(10_000), watcher(func(scenario.Progress) {
			if lead.List().Stats().Parked == cfg.Window { // a sent write may not be parked yet
				cancel()
			}
		}), res)
		require.NoError(t, err)
		scenario.Finish(cfg, c, cl, res)
		assert.Empty(t, res.Violations)
		assert.True(t, res.Interrupted)
		assert.Equal(t, cfg.Window, res.Aborted)
		assert.Equal(t, cfg.Window, res.Ends[waitlist.EndClosed])
		assert.Equal(t, res.Sent, res.Aborted+res.Ends[0], "what came after the drain began was refused")
	})
}

// drainWatcher is a screen that interrupts the run once the window is full, and notes what was in flight in the
// progress shown after the leader was drained.
type drainWatcher struct {
	window    int
	interrupt func()
	drained   atomic.Bool
	inFlight  atomic.Int64
}

func (w *drainWatcher) Printf(format string, _ ...any) {
	if strings.HasPrefix(format, "drained") {
		w.drained.Store(true)
	}
}

func (w *drainWatcher) Show(p scenario.Progress) {
	if p.Sent == w.window {
		w.interrupt()
	}
	if w.drained.Load() {
		w.inFlight.Add(int64(p.Sent - p.Replied))
	}
}

func TestInterrupt_ShowsNoWriteInFlightAfterTheDrain(t *testing.T) {
	cfg := scenario.Config{Window: 1024, Timeout: patience, Grace: 20 * time.Millisecond, Faults: wire.Faults{Drop: 1}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := drainWatcher{window: cfg.Window, interrupt: cancel}
	res, err := scenario.Run(ctx, cfg, newLeader, scenario.Generated(10_000), &w)
	require.NoError(t, err)
	require.True(t, res.Interrupted)
	require.True(t, w.drained.Load())
	require.Zero(t, w.inFlight.Load())
}

func TestOversizedValueFailsOnlyItsOwnWrite(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		in := strings.NewReader("a=1\nb=" + strings.Repeat("x", cluster.MaxValue+1) + "\nc=3\n")
		res := mustRun(t, t.Context(), cfg, scenario.Lines{Name: "test", Reader: io.NopCloser(in)}, ignore)
		assert.Equal(t, 2, res.Ends[waitlist.EndReached])
		if cfg.Log {
			assert.Equal(t, 1, res.Ends[0], "it never got an index")
		} else {
			assert.Equal(t, 1, res.Ends[waitlist.EndUnreachable], "its peers refused it")
		}
	})
}

// Connections that break are not peers that are gone: the links come back, and
// with a log everything lost on the way is sent again.
func TestBrokenLinksAreRepaired(t *testing.T) {
	writes := quick.FullOrShort(3000, 300)
	cfg := scenario.Config{Log: true, Timeout: patience}
	c, lead, metrics := started(t, cfg)
	cut := func(replied int) {
		if replied%(writes/6) != 0 {
			return
		}
		for _, n := range c.Nodes()[1:] {
			n.Disconnect()
		}
	}
	cl, err := scenario.Dial(t.Context(), c.Node(1).Addr(), c.Node(1).Token, 256, cut)
	require.NoError(t, err)
	ch := make(chan wire.Op, wire.MaxBatch)
	go func() {
		_ = scenario.Generated(writes).Run(t.Context(), ch)
		close(ch)
	}()
	require.NoError(t, cl.Run(t.Context(), ch))
	assert.Zero(t, scenario.Drain(lead, patience))
	assert.Equal(t, writes, cl.Progress().Ends[waitlist.EndReached])
	assert.Empty(t, scenario.Verify(cl, c.Nodes(), metrics, false))
}

func TestClientDisconnectEndsItsParkedWrites(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Faults.Drop = 1
		c, lead, _ := started(t, cfg)
		conn, in := connect(t, c.Node(1), wire.Hello{Token: c.Node(1).Token, Client: true})
		_, err := conn.Write(wire.AppendOps(nil, wire.KindWrite, []wire.Op{{ID: 1, Key: "a", Value: "1"}, {ID: 2, Key: "b", Value: "2"}}))
		require.NoError(t, err)
		await(func() bool { return lead.List().Stats().Parked == 2 })
		conn.Close()
		_, _, err = in.Next()
		require.Error(t, err)
		await(func() bool { return lead.List().Stats().SessionEnded == 2 })
		assert.Zero(t, scenario.Drain(lead, 10*time.Millisecond))
	})
}

// connect opens a connection to a node and says hello.
func connect(t *testing.T, n *cluster.Node, h wire.Hello) (net.Conn, *wire.FrameReader) {
	t.Helper()
	conn, err := net.Dial("tcp", n.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = conn.Write(wire.AppendHello(nil, h))
	require.NoError(t, err)
	in := wire.NewFrameReader(conn)
	k, _, err := in.Next()
	require.NoError(t, err)
	require.Equal(t, wire.KindHello, k)
	return conn, in
}

func TestWrongGreetingOrUnexpectedFrameClosesTheConnection(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		c, lead, _ := started(t, cfg)
		token := c.Node(1).Token
		for name, c := range map[string]struct {
			to    *cluster.Node
			h     wire.Hello
			bytes []byte
		}{
			"another cluster":             {c.Node(1), wire.Hello{Token: token + 1, Client: true}, nil},
			"a client at a follower":      {c.Node(2), wire.Hello{Token: token, Client: true}, nil},
			"a client that sends acks":    {c.Node(1), wire.Hello{Token: token, Client: true}, wire.AppendIDs(nil, wire.KindStored, 1)},
			"a client that sends garbage": {c.Node(1), wire.Hello{Token: token, Client: true}, []byte("GET / HTTP/1.1\r\n\r\n")},
			"a leader that sends writes":  {c.Node(2), wire.Hello{Token: token, Peer: 1}, writesOf(3, wire.Op{Key: "a"})},
			"a leader that sends garbage": {c.Node(2), wire.Hello{Token: token, Peer: 1}, []byte{0, 0, 0, 3, byte(wire.KindStore), 255, 255}},
		} {
			conn, in := connect(t, c.to, c.h)
			_, _ = conn.Write(c.bytes)
			_, _, err := in.Next()
			assert.Error(t, err, name)
		}
		// A peer acks a write that was never sent.
		if cfg.Log {
			require.ErrorIs(t, lead.Receive(2, wire.KindAppended, wire.AppendIDs(nil, wire.KindAppended, 7)[5:]), wire.ErrMalformed)
		} else {
			require.NoError(t, lead.Receive(2, wire.KindStored, wire.AppendIDs(nil, wire.KindStored, 7)[5:]))
			assert.EqualValues(t, 1, lead.List().Stats().AcksUnknown)
		}
		require.ErrorIs(t, lead.Receive(2, wire.KindHello, wire.AppendIDs(nil, wire.KindHello, 7)[5:]), wire.ErrMalformed)
		require.ErrorIs(t, lead.Receive(2, wire.KindStored, []byte{9}), wire.ErrMalformed)
		assert.Zero(t, scenario.Drain(lead, patience))
	})
}

// The client stops as well when a run is interrupted, and may be the first to
// notice.
func TestInterrupt_IsReportedEvenIfTheClientStopsFirst(t *testing.T) {
	for range kit.Rounds(20) {
		ctx, cancel := context.WithCancel(t.Context())
		cfg := scenario.Config{Window: 16, Timeout: patience, Grace: patience, Events: []scenario.Event{{Peer: 3, After: math.MaxInt}}}
		res := mustRun(t, ctx, cfg, scenario.Endless{First: scenario.Generated(10)}, func(p scenario.Progress) {
			if p.Replied >= 10 {
				cancel()
			}
		})
		require.True(t, res.Interrupted)
		require.True(t, res.OK(), "it need not have come to its events")
	}
}

// Each node keeps only its latest writes. Peer 3 misses more writes than the leader keeps, and must
// still catch up. Every write must succeed.
func TestHold_StoresAgreeAlthoughOldWritesAreDiscarded(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		cfg.Keep, cfg.Window = quick.FullOrShort(1000, 40), quick.FullOrShort(256, 10)
		cfg.Events = []scenario.Event{{Peer: 3, After: cfg.Keep / 2}, {Peer: 3, After: 8 * cfg.Keep, Returns: true}}
		res := mustRun(t, t.Context(), cfg, scenario.Generated(12*cfg.Keep), ignore)
		assert.Equal(t, 12*cfg.Keep, res.Ends[waitlist.EndReached])
		for _, n := range res.Nodes {
			assert.LessOrEqual(t, n.Store.Len(), cfg.Keep)
		}
		assert.Equal(t, 3, res.Agreed)
		assert.Equal(t, cfg.Keep, res.Nodes[2].Store.Len())
	})
}
