package main

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// watcher is a screen for tests.
type watcher func(progress)

func (watcher) say(string, ...any) {}
func (w watcher) show(p progress)  { w(p) }
func ignore(progress)              {}
func total(ends []int) (sum int) {
	for _, n := range ends {
		sum += n
	}
	return sum
}

// bothLists runs a test with each way to lead.
func bothLists(t *testing.T, test func(t *testing.T, cfg config)) {
	for name, log := range map[string]bool{"WaitingList": false, "WatermarkList": true} {
		t.Run(name, func(t *testing.T) {
			test(t, config{log: log, window: 256, timeout: time.Minute, patience: 10 * time.Millisecond})
		})
	}
}

func mustRun(t *testing.T, ctx context.Context, cfg config, src source, w watcher) *result {
	t.Helper()
	res, err := run(ctx, cfg, newLeader, src, w)
	require.NoError(t, err)
	require.Empty(t, res.faults)
	require.NoError(t, res.inputErr)
	require.Equal(t, res.sent, res.answered)
	require.Equal(t, res.sent, total(res.ends[:]))
	s := res.stats
	require.Zero(t, s.Parked+s.Running+s.Settling)
	if !res.interrupted {
		require.Positive(t, res.agreed, "the stores of the living are the same")
	}
	require.EqualValues(t, res.sent-res.ends[0], s.Added)
	return res
}

func TestEveryWriteCommits(t *testing.T) {
	writes := sized(3000, 600)
	bothLists(t, func(t *testing.T, cfg config) {
		res := mustRun(t, t.Context(), cfg, generated(writes), ignore)
		assert.Equal(t, writes, res.ends[waitlist.EndReached])
		decided := 0
		for _, n := range res.ledger.decided {
			decided += n
		}
		assert.Equal(t, writes, decided, "every commit has one peer that decided it")
		assert.Equal(t, writes, res.ledger.waits.n)
		assert.Equal(t, writes, res.nodes[0].store.len())
	})
}

func TestLossDuplicatesAndDisorderBreakNoPromise(t *testing.T) {
	writes := sized(2000, 500)
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.faults = faults{drop: 0.2, duplicate: 0.2, delay: 3 * time.Millisecond}
		if !cfg.log {
			cfg.timeout = 200 * time.Millisecond // what is lost stays lost
		}
		res := mustRun(t, t.Context(), cfg, generated(writes), ignore)
		if cfg.log {
			assert.Equal(t, writes, res.ends[waitlist.EndReached], "gaps are repaired")
		} else {
			assert.Equal(t, writes, res.ends[waitlist.EndReached]+res.ends[waitlist.EndTimedOut])
			assert.Positive(t, res.ends[waitlist.EndTimedOut])
			assert.Positive(t, res.ledger.acks-res.ledger.early, "acks that came late and counted")
			assert.Positive(t, res.stats.AcksUnknown, "acks of writes that had settled")
		}
		assert.Positive(t, res.ends[waitlist.EndReached])
		assert.Positive(t, res.stats.AcksDuplicate)
	})
}

func TestALostMajorityIsRefusedAtOnceAndNotAfterItsTimeout(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		if cfg.log {
			cfg.timeout = 300 * time.Millisecond // what has an index waits for its peers to return
		}
		cfg.events = []event{{peer: 2, after: 300}, {peer: 3, after: 600}}
		res := mustRun(t, t.Context(), cfg, generated(sized(20_000, 4000)), ignore)
		assert.Positive(t, res.ends[waitlist.EndReached])
		assert.Less(t, res.nodes[1].store.len(), 1500, "the dead hold what they had")
		assert.Equal(t, cfg.events, res.happened)
		if !cfg.log {
			assert.Zero(t, res.ends[waitlist.EndTimedOut])
			assert.LessOrEqual(t, res.ends[waitlist.EndUnreachable], cfg.window, "what was parked when the leader noticed")
		}
		assert.Positive(t, res.ends[0])
		assert.Equal(t, res.ends[0], res.refused[tooFewPeers])
		assert.Equal(t, res.nodes[0].store.len(), res.sent-res.ends[0], "what was refused is on no node")
	})
}

