package main

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// sentHints takes all frames that the hints have for a connection and returns the
// ids in them.
func sentHints(t *testing.T, h *hints, batch int) (ids []uint64) {
	t.Helper()
	for {
		frame := h.next(nil, batch)
		if len(frame) == 0 {
			return ids
		}
		require.EqualValues(t, kindHint, frame[4])
		ops, err := decodeOps(frame[5:])
		require.NoError(t, err)
		require.LessOrEqual(t, len(ops), batch)
		for _, o := range ops {
			ids = append(ids, o.id)
		}
	}
}

func TestHints_AreSentUntilTheyAreAcked(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.write(op{id: id + 1})
	}
	assert.Equal(t, []uint64{1, 2, 3, 4, 5}, sentHints(t, h, 2))
	assert.Empty(t, sentHints(t, h, 2), "each is sent once")
	h.acked([]uint64{2, 1, 4, 4, 99})
	h.repair()
	assert.Empty(t, sentHints(t, h, 2), "acks come in, so the others may be on their way")
	h.repair()
	assert.Equal(t, []uint64{3, 5}, sentHints(t, h, 2), "no ack came for a whole interval")
	h.write(op{id: 6})
	h.rewind()
	assert.Equal(t, []uint64{3, 5, 6}, sentHints(t, h, 64), "all again over a new connection")
	h.acked([]uint64{3, 5, 6})
	h.rewind()
	assert.Empty(t, sentHints(t, h, 64))
	assert.Zero(t, h.left())
	assert.Zero(t, h.bytes)
	assert.Empty(t, h.order)
	assert.Equal(t, hintCount{written: 6, replayed: 6}, h.counts())
}

func TestHints_AreBoundedInBytesAndWhatIsLostIsCounted(t *testing.T) {
	one := op{}.weight()
	h := newHints(3*one, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.write(op{id: id + 1})
	}
	assert.Equal(t, hintCount{written: 3, lost: 2}, h.counts())
	h.acked([]uint64{1})
	h.write(op{id: 6})
	assert.Equal(t, []uint64{2, 3, 6}, sentHints(t, h, 64))
	assert.Equal(t, hintCount{written: 4, replayed: 1, lost: 2}, h.counts())
}

// Nobody remembers older writes in a run without end, so their hints go as well.
func TestHints_AreForgottenWithTheWritesThemselves(t *testing.T) {
	h := newHints(1<<20, 10, make(chan struct{}, 1))
	for id := uint64(1); id <= 100; id++ {
		h.write(op{id: id})
		if id%20 == 0 {
			h.acked([]uint64{id - 5})
		}
		require.LessOrEqual(t, h.left(), 10)
		require.LessOrEqual(t, len(h.order), 10)
	}
	assert.Equal(t, hintCount{written: 100, replayed: 5, forgotten: 86}, h.counts())
	assert.Equal(t, []uint64{91, 92, 93, 94, 96, 97, 98, 99, 100}, sentHints(t, h, 64))
}

// A peer that does not answer must not be flooded with the same hints.
func TestHints_NoMoreThanAWindowIsOnTheWay(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(3 * hintWindow) {
		h.write(op{id: id + 1})
	}
	first := sentHints(t, h, maxBatch)
	assert.Len(t, first, hintWindow)
	assert.Empty(t, sentHints(t, h, maxBatch))
	<-h.ready
	h.acked(first[:10])
	<-h.ready // the pump is woken
	assert.Len(t, sentHints(t, h, maxBatch), 10)
	h.rewind()
	assert.Len(t, sentHints(t, h, maxBatch), hintWindow)
	assert.Equal(t, 3*hintWindow-10, h.left())
}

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
	require.Eventually(t, func() bool { return lead.stats().Parked == 1 }, 20*time.Second, time.Millisecond)
	lead.lost(2, errors.New("refused"))
	require.Equal(t, 1, lead.stats().Parked, "two may still answer")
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
	l := &link{n: c.node(1), peer: 3, addr: func(waitlist.PeerID) string { return ln.Addr().String() }}
	assert.False(t, l.connect())
	assert.True(t, lead.(*coordinator).peers[3].down.Load())
	l.peer, l.addr = 2, func(waitlist.PeerID) string { return c.addr(3) }
	assert.False(t, l.connect(), "another peer answers")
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
		p.box.mu.Lock()
		defer p.box.mu.Unlock()
		return lead.stats().Parked == 1 && len(p.box.items) == 0
	}, 20*time.Second, time.Millisecond, "it is parked, and was sent in vain")
	cfg.faults.healed.Store(true)
	n := c.node(3)
	n.mu.Lock()
	for conn := range n.conns {
		conn.Close()
	}
	n.mu.Unlock()
	assert.Equal(t, waitlist.EndReached, talk(t, client, nil, 1)[0].end)
	assert.False(t, lead.(*coordinator).peers[3].down.Load())
}
