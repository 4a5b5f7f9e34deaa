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

// canceledContext returns a context that is already canceled.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// endsOf returns the End of each outcome.
func endsOf(list []Outcome[int]) (all []End) {
	for _, out := range list {
		all = append(all, out.End)
	}
	return all
}

// refusalReasons returns the errors of the members that have nacked or are down, in the order of
// Tally.Refused.
func refusalReasons(tally Tally) (all []error) {
	for _, reason := range tally.Refused() {
		all = append(all, reason)
	}
	return all
}

// textWithoutPrefix returns the text of err as it appears inside another error of the library.
func textWithoutPrefix(err error) string { return strings.TrimPrefix(err.Error(), "waitlist: ") }

const classOutage, classConflict Class = 0, 1

var errOutage, errConflict = errors.New("outage"), errors.New("conflict")

var errOther = errors.New("another reason")

// rejectionByAnotherList returns the error with which an unrelated list has rejected a request. The
// error matches ErrUnknownKey.
func rejectionByAnotherList() error { return New[int](Options{}).Join(0, func(Outcome[int]) {}) }

func cityRoster() *Roster[string] { return NewRoster("ams", "fra", "lon") }

// newManualSweepList returns a list with ManualSweep, and the list's fake clock.
func newManualSweepList(o Options) (*WaitingList[int], *FakeClock) {
	clock := NewFakeClock(kit.StartTime)
	o.ManualSweep, o.Clock, o.Shards = true, clock, cmp.Or(o.Shards, quick.FullOrShort(0, 4))
	return New[int](o), clock
}

// requireGauges checks Stats.Parked, Stats.Settling, Stats.Running and Len.
func requireGauges[K comparable](t *testing.T, l *WaitingList[K], parked, settling, running int) {
	t.Helper()
	st := l.Stats()
	require.Equal(t, [3]int{parked, settling, running}, [3]int{st.Parked, st.Settling, st.Running}, "parked, settling, running")
	require.Equal(t, parked, l.Len())
}

// An eventLog records events as text, so that a test can assert their order.
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (l *eventLog) record(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, fmt.Sprintf(format, args...))
}

// take removes and returns the recorded events.
func (l *eventLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	events := l.events
	l.events = nil
	return events
}

// callback returns a Callback that records name and the End of the outcome.
func (l *eventLog) callback(name string) Callback[string] {
	return func(out Outcome[string]) { l.record("%s: %v", name, out.End) }
}

// onSettled is an OnSettled callback that records the tally.
func (l *eventLog) onSettled(tally Tally) {
	var refused []PeerID
	for peer := range tally.Refused() {
		refused = append(refused, peer)
	}
	l.record("settled: acked %d refused %d missing %d", slices.Collect(tally.Acked()), refused, slices.Collect(tally.Missing()))
}

// A manualExecutor queues callbacks until the test runs them. Pass submit as Options.Executor.
type manualExecutor struct{ queue []func() }

func (e *manualExecutor) submit(run func()) { e.queue = append(e.queue, run) }

// runNext removes and runs the oldest queued callback.
func (e *manualExecutor) runNext() {
	run := e.queue[0]
	e.queue = e.queue[1:]
	run()
}

// A reminderRecorder records when its remind method is called.
type reminderRecorder struct {
	clock    *FakeClock
	calledAt []time.Duration // since kit.StartTime
	delays   []time.Duration
}

// remind is a Remind callback. It returns the next of the delays, or 0 if none is left.
func (r *reminderRecorder) remind(Tally) (again time.Duration) {
	r.calledAt = append(r.calledAt, r.clock.Now().Sub(kit.StartTime))
	if len(r.delays) == 0 {
		return 0
	}
	again, r.delays = r.delays[0], r.delays[1:]
	return again
}

// A waitResult holds the results of a Wait. Read out and err only after returned is closed.
type waitResult struct {
	out      Outcome[string]
	err      error
	returned chan struct{}
}

