package rules

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOutcome_HasTheKeyEndErrorAndStartTime(t *testing.T) {
	for _, ending := range kit.Endings {
		t.Run(ending.Name, func(t *testing.T) {
			var outs kit.Recorder[string]
			f := kit.NewKeyedFixture(Options{})
			f.Clock.Advance(42 * time.Second)
			f.Park(t, "k", outs.Record)
			p, ok := f.Get("k")
			require.True(t, ok)
			assert.Equal(t, "k", p.Key)
			assert.True(t, p.Since.Equal(kit.StartTime.Add(42*time.Second)))
			assert.True(t, p.Deadline.Equal(p.Since.Add(time.Hour)))

			f.Clock.Advance(time.Minute)
			ending.Run(f, "k")

			out := outs.TakeOne(t)
			assert.Equal(t, "k", out.Key)
			assert.Equal(t, ending.End, out.End)
			assert.Equal(t, out.End == EndReached || out.End == EndCompleted, out.Err == nil)
			assert.True(t, p.Since.Equal(out.Since))
			assert.Equal(t, kit.MajorityOf3.Members(), out.Tally.Quorum().Members())
			want := map[End]error{EndTimedOut: ErrTimeout, EndUnreachable: ErrUnreachable, EndFailed: kit.ErrTest, EndSession: ErrSessionEnded, EndClosed: ErrClosed}
			assert.ErrorIs(t, out.Err, want[out.End])
			_, ok = f.Get("k")
			assert.False(t, ok)
		})
	}
}

func TestEnd_AgreesWithTheErrorStatsAndOnEnd(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		var ended []Ended
		f := build(Options{OnEnd: func(e Ended) { ended = append(ended, e) }, Timeout: Forever})
		var outs kit.Recorder[int]
		f.clock.Advance(time.Second)
		f.park(t, 11, outs.Record)
		f.park(t, 12, outs.Record)
		if n := ending.run(f); n != noCount {
			require.Equal(t, 2, n)
		}
		for _, out := range outs.Take() {
			require.Equal(t, ending.end, out.End)
			require.True(t, out.Since.Equal(kit.StartTime.Add(time.Second)))
			require.NotErrorIs(t, out.Err, ErrNotParked)
			for _, target := range map[End][]error{
				EndReached: {nil}, EndFailed: {kit.ErrTest}, EndTimedOut: {ErrTimeout}, EndUnreachable: {ErrUnreachable},
				EndTruncated: {ErrTruncated, kit.ErrTest}, EndSession: {ErrSessionEnded, kit.ErrTest}, EndClosed: {ErrClosed},
			}[ending.end] {
				require.ErrorIs(t, out.Err, target)
			}
		}
		for end, n := range f.Stats().Ends() {
			require.Equal(t, map[bool]uint64{true: 2}[end == ending.end], n, "%v", end)
		}
		require.Len(t, ended, 2)
		for _, e := range ended {
			require.Equal(t, ending.end, e.End)
			require.Equal(t, map[bool]time.Duration{true: time.Hour}[ending.end == EndTimedOut], e.Waited)
		}
		require.EqualValues(t, 2, f.Stats().Added)
		require.Zero(t, f.session.Len())
		f.checkIdle(t)
	})
}

func TestReason_EqualsErrAfterATimeoutOrARejection(t *testing.T) {
	f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
	f.Park(t, "k", got.Record)
	f.Nack("k", 1, errOutage)
	f.Clock.Advance(time.Hour)
	assert.Equal(t, ErrTimeout, got.TakeOne(t).Reason())

	f.PeerDown(1, errOutage)
	out, err := f.Wait(t.Context(), "k", All(1), nil)
	assert.ErrorIs(t, err, ErrNotParked)
	assert.Equal(t, err, out.Reason())
}

func TestReason_DoesNotDependOnTheOrderOfResponses(t *testing.T) {
	errUnsure := errors.New("unsure")
	classes := map[error]Class{errOutage: classOutage, errConflict: classConflict, errUnsure: Inconclusive, kit.ErrTest: Fatal}
	for _, c := range []struct {
		responses [3]error // A nil error stands for an ack.
		want      error
	}{
		{[3]error{nil, nil, errOutage}, nil},
		{[3]error{nil, errConflict, errOutage}, errOutage},
		{[3]error{errConflict, errConflict, errOutage}, errConflict},
		{[3]error{errConflict, errOutage, errOutage}, errOutage},
		{[3]error{nil, errOutage, errUnsure}, errUnsure},
		{[3]error{nil, errOutage, kit.ErrTest}, kit.ErrTest},
	} {
		for _, order := range [][]PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
			f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
			f.Park(t, "k", got.Record)
			for _, peer := range order {
				if err := c.responses[peer-1]; err != nil {
					f.NackAs("k", peer, err, classes[err])
				} else {
					f.Ack("k", peer)
				}
			}
			require.Equal(t, c.want, got.TakeOne(t).Reason(), "%v in order %v", c.responses, order)
		}
	}
}

