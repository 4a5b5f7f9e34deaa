package rules

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestEnd_LastAckAgainstEveryOtherHasOneWinner(t *testing.T) {
	for name, rival := range map[string]struct {
		end End
		run func(l *WaitingList[int]) bool
	}{
		"FailAll":  {EndFailed, func(l *WaitingList[int]) bool { return l.FailAll(ErrTest) == 1 }},
		"FailFunc": {EndFailed, func(l *WaitingList[int]) bool { return l.FailFunc(func(int) bool { return true }, nil) == 1 }},
		"Fail":     {EndFailed, func(l *WaitingList[int]) bool { return l.Fail(7, ErrTest) }},
		"Complete": {EndCompleted, func(l *WaitingList[int]) bool { return l.Complete(7, nil) }},
		"PeerDown": {EndUnreachable, func(l *WaitingList[int]) bool { defer l.PeerUp(2); return l.PeerDown(2, nil) == 1 }},
		"Nack":     {EndUnreachable, func(l *WaitingList[int]) bool { return l.Nack(7, 2, nil) == AckDecided }},
		"AckBatch": {EndReached, func(l *WaitingList[int]) bool { return l.AckBatch([]int{7, 8, 7}, 2) == 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			l := New[int](Options{ManualSweep: true})
			var calls atomic.Int32
			var end End
			var acked, ended bool
			both := All(1, 2)
			n := 20_000
			if name == "FailAll" {
				n = 100_000
			}
			Collide(Rounds(n), func() {
				calls.Store(0)
				require.NoError(t, l.Add(7, both, func(out Outcome[int]) { end = out.End; calls.Add(1) }))
				require.Equal(t, AckCounted, l.Ack(7, 1))
			}, func() {
				require.EqualValues(t, 1, calls.Load())
				require.NotEqual(t, acked, ended, "one call has ended the entry, and knows it")
				if acked {
					require.Equal(t, EndReached, end)
				} else {
					require.Equal(t, rival.end, end)
				}
			}, func() { acked = l.Ack(7, 2) == AckDecided }, func() { ended = rival.run(l) })
			Audit(t, l)
		})
	}
}

func TestEnd_FiveThroughOneBarrierCallOnce(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	var (
		l       *WaitingList[int]
		session *Session
		ended   atomic.Int32
		calls   atomic.Int32
		ctx     context.Context
		cancel  context.CancelFunc
	)
	n := Rounds(5_000)
	ready := make(chan *WaitingList[int])
	results := make(chan Outcome[int])
	go func() { // the waiter: parks one entry in each round
		defer close(results)
		for l := range ready {
			out, err := l.Wait(ctx, 7, OfThree, func() error { ready <- nil; return nil }, InSession(session), Timeout(time.Second))
			if err != out.Err {
				panic(err)
			}
			results <- out
		}
	}()
	seen := map[End]int{}
	Collide(n, func() {
		l = New[int](Options{Clock: clock, ManualSweep: true, Shards: Sized(128, 4)})
		session = new(Session)
		ctx, cancel = context.WithCancel(context.Background())
		calls.Store(0)
		ended.Store(0)
		ready <- l
		<-ready
		require.NoError(t, l.Add(8, OfThree, func(Outcome[int]) { calls.Add(1) }, InSession(session), Timeout(time.Second)))
		l.Ack(7, 1)
		l.Ack(8, 1)
		clock.Advance(time.Second)
	}, func() {
		out := <-results
		seen[out.End]++
		require.NotZero(t, out.End)
		require.EqualValues(t, 1, calls.Load())
		require.Zero(t, l.Len())
		require.Zero(t, session.Len())
		<-l.Done()
		Audit(t, l)
	},
		func() { l.Ack(7, 2); l.Ack(8, 2) },
		func() { l.Sweep() },
		func() { session.End(ErrTest) },
		func() { cancel() },
		func() { _ = l.Close() },
	)
	close(ready)
	t.Log("who was first:", seen)
}

