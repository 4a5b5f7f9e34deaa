package rules

import (
	"context"
	"errors"
	"math"
	"math/bits"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

type marks = *WatermarkList[int]

func to12(w marks) { w.Advance(12) }

func rule(w marks, q Quorum) { _, _ = w.SetQuorum(q, nil) }

// movers lists every public way to move the watermark from 10 to 12. What prepare does must leave the
// mark below 12.
var movers = []struct {
	name          string
	prepare, move func(w marks)
}{
	{"Advance", nil, to12},
	{"Advance by one", func(w marks) { w.Advance(11) }, to12},
	{"Advance under a quorum", func(w marks) { rule(w, OfThree) }, to12},
	{"Advance under External", func(w marks) { rule(w, External()) }, to12},
	{"Advance below the first of the term", func(w marks) { rule(w, OfThree); w.BeginTerm(100) }, to12},
	{"Advance beyond the end of the log", func(w marks) { w.Appended(11) }, to12},
	{"Advance while shutting down", func(w marks) {
		go func() { _ = w.Shutdown(context.Background()) }() // closed after the Adds of the test
	}, to12},
	{"Advance by a completed callback", func(w marks) { _ = w.Add(11, func(Outcome[int]) { to12(w) }) },
		func(w marks) { w.Advance(11) }},
	{"Advance by a callback inside Add", nil, func(w marks) { _ = w.Add(10, func(Outcome[int]) { to12(w) }) }},
	{"Advance by an expired callback", func(w marks) { _ = w.Add(99, func(Outcome[int]) { to12(w) }, Timeout(time.Second)) },
		func(marks) { time.Sleep(2 * time.Second) }},
	{"Advance by a reminder", func(w marks) {
		_ = w.Add(99, Ignore, Remind(time.Second, func(Tally) time.Duration { to12(w); return 0 }))
	}, func(marks) { time.Sleep(2 * time.Second) }},
	{"Ack by the only member, its first", func(w marks) { rule(w, All(7)) }, func(w marks) { w.Ack(12, 7) }},
	{"Ack that completes a majority", func(w marks) { rule(w, OfThree); w.Ack(12, 1) }, func(w marks) { w.Ack(99, 3) }},
	{"Ack by the slowest of two", func(w marks) {
		rule(w, All(0, math.MaxUint64))
		w.Ack(99, math.MaxUint64)
		w.Ack(11, 0)
	}, func(w marks) { w.Ack(12, 0) }},
	{"Ack by the new half of a joint rule", func(w marks) { rule(w, AllOf(OfThree, Majority(4))); AckAt(w, 12, 1, 2) },
		func(w marks) { w.Ack(12, 4) }},
	{"Ack by weight", func(w marks) { rule(w, Weighted(3, map[PeerID]uint64{1: 1, 2: 1, 3: 2})); AckAt(w, 12, 1, 2) },
		func(w marks) { w.Ack(12, 3) }},
	{"Ack after BeginTerm", func(w marks) { rule(w, OfThree); w.Ack(12, 1); w.BeginTerm(11); w.Ack(12, 2) },
		func(w marks) { w.Ack(12, 3) }},
	{"Ack of the first of the term", func(w marks) {
		rule(w, OfThree)
		w.BeginTerm(12)
		AckAt(w, 11, 1, 2, 3)
		w.Ack(12, 1)
	}, func(w marks) { w.Ack(12, 2) }},
	{"Ack after Truncate", func(w marks) { rule(w, OfThree); w.Ack(99, 1); _, _ = w.Truncate(14, ErrTest) },
		func(w marks) { w.Ack(12, 2) }},
	{"Ack of the end of the log", func(w marks) { rule(w, OfThree); w.Appended(12); AckAt(w, 99, 1, 2); w.Ack(12, 1) },
		func(w marks) { w.Ack(12, 2) }},
	{"Ack by a callback", func(w marks) { rule(w, All(1)); _ = w.Add(11, func(Outcome[int]) { w.Ack(12, 1) }) },
		func(w marks) { w.Ack(11, 1) }},
	{"SetQuorum that shrinks", func(w marks) { rule(w, All(1, 2, 3)); AckAt(w, 12, 1, 2) }, func(w marks) { rule(w, All(1, 2)) }},
	{"SetQuorum that drops a laggard", func(w marks) { rule(w, All(1, 2, 3)); AckAt(w, 12, 1, 3); w.Ack(11, 2) },
		func(w marks) { rule(w, All(3, 1)) }},
	{"SetQuorum from joint to single", func(w marks) { rule(w, AllOf(OfThree, Majority(4, 5))); AckAt(w, 12, 1, 2) },
		func(w marks) { rule(w, OfThree) }},
	{"SetQuorum from the new half of joint", func(w marks) { rule(w, AllOf(OfThree, All(3, 4))); AckAt(w, 12, 3, 4) },
		func(w marks) { rule(w, All(3, 4)) }},
	{"SetQuorum that needs fewer", func(w marks) { rule(w, AtLeast(3, 1, 2, 3, 4)); AckAt(w, 12, 1, 2) },
		func(w marks) { rule(w, AtLeast(2, 1, 2, 3, 4, 5)) }},
	{"SetQuorum with other weights", func(w marks) { rule(w, Weighted(2, map[PeerID]uint64{1: 1, 2: 1})); w.Ack(12, 1) },
		func(w marks) { rule(w, Weighted(2, map[PeerID]uint64{1: 2, 2: 0})) }},
	{"SetQuorum after BeginTerm", func(w marks) { rule(w, All(1, 2, 3)); w.BeginTerm(12); AckAt(w, 12, 1, 2) },
		func(w marks) { rule(w, OfThree) }},
	{"SetQuorum that tells what new members hold", func(w marks) { rule(w, All(1)); w.Ack(11, 1) },
		func(w marks) { _, _ = w.SetQuorum(Majority(2, 3, 4), map[PeerID]int{2: 99, 3: 12}) }},
	{"SetQuorum by a callback", func(w marks) {
		rule(w, All(1, 2))
		w.Ack(12, 1)
		_ = w.Add(11, func(Outcome[int]) { rule(w, All(1)) })
	}, func(w marks) { w.Ack(11, 2) }},
}

func TestLostWakeup_EveryWayToMoveTheMarkWakesAlone(t *testing.T) {
	for _, m := range movers {
		for _, parked := range []string{"entry", "wait", "both", "many"} {
			t.Run(m.name+"/"+parked, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := NewWatermarkList[int](10, Options{Timeout: time.Hour})
					var outs, beyond Outcomes[int]
					entries := map[string]int{"entry": 1, "both": 1, "many": 4}[parked]
					waits := map[string]int{"wait": 1, "both": 1}[parked]
					for range entries {
						ParkAt(t, w, outs.Note, 12)
					}
					for range waits {
						go func() {
							out, err := w.Wait(t.Context(), 12)
							assert.NoError(t, err)
							outs.Note(out)
						}()
					}
					synctest.Wait()
					ParkAt(t, w, beyond.Note, 13)
					if m.prepare != nil {
						m.prepare(w)
						synctest.Wait()
					}
					require.Empty(t, outs.Keys(), "woken too early")
					require.Less(t, w.Watermark(), int(12))

					m.move(w)
					synctest.Wait()

					list := outs.Take()
					require.Len(t, list, entries+waits)
					for _, out := range list {
						assert.Equal(t, EndReached, out.End)
						assert.NoError(t, out.Err)
						assert.EqualValues(t, 12, out.Key)
					}
					assert.EqualValues(t, 12, w.Watermark())
					assert.Empty(t, beyond.Take(), "13 is not reached")
					require.NoError(t, w.Close())
					assert.Equal(t, EndClosed, beyond.One(t).End)
					synctest.Wait()
					AuditMarks(t, w)
				})
			})
		}
	}
}

