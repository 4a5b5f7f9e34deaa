package main

import (
	"errors"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// A peer that is slower than the quorum is not silent. Only who has not acked when
// the write's time is over gets a hint.
func TestHints_NoneForWhoOnlyCameLate(t *testing.T) {
	cfg := config{window: 256, timeout: time.Minute, patience: time.Second}
	cfg.faults.delay = 2 * time.Millisecond
	res := mustRun(t, t.Context(), cfg, generated(1000), ignore)
	assert.Equal(t, 1000, res.ends[waitlist.EndReached])
	assert.Equal(t, 1000, res.ledger.settles)
	assert.Equal(t, 3000, res.ledger.acks, "everybody has answered in the end")
	assert.Positive(t, res.ledger.acks-res.ledger.early, "and some after the majority")
	assert.Equal(t, map[waitlist.PeerID]hintCount{2: {}, 3: {}}, res.hints)
	assert.Equal(t, 3, res.agreed)
}

func TestHints_OneForEachWriteThatADeadPeerMissesAndItGetsThemWhenItReturns(t *testing.T) {
	writes := sized(10_000, 500)
	cfg := config{window: sized(256, 8), timeout: time.Minute, patience: time.Second}
	cfg.faults.delay = 2 * time.Millisecond // the leader notices sooner than the peer returns
	cfg.events = []event{{peer: 3, after: writes / 20}, {peer: 3, after: writes * 17 / 20, returns: true}}
	res := mustRun(t, t.Context(), cfg, generated(writes), ignore)
	assert.Equal(t, writes, res.ends[waitlist.EndReached])
	assert.Zero(t, res.hints[2])
	got := res.hints[3]
	assert.Positive(t, got.written, "what was written while it was down")
	assert.Equal(t, got.written, got.replayed)
	assert.Equal(t, 3*writes, res.ledger.acks+got.written, "every write was acked or hinted, and nothing was both")
	assert.Equal(t, 3, res.agreed)
	assert.Equal(t, writes, res.nodes[2].store.len())
}

// What gets lost on the way ends in a hint, and hints get lost as well.
func TestHints_BringAllStoresTogetherAfterALossyRun(t *testing.T) {
	writes := sized(2000, 300)
	cfg := config{window: 256, timeout: 100 * time.Millisecond, patience: time.Second}
	cfg.faults = faults{drop: 0.3, duplicate: 0.1, delay: time.Millisecond}
	res := mustRun(t, t.Context(), cfg, generated(writes), ignore)
	for id, got := range res.hints {
		assert.Positive(t, got.written, "peer %d", id)
		assert.Equal(t, got.written, got.replayed, "peer %d", id)
	}
	known := res.ledger.acks + res.hints[2].written + res.hints[3].written
	assert.LessOrEqual(t, known, 3*writes, "nothing was both acked and hinted")
	assert.GreaterOrEqual(t, known, 2*writes, "only the leader may be late and get no hint")
	assert.Equal(t, 3, res.agreed)
}

func TestHints_NoneForAWriteThatNoStoreTakes(t *testing.T) {
	c, lead, led := started(t, config{timeout: time.Hour})
	long := op{id: 1, key: "a", value: string(make([]byte, maxValue+1))}
	got := talk(t, dialRaw(t, c.node(1)), appendOps(nil, kindWrite, []op{long}), 1)
	assert.Equal(t, waitlist.EndUnreachable, got[0].end)
	assert.Zero(t, drain(lead, 10*time.Second))
	assert.Equal(t, 1, led.settles)
	assert.Zero(t, lead.hinted(2))
	assert.Zero(t, lead.hinted(3))
}

// A peer stays down until it is back. While too many are, a write is refused
// before it is sent: its client may write again without harm.
func TestPeerDown_LastsUntilThePeerReturns(t *testing.T) {
	c, lead, _ := started(t, config{timeout: time.Hour})
	list := lead.(*coordinator).list
	quorum := waitlist.Majority(members()...)
	client := dialRaw(t, c.node(1))
	write := func() answer {
		return talk(t, client, appendOps(nil, kindWrite, []op{{id: 1, key: "a"}}), 1)[0]
	}
	down := func(id waitlist.PeerID) bool { // to the list, which is told after the leader has noted it
		const probe = 1 << 41
		err := list.Add(probe, waitlist.All(id), func(waitlist.Outcome[uint64]) {})
		list.Complete(probe, nil)
		return errors.Is(err, waitlist.ErrUnreachable)
	}
	become := func(id waitlist.PeerID, want bool) {
		t.Helper()
		require.Eventually(t, func() bool {
			return down(id) == want && lead.(*coordinator).peers[id].down.Load() == want
		}, 20*time.Second, time.Millisecond)
	}

	c.kill(2)
	become(2, true)
	for range 3 {
		require.Equal(t, waitlist.EndReached, write().end, "two are enough")
	}
	c.kill(3)
	become(3, true)
	for range 3 {
		got := write()
		require.Equal(t, waitlist.End(0), got.end)
		require.Equal(t, tooFewPeers, got.why)
	}
	err := list.Add(1<<40, quorum, func(waitlist.Outcome[uint64]) { t.Error("it was refused") })
	require.ErrorIs(t, err, waitlist.ErrUnreachable)
	require.ErrorIs(t, err, waitlist.ErrNotParked)

	require.NoError(t, c.revive(3))
	become(3, false)
	require.Equal(t, waitlist.EndReached, write().end)
	assert.Zero(t, drain(lead, 10*time.Second))
	c.catchUp(20 * time.Second)
	assert.Equal(t, hintCount{written: 4}, lead.hinted(2))
	assert.Empty(t, compare(c.node(1), c.node(3)))
}

// What is parked when too few peers are left ends at once, and settles.
func TestPeerDown_EndsWhatIsParked(t *testing.T) {
	cfg := config{timeout: time.Hour}
	cfg.faults.drop = 1
	c, lead, led := started(t, cfg)
	client := dialRaw(t, c.node(1))
	_, err := client.conn.Write(writesOf(1, op{key: "a"}))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return lead.List().Stats().Parked == 1 }, 20*time.Second, time.Millisecond)
	lead.lost(2, errors.New("refused"))
	require.Equal(t, 1, lead.List().Stats().Parked, "two may still answer")
	lead.lost(3, errors.New("refused"))
	assert.Equal(t, waitlist.EndUnreachable, talk(t, client, nil, 1)[0].end)
	assert.Zero(t, drain(lead, 10*time.Second))
	assert.Equal(t, 1, led.refused[2])
	assert.Equal(t, 1, led.refused[3])
	assert.Equal(t, 1, lead.hinted(2).written)
	assert.Equal(t, 1, lead.hinted(3).written)
}

