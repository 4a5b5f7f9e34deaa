package rules

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestMain(m *testing.M) { Main(m) }

// subject is a list of either kind, as far as both promise the same.
type subject interface {
	List[int]

	add(key int, done Callback[int], opts ...AddOption) error
	wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error)
	reach(upTo int) (ended int) // ends what is parked under keys up to upTo as EndReached, in one call
}

// hashedSubject is a list whose entries need peer 1, and under keys up to 1000 peer 9 as well.
type hashedSubject struct{ *WaitingList[int] }

func (l hashedSubject) rule(key int) Quorum {
	if key <= 1000 {
		return All(1, 9)
	}
	return All(1)
}

func (l hashedSubject) add(key int, done Callback[int], opts ...AddOption) error {
	return l.Add(key, l.rule(key), done, opts...)
}

func (l hashedSubject) wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error) {
	return l.Wait(ctx, key, l.rule(key), nil, opts...)
}

func (l hashedSubject) reach(upTo int) int {
	var keys []int
	for p := range l.All() {
		if p.Key <= upTo {
			keys = append(keys, p.Key)
		}
	}
	slices.Sort(keys)
	l.AckBatch(keys, 9)
	return l.AckBatch(keys, 1)
}

// orderedSubject is a list whose mark is 10. Of its two peers, 1 holds everything up to 1000.
type orderedSubject struct{ *WatermarkList[int] }

func newOrderedSubject(opts Options) subject {
	w := NewWatermarkList(10, opts)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return orderedSubject{w}
}

func (w orderedSubject) add(index int, done Callback[int], opts ...AddOption) error {
	return w.Add(index, done, opts...)
}

func (w orderedSubject) wait(ctx context.Context, index int, opts ...AddOption) (Outcome[int], error) {
	return w.Wait(ctx, index, opts...)
}

func (w orderedSubject) reach(upTo int) int { return w.Advance(upTo) }

// stand is a subject on a clock, with a session.
type stand struct {
	subject
	clock   *HandClock
	session *Session
}

// park parks under a key from 11 to 1000 what every way can end.
func (s *stand) park(t testing.TB, key int, done Callback[int]) {
	t.Helper()
	require.NoError(t, s.add(key, done, InSession(s.session), Timeout(time.Hour)))
}

// audit checks the books and the structure of a list that nobody is using.
func (s *stand) audit(t *testing.T) {
	t.Helper()
	st := s.Stats()
	require.Equal(t, st.Added, uint64(st.Parked)+SumOfEnds(st), "Added is Parked and the ends: %+v", st)
	require.Equal(t, st.Parked, s.Len())
	require.Len(t, slices.Collect(s.All()), st.Parked)
	require.Zero(t, st.Running)
	require.Zero(t, st.Settling)
	CheckInvariants(t, s.subject)
	CheckInvariants(t, s.session)
}

// way is a call that ends all that is parked under keys up to 1000.
type way struct {
	name string
	end  End
	run  func(s *stand) (ended int) // -1 if the call does not tell
}

var waysOfBoth = []way{
	{"FailAll", EndFailed, func(s *stand) int { return s.FailAll(ErrTest) }},
	{"deadline", EndTimedOut, func(s *stand) int { s.clock.Advance(time.Hour); return -1 }},
	{"Session.End", EndSession, func(s *stand) int { return s.session.End(ErrTest) }},
	{"Close", EndClosed, func(s *stand) int { _ = s.Close(); return -1 }},
	{"Shutdown", EndClosed, func(s *stand) int { _ = s.Shutdown(over()); return -1 }},
}

// kind is one of the two kinds of list.
type kind struct {
	name string
	make func(opts Options) subject
	ways []way // besides waysOfBoth
}