func TestWatermark_NeverFalls(t *testing.T) {
	w := NewWatermarkList(10, Unswept)
	assert.Zero(t, w.Advance(10))
	assert.Zero(t, w.Advance(-10))
	assert.Equal(t, 10, w.Watermark())
	w.Advance(20)
	ParkAt(t, w, Ignore, 21)
	for _, lower := range []int{20, 19, 10, 0, math.MinInt} {
		assert.Zero(t, w.Advance(lower))
		assert.Equal(t, 20, w.Watermark())
	}
	SetRule(t, w, OfThree)
	AckAt(w, 30, 1, 2)
	assert.Equal(t, 30, w.Watermark())
	assert.NotEqual(t, AckDecided, w.Ack(25, 3))
	assert.Zero(t, SetRule(t, w, All(1, 2, 3, 4)), "the commit index of a rule with laggards is lower")
	assert.Equal(t, 30, w.Watermark())
	assert.Equal(t, AckCounted, w.Ack(29, 4), "all hold 25, but 30 has been reached")
	assert.Equal(t, 30, w.Watermark())
	w.BeginTerm(5)
	AckAt(w, 12, 1, 2, 3, 4)
	w.Appended(15)
	assert.Equal(t, 30, w.Watermark())
	require.NoError(t, w.Close())
	assert.Zero(t, w.Advance(40))
	assert.Equal(t, 40, w.Watermark(), "a closed list can still be told")
}

