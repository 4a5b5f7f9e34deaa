package rules

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// An outboxModel checks every batch against the godoc of Outbox. The callbacks report to the model
// which entries have failed or been removed. Messages are numbered in the order in which they were
// added, and keys are reused.
type outboxModel struct {
	*testing.T
	random   *rand.Rand
	clock    *FakeClock
	list     *WaitingList[int]
	opts     Options
	messages []*modelMessage
	byKey    map[int]*modelMessage
	loops    []*modelLoop
}

type modelMessage struct {
	size         int
	members      []PeerID
	responded    map[PeerID]bool
	failed, gone bool
}

type modelLoop struct {
	*outboxLoop[int]
	peer PeerID
	// due has the messages that the loop has not yet yielded or skipped. The value is true if the
	// loop may skip the message once its entry has been removed.
	due map[int]bool
	// overflowed is set when the backlog may have exceeded a limit, and is cleared when the loop
	// has caught up.
	overflowed bool
}

func (m *outboxModel) step() {
	key, peer := m.random.IntN(24), PeerID(1+m.random.IntN(4))
	switch n := m.random.IntN(100); {
	case n < 35:
		m.add(key)
	case n < 65:
		if m.list.Ack(key, peer) <= AckDecided {
			m.byKey[key].responded[peer] = true
		}
	case n < 70:
		if m.list.Nack(key, peer, kit.ErrTest) <= AckDecided {
			m.byKey[key].responded[peer] = true
		}
	case n < 73:
		m.list.Fail(key, kit.ErrTest)
	case n < 78:
		m.list.Complete(key, nil)
	case n < 83:
		m.clock.Advance(time.Second)
	case n < 85:
		m.connect(peer)
	case n < 86 && len(m.loops) > 0:
		m.loops[0].cancel()
		require.True(m, m.loops[0].hasEnded())
		m.loops = m.loops[1:]
	case len(m.loops) > 0:
		m.read(m.loops[m.random.IntN(len(m.loops))])
	}
}

func (m *outboxModel) add(key int) {
	n, settles := len(m.messages), m.random.IntN(3) == 0
	msg := &modelMessage{members: slices.Delete(kit.PeerRange(1, 4), key%4, key%4+1), responded: map[PeerID]bool{}}
	opts := []AddOption{Message(n)}
	if m.random.IntN(4) > 0 {
		msg.size = m.random.IntN(20)
		opts[0] = SizedMessage(n, msg.size)
	}
	if settles {
		opts = append(opts, OnSettled(15*time.Second, func(Tally) { msg.gone = true }))
	}
	if m.random.IntN(4) == 0 {
		opts = append(opts, Retain(time.Second))
	}
	err := m.list.Add(key, Majority(msg.members...), func(out Outcome[int]) { msg.failed, msg.gone = out.Err != nil, !settles }, opts...)
	require.Equal(m, msg.size > m.opts.MaxBatchBytes, errors.Is(err, ErrTooLarge), err)
	if err != nil {
		return
	}
	m.messages, m.byKey[key] = append(m.messages, msg), msg
	for _, loop := range m.loops {
		if !slices.Contains(msg.members, loop.peer) {
			continue
		}
		loop.due[n] = false
		maps.DeleteFunc(loop.due, func(n int, _ bool) bool { return m.messages[n].failed })
		tooLarge := len(loop.due) > 1 && m.size(maps.Keys(loop.due)) > m.opts.MaxBacklogBytes
		if loop.overflowed = loop.overflowed || len(loop.due) > m.opts.MaxBacklog || tooLarge; loop.overflowed {
			for n := range loop.due {
				loop.due[n] = true
			}
		}
		if !loop.stalled {
			m.read(loop)
		}
	}
}

func (m *outboxModel) size(messages iter.Seq[int]) (sum int) {
	for n := range messages {
		sum += m.messages[n].size
	}
	return sum
}

func (m *outboxModel) connect(peer PeerID) {
	loop := &modelLoop{outboxLoop: startOutboxLoop[int](m.T, m.list, peer), peer: peer, due: map[int]bool{}}
	for n, msg := range m.messages {
		if slices.Contains(msg.members, peer) && !msg.responded[peer] && !msg.gone {
			loop.due[n] = true
		}
	}
	m.loops = append(m.loops, loop)
	m.read(loop)
}

// read checks the next batch of a loop, and reports whether there was one.
func (m *outboxModel) read(loop *modelLoop) bool {
	batch := loop.nextBatch()
	require.True(m, slices.IsSortedFunc(batch, cmp.Compare[int]), "%v is out of order", batch)
	require.LessOrEqual(m, len(batch), m.opts.MaxBacklog)
	require.LessOrEqual(m, m.size(slices.Values(batch)), m.opts.MaxBatchBytes)
	for _, n := range batch {
		require.Contains(m, loop.due, n, "the message was yielded twice, out of order, or to the wrong peer")
		require.False(m, m.messages[n].failed, "message %d was yielded after its request had failed", n)
		delete(loop.due, n)
	}
	for n, optional := range loop.due {
		if msg := m.messages[n]; batch == nil || n < batch[len(batch)-1] {
			require.True(m, msg.failed || msg.gone && optional, "message %d was lost", n)
			delete(loop.due, n)
		}
	}
	loop.overflowed = loop.overflowed && batch != nil
	return batch != nil
}

func TestOutbox_YieldsTheExpectedBatchesUnderRandomOperations(t *testing.T) {
	seed := kit.Seed(t)
	for history := range uint64(quick.FullOrShort(400, 20)) {
		synctest.Test(t, func(t *testing.T) {
			m := &outboxModel{T: t, random: rand.New(rand.NewPCG(seed, history)), clock: NewFakeClock(kit.StartTime), byKey: map[int]*modelMessage{}}
			m.opts = Options{
				Clock: m.clock, Shards: 1 << m.random.IntN(3), Timeout: 10 * time.Second,
				MaxBacklog: 1 << m.random.IntN(7), MaxBacklogBytes: 1 << m.random.IntN(12), MaxBatchBytes: 8 << m.random.IntN(6),
			}
			m.list = New[int](m.opts)
			for range 500 {
				m.step()
				kit.PoisonFreeMemory(m.list)
			}
			require.NoError(t, m.list.Close())
			for _, loop := range m.loops {
				for m.read(loop) {
				}
				require.True(t, loop.hasEnded())
			}
			kit.CheckCounters(t, m.list)
		})
	}
}
