package rules

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestMoments_OptionsThatMakeNoSenseAreRefused(t *testing.T) {
	s, w := NewStage(Options{Capacity: 1}), NewWatermarkList[int](0, Options{Timeout: time.Hour})
	settled, remind := func(Tally) {}, func(Tally) time.Duration { return 0 }
	for _, c := range []struct {
		name   string
		option AddOption
	}{
		{"OnSettled", OnSettled(0, settled)}, {"OnSettled", OnSettled(-1, settled)}, {"OnSettled", OnSettled(1, nil)},
		{"Remind", Remind(0, remind)}, {"Remind", Remind(-1, remind)}, {"Remind", Remind(1, nil)},
		{"OrJoin", OrJoin()},
	} {
		_, waited := s.Wait(t.Context(), "k", OfThree, nil, c.option, OnSettled(1, settled), Remind(1, remind), Timeout(0))
		_, waitedIndex := w.Wait(t.Context(), 1, c.option, Timeout(0))
		refusals := []error{s.Add("k", OfThree, Ignore, c.option, Timeout(0)), waited, w.Add(1, Ignore, c.option, Timeout(0)), waitedIndex}
		if c.name == "OrJoin" { // a Wait may have it
			require.ErrorIs(t, waited, ErrTimeout)
			refusals[1] = refusals[0]
		}
		for _, err := range refusals {
			require.ErrorIs(t, err, ErrInvalidOption, c.name)
			require.ErrorIs(t, err, ErrNotParked)
			require.NotErrorIs(t, err, ErrTimeout, "the option is looked at first")
			require.ErrorContains(t, err, c.name)
		}
		require.ErrorIs(t, s.Add("k", Quorum{}, Ignore, c.option), ErrInvalidQuorum)
		require.ErrorIs(t, s.Add("k", Quorum{}, nil, c.option), ErrNilCallback)
	}
	require.ErrorIs(t, w.Add(1, Ignore, OnSettled(1, settled)), ErrInvalidOption, "a watermark list has no settling")
	require.NoError(t, w.Add(1, Ignore, Remind(1, remind)))
	require.Zero(t, s.Stats().Added)
	require.NoError(t, s.Add("k", OfThree, Ignore, OnSettled(1, settled), Remind(1, remind)))
	Audit(t, s.WaitingList)
}

// Options given twice: the last counts, but sessions add up.
func TestMoments_TheLastOptionOfAKindCounts(t *testing.T) {
	var j journal
	s := NewStage(Options{})
	first := sends{clock: s.Clock}
	require.NoError(t, s.Add("k", OfThree, Ignore, Note(1), Note(2), Timeout(0), Timeout(time.Hour),
		OnSettled(time.Second, func(Tally) { t.Error("the first was called") }), OnSettled(2*time.Second, j.settled),
		Remind(time.Second, func(Tally) time.Duration { t.Error("the first was called"); return 0 }), Remind(time.Second, first.remind)))
	p, _ := s.Get("k")
	require.Equal(t, 2, p.Note)
	s.Clock.Advance(time.Second)
	require.Len(t, first.at, 1)
	s.Complete("k", nil)
	require.Empty(t, j.take())
	s.Clock.Advance(time.Second)
	require.Len(t, j.take(), 1)
}

func TestMoments_AnExecutorGetsOneRunForEachCall(t *testing.T) {
	var j journal
	h := new(holder)
	s := NewStage(Options{Executor: h.submit})
	require.NoError(t, s.Add("k", OfThree, j.done("first"), OnSettled(time.Hour, j.settled), Remind(time.Second, func(Tally) time.Duration {
		j.note("reminded")
		return 0
	})))
	require.NoError(t, s.Join("k", j.done("leaves"), InSession(s.Session)))
	s.Clock.Advance(time.Second)
	h.next()
	require.Equal(t, 1, s.Session.End(nil))
	s.Ack("k", 1)
	s.Ack("k", 2)
	s.Ack("k", 3)
	requireGauges(t, s.WaitingList, 0, 0, 3)
	require.Len(t, h.runs, 2, "the second moment comes after both callbacks")
	leaves, first := h.runs[0], h.runs[1]
	h.runs = nil
	first()
	require.Empty(t, h.runs)
	leaves()
	require.Equal(t, []string{"reminded", "first: reached", "leaves: session ended"}, j.take())
	require.Len(t, h.runs, 1, "it is handed over now")
	requireGauges(t, s.WaitingList, 0, 0, 1)
	h.next()
	first()
	leaves()
	require.Equal(t, []string{"settled: acked [1 2 3] refused [] missing []"}, j.take())
	require.Empty(t, h.runs)
	requireGauges(t, s.WaitingList, 0, 0, 0)
}

func TestMoments_AnExecutorThatPanicsLosesNone(t *testing.T) {
	var j journal
	s := NewStage(Options{Executor: func(func()) { panic("executor") }, OnPanic: func(_, value any, _ []byte) { j.note("%v", value) }})
	require.NoError(t, s.Add("k", OfThree, j.done("k"), OnSettled(time.Hour, j.settled), Remind(time.Second, func(Tally) time.Duration {
		j.note("reminded")
		return 0
	})))
	s.Clock.Advance(time.Second)
	require.NoError(t, s.Close())
	require.Equal(t, []string{"reminded", "executor", "k: closed", "settled: acked [] refused [] missing [1 2 3]", "executor", "executor"}, j.take())
	require.True(t, IsClosed(s.Done()))
}

