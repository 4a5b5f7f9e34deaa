package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestMain(m *testing.M) { kit.RunAndCheckLeaks(m) }

// over returns a context that has ended.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func endsOf(list []Outcome[int]) (all []End) {
	for _, out := range list {
		all = append(all, out.End)
	}
	return all
}

// reasons returns the reasons of those who refused, in order.
func refusalReasons(tally Tally) (all []error) {
	for _, reason := range tally.Refused() {
		all = append(all, reason)
	}
	return all
}

// bare returns the text of an error as it reads inside another.
func textWithoutPrefix(err error) string { return strings.TrimPrefix(err.Error(), "waitlist: ") }

const classOutage, classConflict Class = 0, 1

var errOutage, errConflict = errors.New("outage"), errors.New("conflict")

var errOther = fmt.Errorf("another reason")

func cityRoster() *Roster[string] { return NewRoster("ams", "fra", "lon") }

// manual makes a list that only the test sweeps, on a clock that only the test advances.
func newManualSweepList(o Options) (*WaitingList[int], *FakeClock) {
	clock := NewFakeClock(kit.StartTime)
	o.ManualSweep, o.Clock, o.Shards = true, clock, cmp.Or(o.Shards, quick.FullOrShort(0, 4))
	return New[int](o), clock
}

// requireGauges checks what a list holds and has begun.
func requireGauges[K comparable](t *testing.T, l *WaitingList[K], parked, settling, running int) {
	t.Helper()
	st := l.Stats()
	require.Equal(t, [3]int{parked, settling, running}, [3]int{st.Parked, st.Settling, st.Running}, "parked, settling, running")
	require.Equal(t, parked, l.Len())
}

// journal notes what happens, in order.
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (j *eventLog) record(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.events = append(j.events, fmt.Sprintf(format, args...))
}

// take returns what was noted since the last take.
func (j *eventLog) take() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	lines := j.events
	j.events = nil
	return lines
}

// done is a callback that notes how name ended.
func (j *eventLog) callback(name string) Callback[string] {
	return func(out Outcome[string]) { j.record("%s: %v", name, out.End) }
}

// settled is a function for OnSettled.
func (j *eventLog) onSettled(tally Tally) {
	var refused []PeerID
	for peer := range tally.Refused() {
		refused = append(refused, peer)
	}
	j.record("settled: acked %d refused %d missing %d", slices.Collect(tally.Acked()), refused, slices.Collect(tally.Missing()))
}

// holder is an executor that calls nothing until it is told to.
type manualExecutor struct{ queue []func() }

func (h *manualExecutor) submit(run func()) { h.queue = append(h.queue, run) }

// next calls what has waited longest.
func (h *manualExecutor) runNext() {
	run := h.queue[0]
	h.queue = h.queue[1:]
	run()
}

// sends notes when a reminder is called, on a clock, and asks for pauses one after the other.
type reminderRecorder struct {
	clock    *FakeClock
	calledAt []time.Duration
	delays   []time.Duration
}

func (s *reminderRecorder) remind(Tally) (again time.Duration) {
	s.calledAt = append(s.calledAt, s.clock.Now().Sub(kit.StartTime))
	if len(s.delays) == 0 {
		return 0
	}
	again, s.delays = s.delays[0], s.delays[1:]
	return again
}

// waitResult is what a Wait on a goroutine of its own has returned.
type waitResult struct {
	out      Outcome[string]
	err      error
	returned chan struct{}
}

// goWait waits on a goroutine of its own, and returns once the Wait is parked or over.
func startWait(s *kit.KeyedFixture, ctx context.Context, key string, q Quorum, send func() error, opts ...AddOption) *waitResult {
	r := &waitResult{returned: make(chan struct{})}
	before := s.Stats()
	go func() {
		defer close(r.returned)
		r.out, r.err = s.Wait(ctx, key, q, send, opts...)
	}()
	for st := s.Stats(); st.Added == before.Added && st.Refused == before.Refused; st = s.Stats() {
		runtime.Gosched()
	}
	return r
}

const retention = time.Minute

// abandon parks an entry with Retain, and cancels its only waiter.
func retainAbandoned(t *testing.T, s *kit.KeyedFixture, key string, opts ...AddOption) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out, _ := s.Wait(ctx, key, kit.MajorityOf3, func() error { cancel(); return nil }, append(opts, Retain(retention))...)
	require.Equal(t, EndCanceled, out.End)
	require.Zero(t, out.Tally.End(), "the entry has not ended")
}

