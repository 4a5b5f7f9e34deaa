package main

import (
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func smallBox(limit int) *outbox[op] {
	return newOutbox(limit, func(buf []byte, items []op) ([]byte, int) {
		n := fit(items, maxBatch)
		return appendOps(buf, kindStore, items[:n]), n
	})
}

func TestOutbox_GivesBackWhatDoesNotFit(t *testing.T) {
	one := op{id: 1, key: strings.Repeat("k", 60)} // of weight 100
	for limit, fits := range map[int]int{0: 0, 99: 0, 100: 1, 101: 1, 299: 2, 300: 3, 1000: 5} {
		box := smallBox(limit)
		refused := box.put(one, one, one, one, one)
		assert.Len(t, refused, 5-fits, "limit %d", limit)
		assert.Len(t, box.items, fits)
		assert.Equal(t, 100*fits, box.bytes)
	}
}

func TestOutbox_KeepsOrderAcrossARefusal(t *testing.T) {
	box := smallBox(200)
	large, small := op{id: 1, key: strings.Repeat("k", 161)}, op{id: 2}
	assert.Equal(t, []op{large, small}, box.put(large, small), "what follows does not overtake")
	assert.Empty(t, box.put(small))
}

func TestOutbox_HasRoomAgainForWhatItHasSent(t *testing.T) {
	box := smallBox(1000)
	for range 1000 {
		require.Empty(t, box.put(op{key: strings.Repeat("k", 900)}))
		require.NotEmpty(t, box.next(nil))
		require.Zero(t, box.bytes)
	}
	assert.Empty(t, box.next(nil))
	assert.Nil(t, box.items, "an empty box holds no memory")
}

// A pump takes frames out of the queue to delay them. They count as well.
func TestPump_DelaysNoMoreThanItMayHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		box := smallBox(64 << 20)
		large := op{key: strings.Repeat("k", maxOp)}
		for range 1000 {
			require.Empty(t, box.put(large))
		}
		stop, gone := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(gone)
			_ = pump(near, box, faults{delay: 1000 * time.Hour}, stop)
			near.Close()
		}()
		synctest.Wait() // the pump sleeps
		box.mu.Lock()
		taken := 1000 - len(box.items)
		box.mu.Unlock()
		assert.LessOrEqual(t, taken*maxOp, maxDelayed+maxBatchBytes)
		assert.GreaterOrEqual(t, taken*maxOp, maxDelayed/2)
		close(stop)
		<-gone
	})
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
	c, lead, _ := started(t, config{timeout: time.Minute})
	p := lead.(*coordinator).peers[3]
	p.hints.mu.Lock()
	p.hints.limit = limit
	p.hints.mu.Unlock()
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
		for _, n := range c.nodes { // the stores must not hide what else grows
			n.store.mu.Lock()
			clear(n.store.writes)
			n.store.mu.Unlock()
		}
	}
	assert.Less(t, int64(heapInUse()-before), int64(limit+buffers))
	assert.Zero(t, drain(lead, time.Second))
	assert.Empty(t, p.box.items, "it is down, so nothing is queued for it")
	assert.LessOrEqual(t, p.hints.bytes, limit)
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
	full := func(id waitlist.PeerID) {
		box := lead.(*coordinator).peers[id].box
		box.mu.Lock()
		box.limit = 0
		box.mu.Unlock()
	}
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

// patient is a connection whose writes may take any time. Otherwise the follower
// of a slow machine gives up on its leader before its queue is full.
type patient struct{ net.Conn }

func (patient) SetWriteDeadline(time.Time) error { return nil }

// A leader that sends and does not read must not fill a follower's memory, and no
// ack may vanish without a word: the connection ends, and everything is sent again.
func TestFollower_EndsTheConnectionOfALeaderThatDoesNotRead(t *testing.T) {
	n, err := newNode(3, 0, faults{}, newStore(0))
	require.NoError(t, err)
	defer n.stop()
	n.ackBytes /= sized(1, 100)
	near, far := net.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- n.follow(patient{near}, newFrameReader(near)) }()
	acks := sized(100_000, 1000)
	frame := appendOps(nil, kindStore, make([]op, acks))
	for sent := 0; ; sent += acks {
		if _, err := far.Write(frame); err != nil {
			assert.Greater(t, (sent+acks)*verdict{}.weight(), n.ackBytes, "not before it is full")
			break
		}
		require.Less(t, sent*verdict{}.weight(), 2*n.ackBytes)
	}
	assert.ErrorIs(t, <-ended, errQueueFull)
}