func TestOnSettled_HoldsOnePlaceUntilItSettles(t *testing.T) {
	s := NewStage(Options{Capacity: 3})
	next := make([]error, 0, 2)
	for _, key := range []string{"a", "b"} {
		require.NoError(t, s.Add(key, OfThree, Ignore, OnSettled(time.Minute, func(Tally) {
			next = append(next, s.Add(key, OfThree, Ignore)) // key and place are free
		})))
	}
	require.NoError(t, s.Join("a", Ignore))
	require.ErrorIs(t, s.Join("b", Ignore), ErrFull)
	require.Equal(t, 3, s.FailAll(ErrTest), "two waiters of a, one of b")
	require.NoError(t, s.Add("c", OfThree, Ignore), "the joiner's place is free")
	require.ErrorIs(t, s.Add("d", OfThree, Ignore), ErrFull)
	require.True(t, s.Complete("c", nil))
	require.NoError(t, s.Add("c", OfThree, Ignore, OnSettled(time.Hour, func(Tally) {})))
	require.True(t, s.Complete("c", nil))
	require.ErrorIs(t, s.Add("d", OfThree, Ignore), ErrFull)
	requireGauges(t, s.WaitingList, 0, 3, 0) // ErrFull with nothing parked
	Audit(t, s.WaitingList)
	s.Clock.Advance(time.Minute)
	require.Equal(t, []error{nil, nil}, next)
	requireGauges(t, s.WaitingList, 2, 1, 0)
	require.ErrorIs(t, s.Add("d", OfThree, Ignore), ErrFull)
	Audit(t, s.WaitingList)
	require.NoError(t, s.Close())
}

func TestOnSettled_ShutdownWaitsForItAndCloseDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			patience, within, want time.Duration
		}{
			{time.Hour, time.Minute, time.Minute}, // it settles by itself
			{time.Second, time.Hour, time.Second}, // patience ends, and nothing is given back
			{0, time.Hour, 0},
		} {
			var j journal
			l := New[string](Options{})
			start := time.Now()
			require.NoError(t, l.Add("k", OfThree, j.done("k"), OnSettled(c.within, func(tally Tally) {
				require.WithinRange(t, time.Now(), start.Add(c.want), start.Add(c.want+2*time.Millisecond))
				require.False(t, IsClosed(l.Done()))
				j.settled(tally)
			})))
			ctx, cancel := context.WithTimeout(t.Context(), c.patience)
			defer cancel()
			if c.patience == 0 {
				l.AckBatch([]string{"k"}, 1)
				l.AckBatch([]string{"k"}, 2)
				require.NoError(t, l.Close())
			} else {
				time.AfterFunc(time.Millisecond, func() { l.Ack("k", 1); l.Ack("k", 2) }) // while it shuts down
				require.NoError(t, l.Shutdown(ctx))
			}
			<-l.Done()
			require.Equal(t, []string{"k: reached", "settled: acked [1 2] refused [] missing [3]"}, j.take())
			require.ErrorIs(t, l.Add("k", OfThree, Ignore), ErrClosed, "it comes before the duplicate")
			Audit(t, l)
		}
	})
}

// The deciding ack, the last one, the sweep, PeerDown and Close meet.
func TestOnSettled_ExactlyOnceWhoeverSettlesIt(t *testing.T) {
	var done, settled atomic.Int32
	var clock *FakeClock
	var l *WaitingList[int]
	Collide(Rounds(20_000), func() {
		done.Store(0)
		settled.Store(0)
		clock = NewFakeClock(FakeStart)
		l = New[int](Options{Clock: clock, Shards: 1, Capacity: 2, ManualSweep: true})
		require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) { runtime.Gosched(); done.Add(1) }, Timeout(time.Second),
			OnSettled(time.Second, func(Tally) {
				if settled.Add(1); done.Load() != 2 {
					t.Error("called before both callbacks were back")
				}
			})))
		require.NoError(t, l.Join(1, func(Outcome[int]) { runtime.Gosched(); done.Add(1) }))
		l.Ack(1, 1)
		clock.Advance(time.Second)
	}, func() {
		require.EqualValues(t, 2, done.Load())
		require.EqualValues(t, 1, settled.Load())
		requireGauges(t, l, 0, 0, 0)
		require.True(t, IsClosed(l.Done()))
		Audit(t, l)
	},
		func() { l.Ack(1, 2) },
		func() { l.Nack(1, 3, ErrTest) },
		func() { l.Sweep(); l.Sweep() },
		func() { l.PeerDown(3, ErrTest) },
		func() { _ = l.Close() },
	)
}

