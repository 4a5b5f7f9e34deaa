package rules

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func parkAndAck[K comparable](t *testing.T, a, b K) {
	t.Helper()
	var outs kit.Recorder[K]
	l := New[K](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(a, Majority(1), outs.Record))
	require.Equal(t, AckUnknown, l.Ack(b, 1))
	require.NoError(t, l.Add(b, Majority(1), outs.Record))
	require.ErrorIs(t, l.Add(a, Majority(1), outs.Record), ErrDuplicateKey)
	require.Equal(t, AckDecided, l.Ack(b, 1))
	require.True(t, outs.TakeOne(t).Key == b)
	require.Equal(t, AckDecided, l.Ack(a, 1))
	require.True(t, outs.TakeOne(t).Key == a)
	kit.CheckCounters(t, l)
}

func TestWaitingList_AcceptsAnyComparableKey(t *testing.T) {
	type pair struct{ a, b string }
	t.Run("integer", func(t *testing.T) { parkAndAck[uint64](t, 1, 1<<63) })
	t.Run("string", func(t *testing.T) { parkAndAck(t, "", "\x00") })
	// Each key type instantiates the generic list again, which slows compilation. The remaining
	// cases therefore share the key type any.
	for name, keys := range map[string][2]any{
		"struct":        {pair{"x", "y"}, pair{"xy", ""}},
		"array":         {[16]byte{1}, [16]byte{15: 1}},
		"pointer":       {new(int), new(int)},
		"nil interface": {nil, 0},
		"types differ":  {int32(1), int64(1)},
		"float":         {0.0, 1.0},
		"complex":       {1i, 1 + 0i},
	} {
		t.Run(name, func(t *testing.T) { parkAndAck(t, keys[0], keys[1]) })
	}
}

// The old entry's session, deadline and acks must not affect a new entry under the same key.
func TestWaitingList_ReusedKeyInheritsNothingFromTheOldEntry(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.EndsAll && ending.End != EndTimedOut && ending.End != EndSession {
			continue // skip PeerDown, FailAll, Close and Shutdown, which apply to the whole list
		}
		var outs kit.Recorder[string]
		f := kit.NewKeyedFixture(Options{})
		f.Park(t, "k", outs.Record)
		for p := range f.All() { // reuse the key while a loop over All is still at the old entry
			ending.Run(f, p.Key)
			require.Equal(t, ending.End, outs.TakeOne(t).End)
			require.NoError(t, f.Add("k", kit.MajorityOf3, outs.Record, Timeout(2*time.Hour)))
		}
		f.Session.End(kit.ErrTest)
		f.Sweep()
		f.Clock.Advance(time.Hour)
		f.Session.End(kit.ErrTest)
		require.Empty(t, outs.Take(), ending.Name)
		p, ok := f.Get("k")
		require.True(t, ok)
		require.Empty(t, slices.Collect(p.Tally.Acked()), "the new entry must start without acks")
		require.Zero(t, f.Session.Len())
		f.Clock.Advance(time.Hour)
		require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
	}
}

func TestWaitingList_NegativeZeroAndZeroAreTheSameKey(t *testing.T) {
	l := New[any](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(0.0, Majority(1), kit.Ignore))
	require.Equal(t, AckDecided, l.Ack(math.Copysign(0, -1), 1))
}

func TestWaitingList_NaNKeyCannotBeLookedUpButItsRequestStillEnds(t *testing.T) {
	type pair struct {
		id int
		f  float64
	}
	nan := any(pair{1, math.NaN()})
	clock := NewFakeClock(kit.StartTime)
	for name, end := range map[string]func(l *WaitingList[any]) int{
		"deadline": func(l *WaitingList[any]) int { clock.Advance(10 * time.Second); return 3 },
		"FailAll":  func(l *WaitingList[any]) int { return l.FailAll(nil) },
		"FailFunc": func(l *WaitingList[any]) int {
			return l.FailFunc(func(key any) bool { return math.IsNaN(key.(pair).f) }, nil)
		},
		"PeerDown": func(l *WaitingList[any]) int { return l.PeerDown(1, nil) + l.PeerDown(2, nil) },
		"Close":    func(l *WaitingList[any]) int { _ = l.Close(); return 3 },
	} {
		var outs kit.Recorder[any]
		l := New[any](Options{Clock: clock})
		for range 3 { // NaN is not equal to itself, so the key is never a duplicate
			require.NoError(t, l.Add(nan, kit.MajorityOf3, outs.Record), name)
		}
		require.Equal(t, AckUnknown, l.Ack(nan, 1))
		require.False(t, l.Complete(nan, nil))
		require.Zero(t, l.AckBatch([]any{nan, nan}, 1))
		require.EqualValues(t, 3, l.Stats().AcksUnknown)
		_, ok := l.Get(nan)
		require.False(t, ok || l.Has(nan) || l.Extend(nan, time.Hour))
		require.ErrorIs(t, l.Join(nan, outs.Record), ErrUnknownKey)
		require.Equal(t, 3, end(l), name)
		require.Len(t, outs.Take(), 3, name)
		kit.CheckCounters(t, l)
		require.Zero(t, l.Len())
	}
}

func TestWaitingList_UnhashableKeyPanicsAndLeavesTheListUnchanged(t *testing.T) {
	l := New[any](Options{Timeout: time.Hour, Capacity: 2})
	defer l.Close()
	var outs kit.Recorder[any]
	require.NoError(t, l.Add("fine", Majority(1), outs.Record))
	before := l.Stats()
	for _, bad := range []any{[]int{1}, map[int]int{}, func() {}, struct{ x any }{[]int{}}, [1]any{[]int{}}} {
		for name, call := range map[string]func(){
			"Add": func() { _ = l.Add(bad, kit.MajorityOf3, outs.Record) },
			"Wait": func() {
				_, _ = l.Wait(t.Context(), bad, kit.MajorityOf3, func() error { t.Error("Wait called send"); return nil })
			},
			"Ack":       func() { l.Ack(bad, 1) },
			"AckWith":   func() { l.AckWith(bad, 1, 1) },
			"Nack":      func() { l.Nack(bad, 1, nil) },
			"Complete":  func() { l.Complete(bad, nil) },
			"Fail":      func() { l.Fail(bad, nil) },
			"Get":       func() { l.Get(bad) },
			"AckBatch":  func() { l.AckBatch([]any{"fine", bad}, 1) },
			"Has":       func() { l.Has(bad) },
			"Extend":    func() { l.Extend(bad, time.Hour) },
			"Join":      func() { _ = l.Join(bad, outs.Record) },
			"SetQuorum": func() { _, _ = l.SetQuorum(bad, kit.MajorityOf3) },
		} {
			require.Panics(t, call, "%s(%T)", name, bad)
		}
	}
	require.Equal(t, before, l.Stats())
	kit.CheckCounters(t, l) // would deadlock if a panic had left a lock held
	require.Equal(t, AckDecided, l.Ack("fine", 1))
	outs.TakeOne(t)
}