// startWait calls Wait on a new goroutine, and returns once the list has added or rejected the
// request.
func startWait(f *kit.KeyedFixture, ctx context.Context, key string, q Quorum, send func() error, opts ...AddOption) *waitResult {
	r := &waitResult{returned: make(chan struct{})}
	before := f.Stats()
	go func() {
		defer close(r.returned)
		r.out, r.err = f.Wait(ctx, key, q, send, opts...)
	}()
	for st := f.Stats(); st.Added == before.Added && st.Refused == before.Refused; st = f.Stats() {
		runtime.Gosched()
	}
	return r
}

// retention is the duration that retainAbandoned and retainSucceeded pass to Retain.
const retention = time.Minute

// retainAbandoned adds an entry with Retain, and cancels its only waiter.
func retainAbandoned(t *testing.T, f *kit.KeyedFixture, key string, opts ...AddOption) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out, _ := f.Wait(ctx, key, kit.MajorityOf3, func() error { cancel(); return nil }, append(opts, Retain(retention))...)
	require.Equal(t, EndCanceled, out.End)
	require.Zero(t, out.Tally.End(), "a retained entry must outlive its canceled waiter")
}

// retainSucceeded adds an entry with Retain, and makes it succeed with acks from peers 1 and 2.
func retainSucceeded(t *testing.T, f *kit.KeyedFixture, key string, opts ...AddOption) {
	t.Helper()
	require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore, append(opts, Retain(retention))...))
	f.Ack(key, 1)
	require.Equal(t, AckDecided, f.Ack(key, 2))
}

// requireCapacityInUse checks Stats.Parked, Stats.Settling and Stats.Retained, and that the list's
// counters add up.
func requireCapacityInUse(t *testing.T, f *kit.KeyedFixture, parked, settling, retained int) {
	t.Helper()
	st := f.Stats()
	require.Equal(t, []int{parked, settling, retained}, []int{st.Parked, st.Settling, st.Retained}, "parked, settling, retained")
	kit.CheckCounters(t, f.WaitingList)
}

// outstandingKeys returns the keys that Outstanding yields for peer.
func outstandingKeys[K comparable](list *WaitingList[K], peer PeerID) (keys []K) {
	for key := range list.Outstanding(peer) {
		keys = append(keys, key)
	}
	return keys
}

// requireMatchIndexes checks that Match returns the index in want for each peer there, and no index
// for the unknown peers.
func requireMatchIndexes[I Integer](t testing.TB, w *WatermarkList[I], want map[PeerID]I, unknown ...PeerID) {
	t.Helper()
	for peer, index := range want {
		match, ok := w.Match(peer)
		require.True(t, ok, "peer %d must have a match index", peer)
		require.Equal(t, index, match, "match index of peer %d", peer)
	}
	for _, peer := range unknown {
		match, ok := w.Match(peer)
		require.False(t, ok, "peer %d must not have a match index", peer)
		require.Zero(t, match)
	}
}

// requireErrBehind checks that SetQuorum fails with an ErrBehind that names peer, and leaves the
// list unchanged.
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

// stackDepth returns how many frames the goroutine has on its stack, up to 200.
func stackDepth() int {
	var frames [200]uintptr
	return runtime.Callers(0, frames[:])
}

// alignRacers wraps two racers of kit.Race so that they start closer together than its barrier
// alone achieves. The offset between the two starts changes in every round. Use it for a race whose
// window is a few nanoseconds, which random operations rarely hit.
func alignRacers(a, b func()) (func(), func()) {
	var arrived, idle atomic.Int64
	maxSpins := quick.FullOrShort(10_000, 300)
	meet := func(racer func(), direction int64) func() {
		return func() {
			// Each round adds 2 to arrived, so an even count means that both racers are here.
			n := arrived.Add(1)
			for spins := 0; arrived.Load() < n+n%2 && spins < maxSpins; spins++ {
			}
			// In each cycle of 128 rounds, the delay moves gradually from b to a.
			for range max(0, direction*(n/2%128-64)) {
				idle.Load()
			}
			racer()
		}
	}
	return meet(a, 1), meet(b, -1)
}

// collectUntil runs the garbage collector until freed returns true, or gives up. It returns the
// last result of freed.
func collectUntil(freed func() bool) bool {
	for tries := 0; tries < 100 && !freed(); tries++ { // a collection may be in progress
		runtime.GC()
	}
	return freed()
}