// A coordinator that writes hints when the quorum is reached writes one for each write whose third replica
// is merely a little later.
func TestHints_OnlyForWhoIsSilentUntilTheDeadline(t *testing.T) {
	s := NewStage(Options{})
	hints := map[PeerID]int{}
	for i := range 1000 {
		key := fmt.Sprint(i)
		require.NoError(t, s.Add(key, OfThree, Ignore, Timeout(2*time.Second), OnSettled(2*time.Second, func(tally Tally) {
			for peer := range tally.Missing() {
				hints[peer]++
			}
		})))
		s.Ack(key, 1)
		require.Equal(t, AckDecided, s.Ack(key, 2))
		if i > 0 && i != 501 {
			require.Equal(t, AckCounted, s.Ack(fmt.Sprint(i-1), 3), "a little later")
		}
		s.Clock.Advance(time.Millisecond)
	}
	s.Ack("999", 3)
	require.Empty(t, hints)
	s.Clock.Advance(time.Minute)
	require.Equal(t, map[PeerID]int{3: 1}, hints, "write 500")
	require.Zero(t, s.Stats().AcksUnknown)
	Audit(t, s.WaitingList)
}

// hoard makes payloads, and knows which of them are still held.
type hoard map[string]weak.Pointer[[1 << 16]byte]

func (h hoard) payload(name string) *[1 << 16]byte {
	p := new([1 << 16]byte)
	h[name] = weak.Make(p)
	return p
}

// done is a callback that holds a payload.
func (h hoard) done(name string) Callback[string] {
	p := h.payload(name)
	return func(Outcome[string]) { p[0]++ }
}

// options are all those that hold something until the entry has settled.
func (h hoard) options(prefix string) []AddOption {
	settled, remind := h.payload(prefix+" settled"), h.payload(prefix+" remind")
	return []AddOption{Note(h.payload(prefix + " note")), Timeout(time.Hour), OnSettled(2*time.Hour, func(Tally) { settled[0]++ }),
		Remind(time.Minute, func(Tally) time.Duration { remind[0]++; return time.Minute })}
}

// reason is an error that holds a payload.
type reason struct {
	error
	data *[1 << 16]byte
}

// held returns the payloads that the garbage collector finds in use.
func (h hoard) held() (names []string) {
	runtime.GC()
	runtime.GC() // the first moves what a sync.Pool holds to its victims
	for name, w := range h {
		if w.Value() != nil {
			names = append(names, name)
		}
	}
	return names
}

func TestMemory_NothingIsRememberedOnceItIsOver(t *testing.T) {
	for _, ending := range someEndings() {
		for _, wait := range []bool{true, false}[:Sized(2, 1)] {
			h := hoard{}
			s := NewStage(Options{OnEnd: func(Ended) {}})
			other, leaver := new(Session), new(Session) // they outlive the entry
			var waits []*waitResult
			func() {
				opts := append(h.options("first"), InSession(s.Session), InSession(other))
				if wait {
					waits = append(waits, goWait(s, t.Context(), "k", OfThree, nil, opts...))
				} else {
					require.NoError(t, s.Add("k", OfThree, h.done("add"), opts...))
				}
				in := InSession(s.Session)
				require.NoError(t, s.Join("k", h.done("joined"), in, InSession(other)))
				require.NoError(t, s.Join("k", h.done("left"), InSession(leaver)))
				waits = append(waits, goWait(s, t.Context(), "k", OfThree, nil, append(h.options("ignored"), OrJoin(), in)...))
				s.Nack("k", 3, reason{ErrTest, h.payload("reason")})
				s.AckWith("k", 3, h.payload("answer"))
				require.Equal(t, 1, leaver.End(nil))
				s.Clock.Advance(10 * time.Minute)
			}()
			require.NotContains(t, h.held(), "left", "who left early")
			ending.Run(s, "k")
			for _, w := range waits {
				<-w.over
				w.out, w.err = Outcome[string]{}, nil
			}
			waits = nil
			held := h.held()
			for _, name := range []string{"add", "joined", "ignored settled", "ignored note", "first note"} {
				assert.NotContains(t, held, name, "%s: while it settles", ending.Name)
			}
			s.Clock.Advance(3 * time.Hour)
			require.Empty(t, h.held(), ending.Name)
			Audit(t, s.WaitingList)
			require.Zero(t, other.Len()+leaver.Len()+s.Session.Len())
			require.NoError(t, s.Close())
			runtime.KeepAlive(s)
		}
	}
}

func TestMemory_PeersThatAreUpAndMembersThatHaveLeftAreForgotten(t *testing.T) {
	h := hoard{}
	s := NewStage(Options{})
	func() {
		require.NoError(t, s.Add("k", All(1, 2, 3, 4), Ignore))
		s.AckWith("k", 1, h.payload("payload"))
		_, _ = s.SetQuorum("k", AtLeast(3, 2, 3, 4, 5))
		s.PeerDown(2, reason{ErrTest, h.payload("down")})
		s.PeerDown(2, reason{ErrTest, h.payload("last reason")})
		require.Equal(t, []string{"last reason"}, h.held())
		s.PeerUp(2)
	}()
	require.Equal(t, 1, s.Len())
	require.Empty(t, h.held())
	runtime.KeepAlive(s)
}