var kinds = []kind{
	{"WaitingList", func(opts Options) subject { return hashedSubject{New[int](opts)} }, []way{
		{"AckBatch", EndReached, func(s *stand) int { return s.reach(1000) }},
		{"FailFunc", EndFailed, func(s *stand) int {
			return s.subject.(hashedSubject).FailFunc(func(int) bool { return true }, ErrTest)
		}},
		{"PeerDown", EndUnreachable, func(s *stand) int {
			defer s.subject.(hashedSubject).PeerUp(9)
			return s.subject.(hashedSubject).PeerDown(9, ErrTest)
		}},
	}},
	{"WatermarkList", newOrderedSubject, []way{
		{"Advance", EndReached, func(s *stand) int { return s.reach(1000) }},
		{"Ack", EndReached, func(s *stand) int { s.subject.(orderedSubject).Ack(1000, 2); return -1 }},
		{"SetQuorum", EndReached, func(s *stand) int {
			n, _ := s.subject.(orderedSubject).SetQuorum(All(1), nil)
			return n
		}},
		{"Truncate", EndTruncated, func(s *stand) int {
			n, _ := s.subject.(orderedSubject).Truncate(11, ErrTest)
			return n
		}},
	}},
}

// stand makes a list on a clock of its own, unless the options have one. In a quick run it has few shards.
func (k kind) stand(opts Options) *stand {
	clock := NewHandClock()
	if opts.Clock == nil {
		opts.Clock = clock
	}
	opts.Shards = cmp.Or(opts.Shards, Sized(0, 4))
	return &stand{k.make(opts), clock, new(Session)}
}

// onBoth runs a test on a list of each kind.
func onBoth(t *testing.T, test func(t *testing.T, build func(Options) *stand)) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) { test(t, k.stand) })
	}
}

// inEveryWay runs a test on a list of each kind for each way.
func inEveryWay(t *testing.T, test func(t *testing.T, build func(Options) *stand, w way)) {
	for _, k := range kinds {
		for _, w := range slices.Concat(waysOfBoth, k.ways) {
			t.Run(k.name+"/"+w.name, func(t *testing.T) { test(t, k.stand, w) })
		}
	}
}

func ends(list []Outcome[int]) (all []End) {
	for _, out := range list {
		all = append(all, out.End)
	}
	return all
}

// over returns a context that has ended.
func over() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestEnd_HasItsCounterAndItsError(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		var ended []Ended
		s := build(Options{OnEnd: func(e Ended) { ended = append(ended, e) }, Timeout: Forever})
		var outs Outcomes[int]
		s.clock.Advance(time.Second)
		s.park(t, 11, outs.Note)
		s.park(t, 12, outs.Note)
		if n := w.run(s); n >= 0 {
			require.Equal(t, 2, n)
		}
		for _, out := range outs.Take() {
			require.Equal(t, w.end, out.End)
			require.True(t, out.Since.Equal(FakeStart.Add(time.Second)))
			require.NotErrorIs(t, out.Err, ErrNotParked)
			for _, target := range map[End][]error{
				EndReached: {nil}, EndFailed: {ErrTest}, EndTimedOut: {ErrTimeout}, EndUnreachable: {ErrUnreachable},
				EndTruncated: {ErrTruncated, ErrTest}, EndSession: {ErrSessionEnded, ErrTest}, EndClosed: {ErrClosed},
			}[w.end] {
				require.ErrorIs(t, out.Err, target)
			}
		}
		for end, n := range s.Stats().Ends() {
			require.Equal(t, map[bool]uint64{true: 2}[end == w.end], n, "%v", end)
		}
		require.Len(t, ended, 2)
		for _, e := range ended {
			require.Equal(t, w.end, e.End)
			require.Equal(t, map[bool]time.Duration{true: time.Hour}[w.end == EndTimedOut], e.Waited)
		}
		require.EqualValues(t, 2, s.Stats().Added)
		require.Zero(t, s.session.Len())
		s.audit(t)
	})
}