func TestALostMajority_WhatIsParkedEnds(t *testing.T) {
	writes := sized(10_000, 1000)
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.faults.drop = 1 // nothing can commit
		cfg.faults.healed = new(atomic.Bool)
		end := waitlist.EndUnreachable // at once, not after a minute
		if cfg.log {
			cfg.timeout, end = 300*time.Millisecond, waitlist.EndTimedOut // its peers may return and get the log
		}
		c, lead, led := started(t, cfg)
		cl, err := dial(t.Context(), c.node(leaderID).addr(), c.token, cfg.window, func(int) {})
		require.NoError(t, err)
		res := &result{ledger: led, log: cfg.log}
		err = write(t.Context(), cfg, lead, cl, generated(writes), watcher(func(progress) {
			if lead.List().Stats().Added >= uint64(cfg.window) {
				c.kill(2)
				c.kill(3)
			}
		}), res)
		require.NoError(t, err)
		judge(cfg, c, cl, res)
		assert.Empty(t, res.faults)
		assert.GreaterOrEqual(t, res.ends[end], cfg.window)
		assert.Equal(t, writes, res.ends[end]+res.refused[tooFewPeers])
	})
}

func TestAMinorityMayDieUnnoticed(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.events = []event{{peer: 3}}
		res := mustRun(t, t.Context(), cfg, generated(1000), ignore)
		assert.Equal(t, 1000, res.ends[waitlist.EndReached])
		assert.Equal(t, 1000, res.ledger.unneeded[3]+res.ledger.refused[3])
		assert.Zero(t, res.nodes[2].store.len())
	})
}

func TestAnInterruptGivesBackWhatIsParked(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.faults.drop = 1 // nothing can commit
		cfg.faults.healed = new(atomic.Bool)
		c, lead, led := started(t, cfg)
		cl, err := dial(t.Context(), c.node(leaderID).addr(), c.token, cfg.window, func(int) {})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		res := &result{ledger: led, log: cfg.log}
		err = write(ctx, cfg, lead, cl, generated(10_000), watcher(func(progress) {
			if lead.List().Stats().Parked == cfg.window { // what was sent may still be on its way to the leader
				cancel()
			}
		}), res)
		require.NoError(t, err)
		judge(cfg, c, cl, res)
		assert.Empty(t, res.faults)
		assert.True(t, res.interrupted)
		assert.Equal(t, cfg.window, res.givenBack)
		assert.Equal(t, cfg.window, res.ends[waitlist.EndClosed])
		assert.Equal(t, res.sent, res.givenBack+res.ends[0], "what came after the drain began was refused")
	})
}

// drainWatcher is a screen that interrupts the run once the window is full, and notes what was unanswered in the
// progress shown after the leader was drained.
type drainWatcher struct {
	window     int
	interrupt  func()
	drained    atomic.Bool
	unanswered atomic.Int64
}

func (w *drainWatcher) say(format string, _ ...any) {
	if strings.HasPrefix(format, "drained") {
		w.drained.Store(true)
	}
}

func (w *drainWatcher) show(p progress) {
	if p.sent == w.window {
		w.interrupt()
	}
	if w.drained.Load() {
		w.unanswered.Add(int64(p.sent - p.answered))
	}
}

func TestAnInterrupt_NothingIsShownOnItsWayAfterTheDrain(t *testing.T) {
	cfg := config{window: 1024, timeout: time.Minute, patience: 20 * time.Millisecond, faults: faults{drop: 1}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := drainWatcher{window: cfg.window, interrupt: cancel}
	res, err := run(ctx, cfg, newLeader, generated(10_000), &w)
	require.NoError(t, err)
	require.True(t, res.interrupted)
	require.True(t, w.drained.Load())
	require.Zero(t, w.unanswered.Load())
}

func TestAValueThatNoStoreTakes(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		in := strings.NewReader("a=1\nb=" + strings.Repeat("x", maxValue+1) + "\nc=3\n")
		res := mustRun(t, t.Context(), cfg, lines{name: "test", r: io.NopCloser(in)}, ignore)
		assert.Equal(t, 2, res.ends[waitlist.EndReached])
		if cfg.log {
			assert.Equal(t, 1, res.ends[0], "it never got an index")
		} else {
			assert.Equal(t, 1, res.ends[waitlist.EndUnreachable], "its peers refused it")
		}
	})
}

// Connections that break are not peers that are gone: the links come back, and
// with a log everything lost on the way is sent again.
func TestBrokenLinksAreRepaired(t *testing.T) {
	const writes = 3000
	cfg := config{log: true, timeout: time.Minute}
	c, lead, led := started(t, cfg)
	cut := func(answered int) {
		if answered%500 != 0 {
			return
		}
		for _, n := range c.Nodes()[1:] {
			n.Disconnect()
		}
	}
	cl, err := dial(t.Context(), c.node(1).addr(), c.node(1).token, 256, cut)
	require.NoError(t, err)
	ch := make(chan op, maxBatch)
	go func() {
		_ = generated(writes).run(t.Context(), ch)
		close(ch)
	}()
	require.NoError(t, cl.run(t.Context(), ch))
	assert.Zero(t, drain(lead, time.Second))
	assert.Equal(t, writes, cl.progress().ends[waitlist.EndReached])
	assert.Empty(t, verify(cl, c.Nodes(), led, false))
}