func TestAdvance_CompletesAllUpToAndNothingBeyond(t *testing.T) {
	w := NewWatermarkList(0, Unswept)
	var outs Outcomes[int]
	ParkAt(t, w, outs.Note, 1, 3, 3, 4, 5, 5, 9)
	assert.Zero(t, w.Advance(0))
	assert.Equal(t, 1, w.Advance(2))
	assert.Equal(t, 3, w.Advance(4))
	assert.Equal(t, []int{1, 3, 3, 4}, outs.Keys())
	assert.Equal(t, 3, w.Len())
	assert.Equal(t, 3, w.Advance(1000))
	assert.Equal(t, []int{1, 3, 3, 4, 5, 5, 9}, outs.Keys())
	AuditMarks(t, w)
}

func TestAdd_AtOrBelowTheMarkCompletesBeforeItReturns(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	w := NewWatermarkList(10, Options{Clock: clock, Capacity: 1})
	ParkAt(t, w, Ignore, 11) // full
	var session Session
	var outs Outcomes[int]
	clock.Advance(time.Second)
	for name, opts := range map[string][]AddOption{
		"plain": nil, "in a session": {InSession(&session)}, "nil session": {InSession(nil)}, "noted": {Note(1)},
		"with a timeout": {Timeout(1)}, "with no time left": {Timeout(0)}, "overdue": {Timeout(-1), InSession(&session)},
		"reminded": {Remind(1, func(Tally) time.Duration { t.Error("it is not parked"); return 0 })},
	} {
		for _, index := range []int{10, 9, 0, -1, math.MinInt} {
			require.NoError(t, w.Add(index, outs.Note, opts...), name)
			out := outs.One(t)
			assert.Equal(t, index, out.Key)
			assert.Equal(t, EndReached, out.End)
			require.NoError(t, out.Err)
			assert.True(t, out.Since.Equal(FakeStart.Add(time.Second)))
			out, err := w.Wait(t.Context(), index, opts...)
			require.NoError(t, err, name)
			assert.Equal(t, EndReached, out.End)
			assert.Equal(t, index, out.Key)
		}
		assert.Zero(t, session.Len())
	}
	assert.Equal(t, 1, w.Len())
	assert.EqualValues(t, 80, w.Stats().Reached)
	assert.EqualValues(t, 81, w.Stats().Added)
	assert.Equal(t, 1, clock.Armed(), "only for what is parked")
	clock.Advance(1)

	how, value := OutcomeOf(func() { _ = w.Add(5, PanicsWithKey, InSession(&session)) })
	require.Equal(t, Panics, how)
	require.Equal(t, "key 5", value)
	how, _ = OutcomeOf(func() { _ = w.Add(10, func(Outcome[int]) { runtime.Goexit() }, InSession(&session)) })
	require.Equal(t, Exits, how)
	assert.Zero(t, session.Len())
	assert.EqualValues(t, 1, w.Stats().CallbackPanics)
	require.Equal(t, 1, w.Advance(11), "nothing is left locked")
	AuditMarks(t, w)
	require.NoError(t, w.Close())
	<-w.Done()
}