func TestOutcome_TellsHowWhyAndSinceWhen(t *testing.T) {
	for _, ending := range Endings {
		t.Run(ending.Name, func(t *testing.T) {
			var outs Outcomes[string]
			s := NewStage(Options{})
			s.Clock.Advance(42 * time.Second)
			s.Park(t, "k", outs.Note)
			p, ok := s.Get("k")
			require.True(t, ok)
			assert.Equal(t, "k", p.Key)
			assert.True(t, p.Since.Equal(FakeStart.Add(42*time.Second)))
			assert.True(t, p.Deadline.Equal(p.Since.Add(time.Hour)))

			s.Clock.Advance(time.Minute)
			ending.Run(s, "k")

			out := outs.One(t)
			assert.Equal(t, "k", out.Key)
			assert.Equal(t, ending.End, out.End)
			assert.Equal(t, out.End == EndReached || out.End == EndCompleted, out.Err == nil)
			assert.True(t, p.Since.Equal(out.Since))
			assert.Equal(t, OfThree.Members(), out.Tally.Quorum().Members())
			want := map[End]error{EndTimedOut: ErrTimeout, EndUnreachable: ErrUnreachable, EndFailed: ErrTest, EndSession: ErrSessionEnded, EndClosed: ErrClosed}
			assert.ErrorIs(t, out.Err, want[out.End])
			_, ok = s.Get("k")
			assert.False(t, ok)
		})
	}
}

// Whatever an entry held is let go when it ends, not when its timeout would have
// come: a MiB of payload in callbacks, responses, reasons, sessions and keys.
func TestEnd_LetsGoOfEveryPayloadAtOnce(t *testing.T) {
	n := Sized(500, 50)
	type payload [1 << 10]byte
	type reason struct {
		error
		data *payload
	}
	for _, ending := range someEndings() {
		t.Run(ending.Name, func(t *testing.T) {
			s := NewStage(Options{})
			var weaks []weak.Pointer[payload]
			watched := func() *payload {
				p := new(payload)
				weaks = append(weaks, weak.Make(p))
				return p
			}
			func() {
				// Neighbours in the shards outlive it, so that its slot is filled by another.
				for i := range n {
					require.NoError(t, s.Add(strconv.Itoa(i), External(), Ignore))
				}
				captured := watched()
				s.Park(t, "k", func(Outcome[string]) { captured[0]++ })
				s.Nack("k", 3, reason{ErrTest, watched()})
				s.AckWith("k", 3, watched())
				s.Nack("k", 2, reason{ErrTest, watched()})
				s.Ack("k", 2)
				require.Equal(t, n, s.Len(), "ended by 2 and 3")

				captured = watched()
				s.Park(t, "k", func(Outcome[string]) { captured[0]++ })
				ending.Run(s, "k")

				captured = watched()
				session := new(Session)
				if s.Add("session", OfThree, func(Outcome[string]) { captured[0]++ }, InSession(session)) == nil {
					session.End(reason{ErrTest, watched()})
				}
				big := watched()
				_, _ = s.Wait(t.Context(), "wait", OfThree, func() error {
					big[0]++
					s.AckWith("wait", 1, big)
					s.Complete("wait", big)
					return nil
				})
				_, _ = s.Wait(t.Context(), "wait", OfThree, func() error { big[0]++; return reason{ErrTest, big} })
			}()
			runtime.GC()
			runtime.GC() // the first moves what a sync.Pool holds to its victims
			for i, w := range weaks {
				assert.Nil(t, w.Value(), "payload %d is still held", i)
			}
			Audit(t, s.WaitingList)
			runtime.KeepAlive(s)
			require.NoError(t, s.Close())
		})
	}
}