// A peer that accepts connections and does not speak is as good as dead.
func TestPeerDown_IsAPeerThatAcceptsAndSaysNothing(t *testing.T) {
	c, lead, _ := started(t, config{timeout: time.Hour})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	assert.False(t, c.node(1).connect(3, ln.Addr().String(), func() {}))
	assert.True(t, lead.(*coordinator).peers[3].down.Load())
	assert.False(t, c.node(1).connect(2, c.addr(3), func() {}), "another peer answers")
	assert.True(t, lead.(*coordinator).peers[2].down.Load())
}

// What a broken connection has swallowed is sent again over the next one, as long
// as somebody waits for it.
func TestLinked_SendsAgainWhatIsParked(t *testing.T) {
	cfg := config{timeout: time.Hour}
	cfg.faults = faults{drop: 1, healed: new(atomic.Bool)}
	c, lead, _ := started(t, cfg)
	client := dialRaw(t, c.node(1))
	_, err := client.conn.Write(writesOf(1, op{key: "a"}))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		p := lead.(*coordinator).peers[3]
		return lead.List().Stats().Parked == 1 && p.box.Len() == 0
	}, 20*time.Second, time.Millisecond, "it is parked, and was sent in vain")
	cfg.faults.healed.Store(true)
	n := c.node(3)
	n.Disconnect()
	assert.Equal(t, waitlist.EndReached, talk(t, client, nil, 1)[0].end)
	assert.False(t, lead.(*coordinator).peers[3].down.Load())
}

func heapInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// A peer that is gone acks nothing. What the leader keeps for it must not be all
// that the others have long acked, and what it does not keep must be counted.
func TestDeadPeer_WhatWaitsForItIsBoundedInBytes(t *testing.T) {
	const size = maxOp
	writes := sized(1000, 130) // 62 or 8 MiB
	limit, buffers := sized(8<<20, 1<<20), sized(boxBytes, 4<<20)
	c, lead, _ := started(t, config{timeout: time.Minute, hintBytes: limit})
	p := lead.(*coordinator).peers[3]
	c.kill(3)
	client := dialRaw(t, c.node(1))
	before := heapInUse()
	for range writes / 10 {
		ops := make([]op, 10)
		for i := range ops {
			ops[i] = op{id: uint64(i), key: strings.Repeat("k", size)}
		}
		for _, a := range talk(t, client, appendOps(nil, kindWrite, ops), len(ops)) {
			require.Equal(t, waitlist.EndReached, a.end)
		}
		for _, n := range c.Nodes() { // the stores must not hide what else grows
			n.store.skip(lead.(*coordinator).lastID.Load())
		}
	}
	assert.Less(t, int64(heapInUse()-before), int64(limit+buffers))
	assert.Zero(t, drain(lead, time.Second))
	assert.Zero(t, p.box.Len(), "it is down, so nothing is queued for it")
	assert.LessOrEqual(t, p.hints.Bytes(), limit)
	got := lead.hinted(3)
	assert.Equal(t, p.hints.left(), got.written)
	assert.Greater(t, got.written, limit/size/2)
	assert.Equal(t, writes, got.written+got.lost)
}

// A queue is full long before a peer that does not read counts as gone. The
// leader then answers for it: its writes become hints, and if neither queue has
// room the write ends at once and not after its timeout.
func TestSlowPeer_WhatItsQueueDoesNotTakeIsRefusedAtOnce(t *testing.T) {
	c, lead, _ := started(t, config{timeout: time.Hour})
	full := func(id waitlist.PeerID) { lead.(*coordinator).peers[id].box.SetLimit(0) }
	client := dialRaw(t, c.node(1))
	write := func() waitlist.End {
		return talk(t, client, appendOps(nil, kindWrite, []op{{id: 1, key: "a"}}), 1)[0].end
	}
	full(2)
	assert.Equal(t, waitlist.EndReached, write())
	full(3)
	assert.Equal(t, waitlist.EndUnreachable, write())
	assert.Zero(t, drain(lead, time.Second))
	c.catchUp(20 * time.Second)
	assert.Equal(t, hintCount{written: 2, replayed: 2}, lead.hinted(2))
	assert.Equal(t, hintCount{written: 1, replayed: 1}, lead.hinted(3))
	assert.Empty(t, compare(c.node(1), c.node(2)))
	assert.Empty(t, compare(c.node(1), c.node(3)))
}
