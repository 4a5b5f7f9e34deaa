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
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// A peer gets a hint only if it has not acked by the write's deadline.
func TestHints_NoneForAPeerThatAcksAfterTheQuorum(t *testing.T) {
	writes := quick.FullOrShort(1000, 200)
	cfg := scenario.Config{Window: 256, Timeout: patience, Grace: patience}
	cfg.Faults.Delay = 2 * time.Millisecond
	res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
	assert.Equal(t, writes, res.Ends[waitlist.EndReached])
	assert.Equal(t, writes, res.Metrics.Settles)
	assert.Equal(t, 3*writes, res.Metrics.Acks, "everybody has answered in the end")
	assert.Positive(t, res.Metrics.Acks-res.Metrics.EarlyAcks, "and some after the majority")
	assert.Equal(t, map[waitlist.PeerID]cluster.HintCount{2: {}, 3: {}}, res.Hints)
	assert.Equal(t, 3, res.Agreed)
}

func TestHints_OneForEachWriteThatADeadPeerMissesAndItGetsThemWhenItReturns(t *testing.T) {
	writes := quick.FullOrShort(10_000, 200)
	cfg := scenario.Config{Window: quick.FullOrShort(256, 8), Timeout: patience, Grace: patience}
	cfg.Faults.Delay = 2 * time.Millisecond
	cfg.Events = []scenario.Event{{Peer: 3, After: writes / 20}, {Peer: 3, After: writes * 17 / 20, Returns: true}}
	res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
	assert.Equal(t, writes, res.Ends[waitlist.EndReached])
	assert.Zero(t, res.Hints[2])
	got := res.Hints[3]
	assert.Positive(t, got.Written, "what was written while it was down")
	assert.Equal(t, got.Written, got.Replayed)
	assert.Equal(t, 3*writes, res.Metrics.Acks+got.Written, "every write was acked or hinted, and nothing was both")
	assert.Equal(t, 3, res.Agreed)
	assert.Equal(t, writes, res.Nodes[2].Store.Len())
}

// What gets lost on the way ends in a hint, and hints get lost as well.
func TestHints_BringAllStoresTogetherAfterALossyRun(t *testing.T) {
	writes := quick.FullOrShort(2000, 100)
	cfg := scenario.Config{Window: 256, Timeout: 100 * time.Millisecond, Grace: patience}
	cfg.Faults = wire.Faults{Drop: 0.3, Duplicate: 0.1, Delay: time.Millisecond}
	res := mustRun(t, t.Context(), cfg, scenario.Generated(writes), ignore)
	for id, got := range res.Hints {
		assert.Positive(t, got.Written, "peer %d", id)
		assert.Equal(t, got.Written, got.Replayed, "peer %d", id)
	}
	known := res.Metrics.Acks + res.Hints[2].Written + res.Hints[3].Written
	assert.LessOrEqual(t, known, 3*writes, "nothing was both acked and hinted")
	assert.GreaterOrEqual(t, known, 2*writes, "only the leader may be late and get no hint")
	assert.Equal(t, 3, res.Agreed)
}

func TestHints_NoneForAWriteThatNoStoreTakes(t *testing.T) {
	c, lead, metrics := started(t, scenario.Config{Timeout: patience})
	long := wire.Op{ID: 1, Key: "a", Value: string(make([]byte, cluster.MaxValue+1))}
	got := talk(t, dialRaw(t, c.Node(1)), wire.AppendOps(nil, wire.KindWrite, []wire.Op{long}), 1)
	assert.Equal(t, waitlist.EndUnreachable, got[0].End)
	assert.Zero(t, scenario.Drain(lead, patience))
	assert.Equal(t, 1, metrics.Settles)
	assert.Zero(t, lead.Hinted(2))
	assert.Zero(t, lead.Hinted(3))
}

// A peer stays down until it is back. While too many are, a write is rejected
// before it is sent: its client may write again without harm.
func TestPeerDown_LastsUntilThePeerReturns(t *testing.T) {
	c, lead, _ := started(t, scenario.Config{Timeout: patience})
	list := lead.(*coordinator).list
	quorum := waitlist.Majority(cluster.Members()...)
	client := dialRaw(t, c.Node(1))
	write := func() wire.Reply {
		return talk(t, client, wire.AppendOps(nil, wire.KindWrite, []wire.Op{{ID: 1, Key: "a"}}), 1)[0]
	}
	down := func(id waitlist.PeerID) bool { // to the list, which learns it after the leader has noted it
		const probe = 1 << 41
		err := list.Add(probe, waitlist.All(id), func(waitlist.Outcome[uint64]) {})
		list.Complete(probe, nil)
		return errors.Is(err, waitlist.ErrUnreachable)
	}
	become := func(id waitlist.PeerID, want bool) {
		await(func() bool {
			return down(id) == want && isDown(lead, id) == want
		})
	}

	c.Kill(2)
	become(2, true)
	for range 3 {
		require.Equal(t, waitlist.EndReached, write().End, "two are enough")
	}
	c.Kill(3)
	become(3, true)
	for range 3 {
		got := write()
		require.Equal(t, waitlist.End(0), got.End)
		require.Equal(t, wire.TooFewPeers, got.Reason)
	}
	err := list.Add(1<<40, quorum, func(waitlist.Outcome[uint64]) { t.Error("it was refused") })
	require.ErrorIs(t, err, waitlist.ErrUnreachable)
	require.ErrorIs(t, err, waitlist.ErrNotParked)

	require.NoError(t, c.Restart(3))
	become(3, false)
	require.Equal(t, waitlist.EndReached, write().End)
	assert.Zero(t, scenario.Drain(lead, patience))
	c.CatchUp(patience)
	assert.Equal(t, cluster.HintCount{Written: 4}, lead.Hinted(2))
	assert.Empty(t, scenario.CompareStores(c.Node(1), c.Node(3)))
}

