package waitlist_test

import (
	"math"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Every method of a list that is the zero value, twice, so that no lock was left held.
func TestZeroList_PanicsInEveryMethodAndHangsInNone(t *testing.T) {
	context := reflect.ValueOf(t.Context())
	for _, zero := range []any{new(WaitingList[int]), new(WatermarkList[int])} {
		list := reflect.ValueOf(zero)
		called := 0
		for i := range list.NumMethod() {
			method, name := list.Method(i), list.Type().Method(i).Name
			if name == "CheckInvariants" || name == "Poison" {
				continue // only there with a build tag, for the tests
			}
			called++
			var args []reflect.Value
			for p := range method.Type().NumIn() {
				switch in := method.Type().In(p); {
				case method.Type().IsVariadic() && p == method.Type().NumIn()-1:
				case in.Kind() == reflect.Interface && context.Type().Implements(in):
					args = append(args, context)
				case in.Kind() == reflect.Func:
					args = append(args, reflect.MakeFunc(in, func([]reflect.Value) []reflect.Value { panic("called") }))
				case in == reflect.TypeFor[Quorum]():
					args = append(args, reflect.ValueOf(OfThree))
				default:
					args = append(args, reflect.Zero(in))
				}
			}
			for range 2 {
				require.PanicsWithValue(t, Uninitialized, func() { method.Call(args) }, "%s.%s", list.Type(), name)
			}
		}
		require.Greater(t, called, 15)
	}
}

func TestAdd_OfAKeyThatIsParkedLeavesTheFirstIntact(t *testing.T) {
	var outs Outcomes[int]
	l := New[int](Options{})
	defer l.Close()
	require.NoError(t, l.Add(1, OfThree, outs.Note))
	require.Equal(t, AckCounted, l.Ack(1, 2))
	before, _ := l.Get(1)
	require.ErrorIs(t, l.Add(1, All(7), func(Outcome[int]) { t.Error("called") }, Timeout(time.Nanosecond)), ErrDuplicateKey)
	_, err := l.Wait(t.Context(), 1, All(7), func() error { t.Error("sent"); return nil })
	require.ErrorIs(t, err, ErrDuplicateKey)
	after, _ := l.Get(1)
	require.Equal(t, before, after)
	require.Equal(t, AckNotMember, l.Ack(1, 7))
	require.Equal(t, AckDecided, l.Ack(1, 3))
	require.Equal(t, []PeerID{2, 3}, slices.Collect(outs.One(t).Tally.Acked()))
	require.EqualValues(t, 2, l.Stats().Refused)
}

func TestAdd_TwoOfOneKeyAtOnceHaveOneWinner(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var errs [2]error
	var called [2]atomic.Int32
	add := func(i int) func() {
		return func() { errs[i] = l.Add(1, OfThree, func(Outcome[int]) { called[i].Add(1) }) }
	}
	Collide(Rounds(20_000), func() { called[0].Store(0); called[1].Store(0) }, func() {
		winner := 0
		if errs[0] != nil {
			winner = 1
		}
		require.NoError(t, errs[winner])
		require.ErrorIs(t, errs[1-winner], ErrDuplicateKey)
		require.True(t, l.Complete(1, nil))
		require.EqualValues(t, 1, called[winner].Load())
		require.Zero(t, called[1-winner].Load())
	}, add(0), add(1))
	Audit(t, l)
}

func TestKeys_WhateverComparableAdmits(t *testing.T) {
	type pair struct{ a, b string }
	t.Run("integer", func(t *testing.T) { parkAndAck[uint64](t, 1, 1<<63) })
	t.Run("string", func(t *testing.T) { parkAndAck(t, "", "\x00") })
	// Each type of key compiles the whole package once more, so one stands for the others.
	for name, keys := range map[string][2]any{
		"struct":        {pair{"x", "y"}, pair{"xy", ""}},
		"array":         {[16]byte{1}, [16]byte{15: 1}},
		"pointer":       {new(int), new(int)},
		"nil interface": {nil, 0},
		"types differ":  {int32(1), int64(1)},
		"zeros":         {0.0, 1.0},
		"complex":       {1i, 1 + 0i},
	} {
		t.Run(name, func(t *testing.T) { parkAndAck(t, keys[0], keys[1]) })
	}
}

func parkAndAck[K comparable](t *testing.T, a, b K) {
	t.Helper()
	var outs Outcomes[K]
	l := New[K](Options{})
	defer l.Close()
	require.NoError(t, l.Add(a, Majority(1), outs.Note))
	require.Equal(t, AckUnknown, l.Ack(b, 1))
	require.NoError(t, l.Add(b, Majority(1), outs.Note))
	require.ErrorIs(t, l.Add(a, Majority(1), outs.Note), ErrDuplicateKey)
	require.Equal(t, AckDecided, l.Ack(b, 1))
	require.True(t, outs.One(t).Key == b)
	require.Equal(t, AckDecided, l.Ack(a, 1))
	require.True(t, outs.One(t).Key == a)
	Audit(t, l)
}

func TestKeys_NegativeZeroIsZero(t *testing.T) {
	l := New[any](Options{})
	defer l.Close()
	require.NoError(t, l.Add(0.0, Majority(1), Ignore))
	require.Equal(t, AckDecided, l.Ack(math.Copysign(0, -1), 1))
}

func TestKeys_NaNIsParkedNeverAckedAndLetGo(t *testing.T) {
	type pair struct {
		id int
		f  float64
	}
	nan := any(pair{1, math.NaN()})
	clock := NewFakeClock(FakeStart)
	for name, end := range map[string]func(l *WaitingList[any]) int{
		"deadline": func(l *WaitingList[any]) int { clock.Advance(10 * time.Second); return 3 },
		"FailAll":  func(l *WaitingList[any]) int { return l.FailAll(nil) },
		"FailFunc": func(l *WaitingList[any]) int {
			return l.FailFunc(func(key any) bool { return math.IsNaN(key.(pair).f) }, nil)
		},
		"PeerDown": func(l *WaitingList[any]) int { return l.PeerDown(1, nil) + l.PeerDown(2, nil) },
		"Close":    func(l *WaitingList[any]) int { _ = l.Close(); return 3 },
	} {
		var outs Outcomes[any]
		l := New[any](Options{Clock: clock})
		for range 3 { // it is no duplicate of itself
			require.NoError(t, l.Add(nan, OfThree, outs.Note), name)
		}
		require.Equal(t, AckUnknown, l.Ack(nan, 1))
		require.False(t, l.Complete(nan, nil))
		require.Zero(t, l.AckBatch([]any{nan, nan}, 1))
		require.EqualValues(t, 3, l.Stats().AcksUnknown)
		_, ok := l.Get(nan)
		require.False(t, ok || l.Has(nan) || l.Extend(nan, time.Hour))
		require.ErrorIs(t, l.Join(nan, outs.Note), ErrUnknownKey)
		require.Equal(t, 3, end(l), name)
		require.Len(t, outs.Take(), 3, name)
		Audit(t, l)
		require.Zero(t, l.Len())
	}
}

func TestKeys_UnhashablePanicsInTheCallerAndChangesNothing(t *testing.T) {
	l := New[any](Options{Capacity: 2})
	defer l.Close()
	var outs Outcomes[any]
	require.NoError(t, l.Add("fine", Majority(1), outs.Note))
	before := l.Stats()
	for _, bad := range []any{[]int{1}, map[int]int{}, func() {}, struct{ x any }{[]int{}}, [1]any{[]int{}}} {
		for name, call := range map[string]func(){
			"Add":       func() { _ = l.Add(bad, OfThree, outs.Note) },
			"Wait":      func() { _, _ = l.Wait(t.Context(), bad, OfThree, func() error { t.Error("sent"); return nil }) },
			"Ack":       func() { l.Ack(bad, 1) },
			"AckWith":   func() { l.AckWith(bad, 1, 1) },
			"Nack":      func() { l.Nack(bad, 1, nil) },
			"Complete":  func() { l.Complete(bad, nil) },
			"Fail":      func() { l.Fail(bad, nil) },
			"Get":       func() { l.Get(bad) },
			"AckBatch":  func() { l.AckBatch([]any{"fine", bad}, 1) },
			"Has":       func() { l.Has(bad) },
			"Extend":    func() { l.Extend(bad, time.Hour) },
			"Join":      func() { _ = l.Join(bad, outs.Note) },
			"SetQuorum": func() { _, _ = l.SetQuorum(bad, OfThree) },
		} {
			require.Panics(t, call, "%s(%T)", name, bad)
		}
	}
	require.Equal(t, before, l.Stats())
	Audit(t, l) // nothing is locked, and "fine" was not acked by the batch
	require.Equal(t, AckDecided, l.Ack("fine", 1))
	outs.One(t)
}

func TestKeys_ConsecutiveIDsSpreadOverTheShards(t *testing.T) {
	for range 2000 {
		l := New[uint64](Options{})
		used := map[any]bool{}
		for id := range uint64(256) {
			used[ShardOf(l, id)] = true
		}
		require.Greater(t, len(used), DefaultShards/2)
	}
}

func TestClaim_RequestAllocatesNothing(t *testing.T) {
	if UnderRace() {
		t.Skip("the race detector allocates")
	}
	keys := make([]uint64, 128)
	for i := range keys {
		keys[i] = uint64(i)
	}
	wide := Majority(Span(1, 64)...)
	l := New[uint64](Options{Capacity: 1000})
	defer l.Close()
	require.NoError(t, l.Add(1<<40, OfThree, Ignore))
	crowded := New[uint64](Options{Shards: 1}) // so that it has an index
	for key := range uint64(100) {
		require.NoError(t, crowded.Add(1000+key, OfThree, Ignore))
	}
	claims := map[string]func(){
		"Add, two acks, a late third": func() {
			_ = l.Add(7, OfThree, Ignore)
			l.Ack(7, 1)
			l.Ack(7, 2)
			l.Ack(7, 3)
		},
		"its own timeout": func() {
			_ = l.Add(7, OfThree, Ignore, Timeout(time.Hour), InSession(nil))
			l.Ack(7, 1)
			l.Ack(7, 1)
			l.Ack(7, 9)
			l.Ack(7, 2)
		},
		"weights and parts": func() { _ = l.Add(7, jointForAllocs, Ignore); l.Ack(7, 1); l.Ack(7, 2); l.Ack(7, 3) },
		"64 members":        func() { _ = l.Add(7, wide, Ignore); l.Ack(7, 64); l.Ack(7, 1); l.Complete(7, nil) },
		"Fail":              func() { _ = l.Add(7, OfThree, Ignore); l.Fail(7, nil) },
		"AckBatch of 128, the most": func() {
			for _, key := range keys {
				_ = l.Add(key, OfThree, Ignore)
			}
			l.AckBatch(keys, 1)
			l.AckBatch(keys, 2)
			l.AckBatch(keys, 3)
		},
		"AckBatch that ends nothing": func() { l.AckBatch(keys[:1], 1) },
		"FailAll of 128": func() {
			for _, key := range keys {
				_ = l.Add(key, OfThree, Ignore)
			}
			l.FailAll(nil)
			_ = l.Add(1<<40, OfThree, Ignore)
		},
		"among a hundred in one shard": func() {
			for i, key := range keys[:8] {
				_ = crowded.Add(key, OfThree, Ignore, Timeout(time.Hour-time.Duration(i)*time.Second))
			}
			for _, key := range keys[:8] {
				crowded.Fail(key, nil)
			}
		},
		"refusals": func() {
			_ = l.Add(1<<40, OfThree, Ignore)
			_ = l.Add(7, OfThree, nil)
			_ = l.Add(7, OfThree, Ignore, Timeout(0))
		},
		"looks": func() { l.Len(); l.Stats(); l.Get(1 << 40); l.Has(1 << 40) },
	}
	for name, claim := range claims {
		claim() // blocks and slabs are made once
		assert.Zero(t, testing.AllocsPerRun(100, claim), name)
	}
}

var jointForAllocs = AllOf(Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 2}), Majority(1, 2, 3))