func TestAdd_GivesTheFirstReasonThatApplies(t *testing.T) {
	cause := errors.New("cause")
	reasons := []error{ErrNilCallback, ErrInvalidOption, ErrClosed, ErrSessionEnded, ErrTimeout, ErrFull}
	for set := range 1 << 7 { // each reason by a bit, in their order; bit 4: the index is reached
		synctest.Test(t, func(t *testing.T) {
			has := func(bit int) bool { return set>>bit&1 != 0 }
			w := NewWatermarkList(10, Options{Capacity: 1, ManualSweep: true})
			defer w.Close()
			var outs Outcomes[int]
			var session Session
			done, index, opts := outs.Note, 60, []AddOption{InSession(&session)}
			want := slices.Concat(reasons[:4], []error{nil}, reasons[4:], []error{nil})[min(7, bits.TrailingZeros(uint(set)))]
			if has(6) {
				ParkAt(t, w, Ignore, 50)
			}
			if has(5) {
				opts = append(opts, Timeout(-1))
			}
			if has(4) {
				index = 10
			}
			if has(3) {
				session.End(cause)
			}
			if has(2) { // with patience, so that a full list stays full
				go func() { _ = w.Shutdown(context.Background()) }()
				synctest.Wait()
			}
			if has(1) {
				opts = append(opts, []AddOption{OrJoin(), OnSettled(1, func(Tally) {}), Remind(0, nil)}[set%3])
			}
			before := w.Stats()
			check := func(err error) {
				t.Helper()
				if want == nil {
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, ErrNotParked)
				for _, reason := range reasons {
					require.Equal(t, reason == want, errors.Is(err, reason), "%07b: %v", set, err)
				}
				require.Equal(t, want == ErrSessionEnded, errors.Is(err, cause))
				require.Empty(t, outs.Keys())
				before.Refused++
				require.Equal(t, before, w.Stats())
			}
			if has(0) {
				check(w.Add(index, nil, opts...))
				w.FailAll(nil)
				return
			}
			check(w.Add(index, done, opts...))
			if want != nil || has(4) {
				out, err := w.Wait(t.Context(), index, opts...)
				require.Equal(t, want != nil, out.End == 0)
				require.Equal(t, err, out.Err)
				require.Equal(t, index, out.Key)
				check(err)
			}
			ctx, cancel := context.WithCancelCause(t.Context()) // one that is over comes first of all
			cancel(cause)
			out, err := w.Wait(ctx, index, opts...)
			require.Zero(t, out.End)
			for _, target := range []error{ErrNotParked, context.Canceled, cause} {
				require.ErrorIs(t, err, target)
			}
			require.NotErrorIs(t, err, ErrInvalidOption)
			w.FailAll(nil)
			require.Zero(t, session.Len())
			synctest.Wait() // Shutdown has returned
			AuditMarks(t, w)
		})
	}
}

func TestWait_ThousandAtOneIndexAllWake(t *testing.T) {
	n := Sized(1000, 50)
	for name, move := range map[string]func(w *WatermarkList[int]){
		"Advance": func(w *WatermarkList[int]) { assert.Equal(t, n, w.Advance(42)) },
		"Ack":     func(w *WatermarkList[int]) { assert.Equal(t, AckDecided, w.Ack(43, 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := NewWatermarkList(0, Options{})
				SetRule(t, w, All(1))
				var woken atomic.Int32
				for range n {
					go func() {
						if out, err := w.Wait(t.Context(), 42); err == nil && out.End == EndReached {
							woken.Add(1)
						}
					}()
				}
				synctest.Wait()
				require.Equal(t, n, w.Len())
				move(w)
				synctest.Wait()
				assert.EqualValues(t, n, woken.Load())
				AuditMarks(t, w)
				require.NoError(t, w.Close())
			})
		})
	}
}

// A Wait whose index was reached when it came parks nothing. It is a request all the same.
func TestOnEnd_IsToldOfAWaitForWhatIsReached(t *testing.T) {
	clock := NewHandClock()
	clock.Bend = func(now time.Time) time.Time { return now.Add(time.Duration(clock.Readings.Load()) * time.Second) }
	var told []Ended
	w := NewWatermarkList(5, Options{Clock: clock, OnEnd: func(e Ended) { told = append(told, e) }})
	out, err := w.Wait(t.Context(), 5)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Equal(t, []Ended{{End: EndReached, Waited: time.Second}}, told)
	require.NoError(t, w.Close())
	require.True(t, IsClosed(w.Done()))
}

// Callbacks of FailAll may move what members hold. The outcomes tell who held the index when all was claimed.
func TestFailAll_TellsWhoHadTheIndexThen(t *testing.T) {
	for _, rule := range []Quorum{{}, OfThree} {
		w := NewWatermarkList(0, Unswept)
		_, err := w.SetQuorum(rule, nil)
		require.Equal(t, rule.String() == OfThree.String(), err == nil)
		w.Ack(10, 1)
		const n = 40
		for index := range n {
			ParkAt(t, w, func(out Outcome[int]) {
				w.Ack(n, 2)
				var want []PeerID
				if err == nil && out.Key <= 10 {
					want = []PeerID{1}
				}
				require.Equal(t, want, slices.Collect(out.Tally.Acked()), out.Key)
			}, index+1)
		}
		require.Equal(t, n, w.FailAll(ErrTest))
	}
}

func TestDecider_IsNobodyIfNoAckMovedTheMark(t *testing.T) {
	w := NewWatermarkList(0, Unswept)
	SetRule(t, w, All(1, 2))
	w.Ack(10, 1)
	var outs Outcomes[int]
	for _, move := range []func(){func() { w.Advance(1) }, func() { SetRule(t, w, All(1)) }} {
		ParkAt(t, w, outs.Note, w.Watermark()+1)
		move()
		peer, decided := outs.One(t).Tally.Decider()
		require.Zero(t, peer)
		require.False(t, decided)
	}
}