// When a client goes, what is parked for it ends with its session.
func TestAClientThatGoesTakesItsWritesWithIt(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.faults.drop = 1
		c, lead, _ := started(t, cfg)
		conn, in := connect(t, c.node(1), hello{token: c.node(1).token, client: true})
		_, err := conn.Write(appendOps(nil, kindWrite, []op{{id: 1, key: "a", value: "1"}, {id: 2, key: "b", value: "2"}}))
		require.NoError(t, err)
		require.Eventually(t, func() bool { return lead.List().Stats().Parked == 2 }, 10*time.Second, time.Millisecond)
		conn.Close()
		_, _, err = in.next()
		require.Error(t, err)
		require.Eventually(t, func() bool { return lead.List().Stats().SessionEnded == 2 }, 10*time.Second, time.Millisecond)
		assert.Zero(t, drain(lead, 10*time.Millisecond))
	})
}

// connect opens a connection to a node and says hello.
func connect(t *testing.T, n *node, h hello) (net.Conn, *frameReader) {
	t.Helper()
	conn, err := net.Dial("tcp", n.addr())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = conn.Write(appendHello(nil, h))
	require.NoError(t, err)
	in := newFrameReader(conn)
	k, _, err := in.next()
	require.NoError(t, err)
	require.Equal(t, kindHello, k)
	return conn, in
}

func TestStrangersAreHungUpOn(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		c, lead, _ := started(t, cfg)
		token := c.node(1).token
		for name, c := range map[string]struct {
			to    *node
			h     hello
			bytes []byte
		}{
			"another cluster":             {c.node(1), hello{token: token + 1, client: true}, nil},
			"a client at a follower":      {c.node(2), hello{token: token, client: true}, nil},
			"a client that sends acks":    {c.node(1), hello{token: token, client: true}, appendIDs(nil, kindStored, 1)},
			"a client that sends garbage": {c.node(1), hello{token: token, client: true}, []byte("GET / HTTP/1.1\r\n\r\n")},
			"a leader that sends writes":  {c.node(2), hello{token: token, peer: 1}, writesOf(3, op{key: "a"})},
			"a leader that sends garbage": {c.node(2), hello{token: token, peer: 1}, []byte{0, 0, 0, 3, byte(kindStore), 255, 255}},
		} {
			conn, in := connect(t, c.to, c.h)
			_, _ = conn.Write(c.bytes)
			_, _, err := in.next()
			assert.Error(t, err, name)
		}
		// Acks of what was never sent.
		if cfg.log {
			require.ErrorIs(t, lead.heard(2, kindAppended, appendIDs(nil, kindAppended, 7)[5:]), errMalformed)
		} else {
			require.NoError(t, lead.heard(2, kindStored, appendIDs(nil, kindStored, 7)[5:]))
			assert.EqualValues(t, 1, lead.List().Stats().AcksUnknown)
		}
		require.ErrorIs(t, lead.heard(2, kindHello, appendIDs(nil, kindHello, 7)[5:]), errMalformed)
		require.ErrorIs(t, lead.heard(2, kindStored, []byte{9}), errMalformed)
		assert.Zero(t, drain(lead, time.Second))
	})
}

// The client stops as well when a run is interrupted, and may be the first to
// notice.
func TestInterrupt_CountsAlsoIfTheClientEndsFirst(t *testing.T) {
	for range 20 {
		ctx, cancel := context.WithCancel(t.Context())
		cfg := config{window: 16, timeout: time.Minute, patience: time.Second, events: []event{{peer: 3, after: 1 << 40}}}
		res := mustRun(t, ctx, cfg, held{First: generated(10)}, func(p progress) {
			if p.answered >= 10 {
				cancel()
			}
		})
		require.True(t, res.interrupted)
		require.True(t, res.ok(), "it need not have come to its events")
	}
}

// A leader that forgets must bring a peer up to date that has been away for
// longer than it remembers, and the client's books must balance all the same.
func TestHold_EverybodyForgetsAndStillAgrees(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		cfg.keep, cfg.window = sized(1000, 100), sized(256, 25)
		cfg.events = []event{{peer: 3, after: cfg.keep / 2}, {peer: 3, after: 8 * cfg.keep, returns: true}}
		res := mustRun(t, t.Context(), cfg, generated(12*cfg.keep), ignore)
		assert.Equal(t, 12*cfg.keep, res.ends[waitlist.EndReached])
		for _, n := range res.nodes {
			assert.LessOrEqual(t, n.store.len(), cfg.keep)
		}
		assert.Equal(t, 3, res.agreed)
		assert.Equal(t, cfg.keep, res.nodes[2].store.len())
	})
}