// succeed parks an entry with Retain, which peers 1 and 2 ack.
func retainSucceeded(t *testing.T, s *kit.KeyedFixture, key string, opts ...AddOption) {
	t.Helper()
	require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore, append(opts, Retain(retention))...))
	s.Ack(key, 1)
	require.Equal(t, AckDecided, s.Ack(key, 2))
}

func requireCapacityInUse(t *testing.T, s *kit.KeyedFixture, parked, settling, retained int) {
	t.Helper()
	st := s.Stats()
	require.Equal(t, []int{parked, settling, retained}, []int{st.Parked, st.Settling, st.Retained}, "parked, settling, retained")
	kit.CheckCounters(t, s.WaitingList)
}

func outstandingKeys[K comparable](list *WaitingList[K], peer PeerID) (keys []K) {
	for key := range list.Outstanding(peer) {
		keys = append(keys, key)
	}
	return keys
}

// requireMatches checks what peers are known to hold, and of which nothing is known.
func requireMatchIndexes[I Integer](t testing.TB, w *WatermarkList[I], want map[PeerID]I, strangers ...PeerID) {
	t.Helper()
	for peer, index := range want {
		match, ok := w.Match(peer)
		require.True(t, ok, "peer %d", peer)
		require.Equal(t, index, match, "peer %d", peer)
	}
	for _, peer := range strangers {
		match, ok := w.Match(peer)
		require.False(t, ok, "peer %d", peer)
		require.Zero(t, match)
	}
}

// requireBehind checks that SetQuorum names a peer and has changed nothing.
func requireErrBehind[I Integer](t testing.TB, w *WatermarkList[I], q Quorum, match map[PeerID]I, peer string) {
	t.Helper()
	before, mark := w.Stats(), w.Watermark()
	completed, err := w.SetQuorum(q, match)
	require.ErrorIs(t, err, ErrBehind)
	require.ErrorContains(t, err, "peer "+peer+" ")
	require.NotErrorIs(t, err, ErrNotParked)
	require.Zero(t, completed)
	require.Equal(t, before, w.Stats())
	require.Equal(t, mark, w.Watermark())
}

// passes are the calls that end several entries. Each ends all that are parked under
// the keys 0 to n-1, which have had an ack from 1.
var passes = map[string]func(l *WaitingList[int], clock *FakeClock, s *Session, n int) int{
	"FailAll": func(l *WaitingList[int], _ *FakeClock, _ *Session, _ int) int { return l.FailAll(kit.ErrTest) },
	"PeerDown": func(l *WaitingList[int], _ *FakeClock, _ *Session, _ int) int {
		return l.PeerDown(3, kit.ErrTest) + l.PeerDown(2, kit.ErrTest)
	},
	"FailFunc": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int {
		return l.FailFunc(func(key int) bool { return key < n }, kit.ErrTest)
	},
	"AckBatch": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int {
		keys := make([]int, n)
		for i := range keys {
			keys[i] = i
		}
		return l.AckBatch(keys, 2)
	},
	"sweep": func(_ *WaitingList[int], clock *FakeClock, _ *Session, n int) int { clock.Advance(time.Hour); return n },
	"End":   func(_ *WaitingList[int], _ *FakeClock, s *Session, _ int) int { return s.End(kit.ErrTest) },
	"Close": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int { _ = l.Close(); return n },
}

// stackDepth returns how many frames the goroutine has on its stack, up to 200.
func stackDepth() int {
	var frames [200]uintptr
	return runtime.Callers(0, frames[:])
}

// closely makes two racers meet more closely than the barrier alone, each a little earlier or later every time. It is
// for races with a window of a few nanoseconds, which random operations rarely hit.
func alignRacers(a, b func()) (func(), func()) {
	var arrived, idle atomic.Int64
	patience := quick.FullOrShort(10_000, 300)
	meet := func(racer func(), early int64) func() {
		return func() {
			n := arrived.Add(1)
			for spins := 0; arrived.Load() < n+n%2 && spins < patience; spins++ {
			}
			for range max(0, early*(n/2%128-64)) {
				idle.Load()
			}
			racer()
		}
	}
	return meet(a, 1), meet(b, -1)
}

// collected waits for a collection that frees what nobody refers to.
func collectUntil(freed func() bool) bool {
	for tries := 0; tries < 100 && !freed(); tries++ { // a collection may be in progress
		runtime.GC()
	}
	return freed()
}