func TestComplete_HandsOverItsValueWhateverTheQuorum(t *testing.T) {
	var outs Outcomes[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for _, value := range []any{nil, 1, "text", ErrTest, []byte("x")} {
		require.NoError(t, l.Add(1, OfThree, outs.Note))
		require.Equal(t, AckCounted, l.Nack(1, 1, ErrTest))
		require.True(t, l.Complete(1, value))
		require.False(t, l.Complete(1, value))
		out := outs.One(t)
		require.Equal(t, value, out.Value)
		require.NoError(t, out.Err, "also if the value is an error")
		_, decided := out.Tally.Decider()
		require.False(t, decided)
	}
}

func TestExternal_OnlyItsOwnersEndIt(t *testing.T) {
	for _, ending := range Endings {
		var outs Outcomes[string]
		s := NewStage(Options{})
		require.NoError(t, s.Add("k", External(), outs.Note, InSession(s.Session), Timeout(time.Hour)))
		ending.Run(s, "k")
		if ending.End == EndReached || ending.End == EndUnreachable {
			require.Empty(t, outs.Take(), ending.Name)
			require.True(t, s.Complete("k", nil))
			out := outs.One(t)
			require.NoError(t, out.Err)
			require.Equal(t, "external", out.Tally.Quorum().String())
			continue
		}
		require.Equal(t, ending.End, outs.One(t).End, ending.Name)
	}
}

func TestFailFunc_AsksOnceForEachEntryParkedAtTheCall(t *testing.T) {
	for _, shards := range []int{0, 1} {
		askForEach(t, New[int](Options{ManualSweep: true, Shards: shards}))
	}
}

func askForEach(t *testing.T, l *WaitingList[int]) {
	t.Helper()
	var outs Outcomes[int]
	for i := range 200 {
		require.NoError(t, l.Add(i, Majority(1), outs.Note))
	}
	asked := map[int]int{}
	n := l.FailFunc(func(key int) bool {
		asked[key]++
		if key%10 == 0 {
			l.Ack(key, 1) // ends it: it is not there to be failed any more
			require.NoError(t, l.Add(key, Majority(1), func(Outcome[int]) { t.Error("added after the question") }))
			require.NoError(t, l.Add(1000+key, Majority(1), Ignore))
		}
		return key%2 == 0
	}, nil)
	require.Equal(t, 80, n, "the even ones but for the twenty that had ended")
	require.Len(t, asked, 200)
	for key, times := range asked {
		require.Less(t, key, 200)
		require.Equal(t, 1, times)
	}
	ends := map[End]int{}
	for _, out := range outs.Take() {
		ends[out.End]++
		if out.End == EndFailed {
			require.ErrorIs(t, out.Err, ErrNoReason)
		}
	}
	require.Equal(t, map[End]int{EndReached: 20, EndFailed: 80}, ends)
	require.Equal(t, 100+20+20, l.Len())
	Audit(t, l)
}

func TestFailFunc_PredicateThatDoesNotReturnEndsNothing(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for i := range 100 {
		require.NoError(t, l.Add(i, OfThree, Ignore))
	}
	for name, leave := range map[string]func(){"panic": func() { panic("predicate") }, "exit": runtime.Goexit} {
		asked := 0
		how, _ := OutcomeOf(func() {
			l.FailFunc(func(int) bool {
				if asked++; asked == 60 {
					leave()
				}
				return true
			}, nil)
		})
		require.NotEqual(t, Returns, how)
		require.Equal(t, 100, l.Len(), name)
		require.Zero(t, l.Stats().CallbackPanics, "a predicate is no callback")
		Audit(t, l)
	}
	require.Zero(t, l.FailFunc(func(int) bool { return false }, nil))
	require.Equal(t, 100, l.FailFunc(func(int) bool { return true }, nil))
}

// The predicate itself ends the entry, which then settles: it is no longer parked, and cannot fail.
func TestFailFunc_LeavesWhatSettlesByThen(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var outs Outcomes[int]
	settled := 0
	require.NoError(t, l.Add(1, OfThree, outs.Note, OnSettled(time.Hour, func(Tally) { settled++ })))
	require.Zero(t, l.FailFunc(func(key int) bool { return l.Complete(key, nil) }, nil))
	require.Equal(t, EndCompleted, outs.One(t).End)
	require.Equal(t, 1, l.Stats().Settling)
	Audit(t, l)
	require.NoError(t, l.Close())
	require.Equal(t, 1, settled)
}