func TestAck_RacingAnotherCallEndsTheRequestOnce(t *testing.T) {
	for name, other := range map[string]struct {
		end End
		run func(l *WaitingList[int]) bool
	}{
		"FailAll":  {EndFailed, func(l *WaitingList[int]) bool { return l.FailAll(kit.ErrTest) == 1 }},
		"FailFunc": {EndFailed, func(l *WaitingList[int]) bool { return l.FailFunc(func(int) bool { return true }, nil) == 1 }},
		"Fail":     {EndFailed, func(l *WaitingList[int]) bool { return l.Fail(7, kit.ErrTest) }},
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
			kit.Race(kit.Rounds(n), func() {
				calls.Store(0)
				require.NoError(t, l.Add(7, both, func(out Outcome[int]) { end = out.End; calls.Add(1) }))
				require.Equal(t, AckCounted, l.Ack(7, 1))
			}, func() {
				require.EqualValues(t, 1, calls.Load())
				require.NotEqual(t, acked, ended, "exactly one of the two calls must report that it ended the entry")
				if acked {
					require.Equal(t, EndReached, end)
				} else {
					require.Equal(t, other.end, end)
				}
			}, func() { acked = l.Ack(7, 2) == AckDecided }, func() { ended = other.run(l) })
			kit.CheckCounters(t, l)
		})
	}
}

func TestWaitingList_RequestEndsOnceWhenAckSweepSessionCancelAndCloseRace(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	var (
		l       *WaitingList[int]
		session *Session
		ended   atomic.Int32
		calls   atomic.Int32
		ctx     context.Context
		cancel  context.CancelFunc
	)
	n := kit.Rounds(5_000)
	ready := make(chan *WaitingList[int])
	results := make(chan Outcome[int])
	go func() { // This goroutine calls Wait once in each round.
		defer close(results)
		for l := range ready {
			out, err := l.Wait(ctx, 7, kit.MajorityOf3, func() error { ready <- nil; return nil }, InSession(session), Timeout(time.Second))
			if err != out.Err {
				panic(err)
			}
			results <- out
		}
	}()
	seen := map[End]int{}
	kit.Race(n, func() {
		l = New[int](Options{Clock: clock, ManualSweep: true, Shards: quick.FullOrShort(128, 4)})
		session = new(Session)
		ctx, cancel = context.WithCancel(context.Background())
		calls.Store(0)
		ended.Store(0)
		ready <- l
		<-ready
		require.NoError(t, l.Add(8, kit.MajorityOf3, func(Outcome[int]) { calls.Add(1) }, InSession(session), Timeout(time.Second)))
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
		kit.CheckCounters(t, l)
	},
		func() { l.Ack(7, 2); l.Ack(8, 2) },
		func() { l.Sweep() },
		func() { session.End(kit.ErrTest) },
		func() { cancel() },
		func() { _ = l.Close() },
	)
	close(ready)
	t.Log("how the Waits ended:", seen)
}

func TestWaitingList_ValuesAreSharedEvenAfterTheRequestHasEnded(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	buffer, reason := []byte("ann=1111"), errors.New("disk full")
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore[string], Note(buffer), Message(buffer), Retain(time.Hour)))
	parked, _ := f.Get("k")
	var batches [][][]byte
	for _, peer := range []PeerID{1, 2} {
		for batch := range Outbox[[]byte](t.Context(), f.WaitingList, peer) {
			batches = append(batches, batch)
			break
		}
	}
	f.AckWith("k", 1, buffer)
	f.Nack("k", 2, reason)
	f.Complete("k", buffer)

	copy(buffer, "ann=2222")
	var outs kit.Recorder[string]
	require.NoError(t, f.Join("k", outs.Record))
	retry := outs.TakeOne(t)
	assert.Equal(t, buffer, parked.Note)
	assert.Equal(t, [][][]byte{{buffer}, {buffer}}, batches)
	assert.Equal(t, buffer, retry.Value)
	assert.Equal(t, buffer, maps.Collect(retry.Tally.Responses())[1])
	assert.Same(t, reason, maps.Collect(retry.Tally.Refused())[2])
}