// What is parked when too few peers are left ends at once, and settles.
func TestPeerDown_EndsWhatIsParked(t *testing.T) {
	cfg := scenario.Config{Timeout: patience}
	cfg.Faults.Drop = 1
	c, lead, metrics := started(t, cfg)
	client := dialRaw(t, c.Node(1))
	_, err := client.conn.Write(writesOf(1, wire.Op{Key: "a"}))
	require.NoError(t, err)
	await(func() bool { return lead.List().Stats().Parked == 1 })
	lead.Unreachable(2, errors.New("refused"))
	require.Equal(t, 1, lead.List().Stats().Parked, "two may still answer")
	lead.Unreachable(3, errors.New("refused"))
	assert.Equal(t, waitlist.EndUnreachable, talk(t, client, nil, 1)[0].End)
	assert.Zero(t, scenario.Drain(lead, patience))
	assert.Equal(t, 1, metrics.Nacked[2])
	assert.Equal(t, 1, metrics.Nacked[3])
	assert.Equal(t, 1, lead.Hinted(2).Written)
	assert.Equal(t, 1, lead.Hinted(3).Written)
}

func TestPeerDown_AfterAMissingOrWrongGreeting(t *testing.T) {
	c, lead, _ := started(t, scenario.Config{Timeout: patience})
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
	assert.False(t, c.Node(1).Connect(3, ln.Addr().String(), func() {}))
	assert.True(t, lead.(*coordinator).peers[3].Down.Load())
	assert.False(t, c.Node(1).Connect(2, c.Addr(3), func() {}), "another peer answers")
	assert.True(t, lead.(*coordinator).peers[2].Down.Load())
}

func TestLinked_ResendsParkedWritesOnANewConnection(t *testing.T) {
	cfg := scenario.Config{Timeout: patience}
	cfg.Faults = wire.Faults{Drop: 1, Healed: new(atomic.Bool)}
	c, lead, _ := started(t, cfg)
	client := dialRaw(t, c.Node(1))
	_, err := client.conn.Write(writesOf(1, wire.Op{Key: "a"}))
	require.NoError(t, err)
	await(func() bool { // until the write is parked, and its message has been dropped
		p := lead.(*coordinator).peers[3]
		return lead.List().Stats().Parked == 1 && p.Outbox.Len() == 0
	})
	cfg.Faults.Healed.Store(true)
	n := c.Node(3)
	n.Disconnect()
	assert.Equal(t, waitlist.EndReached, talk(t, client, nil, 1)[0].End)
	assert.False(t, lead.(*coordinator).peers[3].Down.Load())
}

func heapInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// A dead peer acks nothing. The leader must limit the hints that it keeps for that peer, and count
// those that it drops.
func TestDeadPeer_HintsAreBoundedInBytes(t *testing.T) {
	quick.Skip(t)
	const size, writes = wire.MaxOp, 1000 // 62 MiB
	const limit, buffers = 8 << 20, wire.OutboxBytes
	c, lead, _ := started(t, scenario.Config{Timeout: patience, HintBytes: limit})
	p := lead.(*coordinator).peers[3]
	c.Kill(3)
	client := dialRaw(t, c.Node(1))
	before := heapInUse()
	for range writes / 10 {
		ops := make([]wire.Op, 10)
		for i := range ops {
			ops[i] = wire.Op{ID: uint64(i), Key: strings.Repeat("k", size)}
		}
		for _, a := range talk(t, client, wire.AppendOps(nil, wire.KindWrite, ops), len(ops)) {
			require.Equal(t, waitlist.EndReached, a.End)
		}
		for _, n := range c.Nodes() { // the stores must not hide what else grows
			n.Store.Skip(lead.(*coordinator).lastID.Load())
		}
	}
	assert.Less(t, int64(heapInUse()-before), int64(limit+buffers))
	assert.Zero(t, scenario.Drain(lead, patience))
	assert.Zero(t, p.Outbox.Len(), "it is down, so nothing is queued for it")
	assert.LessOrEqual(t, p.Hints.Bytes(), limit)
	got := lead.Hinted(3)
	assert.Equal(t, p.Hints.Len(), got.Written)
	assert.Greater(t, got.Written, limit/size/2)
	assert.Equal(t, writes, got.Written+got.Lost)
}

// A queue is full long before a peer that does not read counts as gone. The
// leader then nacks for it: its writes become hints, and if neither queue has
// room the write ends at once and not after its timeout.
func TestSlowPeer_WriteIsNackedImmediatelyIfItsQueueIsFull(t *testing.T) {
	c, lead, _ := started(t, scenario.Config{Timeout: patience})
	full := func(id waitlist.PeerID) { lead.(*coordinator).peers[id].Outbox.SetLimit(0) }
	client := dialRaw(t, c.Node(1))
	write := func() waitlist.End {
		return talk(t, client, wire.AppendOps(nil, wire.KindWrite, []wire.Op{{ID: 1, Key: "a"}}), 1)[0].End
	}
	full(2)
	assert.Equal(t, waitlist.EndReached, write())
	full(3)
	assert.Equal(t, waitlist.EndUnreachable, write())
	assert.Zero(t, scenario.Drain(lead, patience))
	c.CatchUp(patience)
	assert.Equal(t, cluster.HintCount{Written: 2, Replayed: 2}, lead.Hinted(2))
	assert.Equal(t, cluster.HintCount{Written: 1, Replayed: 1}, lead.Hinted(3))
	assert.Empty(t, scenario.CompareStores(c.Node(1), c.Node(2)))
	assert.Empty(t, scenario.CompareStores(c.Node(1), c.Node(3)))
}