func TestDeadline_EachOnItsOwnTimeAndTheTimerNoMoreOftenThanNeeded(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{Timeout: 10 * time.Second})
		var log []string
		note := func(out Outcome[int]) {
			log = append(log, fmt.Sprint(out.Key, " ", out.End, " at ", s.clock.Now().Sub(FakeStart)))
		}
		require.NoError(t, s.add(11, note))
		for key, timeout := range []time.Duration{100 * time.Millisecond, math.MaxInt64, 1, math.MaxInt64 - 1, 50 * time.Millisecond} {
			require.NoError(t, s.add(20+key, note, Timeout(timeout)))
		}
		for i := range 20 { // later ones put off nothing
			require.NoError(t, s.add(100+i, Ignore))
			s.clock.Advance(10 * time.Millisecond)
		}
		s.clock.Advance(10*time.Second - 201*time.Millisecond)
		require.Equal(t, []string{"22 timed out at 1ns", "24 timed out at 50ms", "20 timed out at 100ms"}, log)
		s.clock.Advance(time.Millisecond - 1)
		require.Len(t, log, 3, "not before the deadline")
		s.clock.Advance(1)
		require.Equal(t, "11 timed out at 10s", log[3])
		s.clock.Advance(100 * 365 * 24 * time.Hour)
		require.Equal(t, 2, s.Len(), "never is never")
		require.LessOrEqual(t, s.clock.Fired.Load(), int32(25), "one for each deadline, and one for nothing")
		require.Equal(t, 2, s.reach(1000))
		s.clock.Advance(250 * 365 * 24 * time.Hour)
		require.Zero(t, s.clock.Armed(), "an idle list arms no timer")
		s.audit(t)
	})
}

func TestDeadline_WhatComesBeforeTheSweepStillCounts(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{ManualSweep: true, Timeout: time.Second})
		var outs Outcomes[int]
		for key := 11; key <= 13; key++ {
			require.NoError(t, s.add(key, outs.Note))
		}
		s.clock.Advance(time.Hour)
		require.Zero(t, s.clock.Armed())
		readings := s.clock.Readings.Load()
		require.Equal(t, 2, s.reach(12))
		require.Equal(t, readings, s.clock.Readings.Load(), "acks and Advance read no clock")
		require.Equal(t, 1, s.Sweep())
		require.Equal(t, []End{EndReached, EndReached, EndTimedOut}, ends(outs.Take()))
		require.Zero(t, s.Sweep())
	})
}

func TestClaim_WaitThatParksNothingAllocatesOneObject(t *testing.T) {
	if UnderRace() {
		t.Skip("the race detector allocates")
	}
	l, w := New[int](Options{Timeout: time.Hour, Capacity: 1}), NewWatermarkList(10, Options{Timeout: time.Hour})
	require.NoError(t, l.Add(1, OfThree, Ignore))
	for name, wait := range map[string]func(){
		"refused by a WaitingList":   func() { _, _ = l.Wait(t.Context(), 2, OfThree, nil) },
		"refused by a WatermarkList": func() { _, _ = w.Wait(t.Context(), 20, Timeout(0)) },
		"reached":                    func() { _, _ = w.Wait(t.Context(), 5) },
	} {
		require.LessOrEqual(t, testing.AllocsPerRun(1000, wait), 1., name)
	}
	require.NoError(t, l.Close())
}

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
			var args, zeros []reflect.Value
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
			for p := range args {
				zeros = append(zeros, reflect.Zero(method.Type().In(p)))
			}
			for _, args := range [][]reflect.Value{args, zeros} {
				require.PanicsWithValue(t, "waitlist: this list was not made by New or NewWatermarkList", func() { method.Call(args) }, "%s.%s", list.Type(), name)
			}
		}
		require.Greater(t, called, 15)
	}
}

func TestEnd_NilErrorIsNeverASuccess(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{})
		var outs Outcomes[int]
		s.park(t, 11, outs.Note)
		s.FailAll(nil)
		require.ErrorIs(t, outs.One(t).Err, ErrNoReason)
		s.park(t, 11, outs.Note)
		require.Equal(t, 1, s.session.End(nil))
		err := outs.One(t).Err
		require.ErrorIs(t, err, ErrNoReason)
		require.ErrorIs(t, err, ErrSessionEnded)
	})
}
