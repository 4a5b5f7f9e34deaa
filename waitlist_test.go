package waitlist_test

// This file tests the core of the lists' contract. Package test/rules tests the rest.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// TestMain fails the run if goleak finds a goroutine that a test has left behind.
func TestMain(m *testing.M) { kit.RunAndCheckLeaks(m) }

var (
	twoOfThree  = waitlist.Majority(1, 2, 3)
	errDiskFull = errors.New("disk full")
)

// outcomes records the calls of a callback.
type outcomes []waitlist.Outcome[int]

func (o *outcomes) record(out waitlist.Outcome[int]) { *o = append(*o, out) }

// takeOne requires that exactly one outcome is recorded, and removes and returns that outcome.
func (o *outcomes) takeOne(t *testing.T) waitlist.Outcome[int] {
	t.Helper()
	require.Len(t, *o, 1)
	out := (*o)[0]
	*o = nil
	return out
}

func TestAck_EndsTheRequestOnceWhenTheQuorumIsMet(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))

	assert.Equal(t, waitlist.AckCounted, list.Ack(42, 1))
	assert.Equal(t, waitlist.AckDuplicate, list.Ack(42, 1))
	assert.Equal(t, waitlist.AckNotMember, list.Ack(42, 9))
	require.Empty(t, got)

	assert.Equal(t, waitlist.AckDecided, list.Ack(42, 3))
	assert.Equal(t, waitlist.AckUnknown, list.Ack(42, 2), "an ack after the request has ended must find no entry")
	require.Len(t, got, 1)
	assert.NoError(t, got[0].Err)
	assert.Equal(t, []waitlist.PeerID{1, 3}, slices.Collect(got[0].Tally.Acked()))
}

func TestAck_RacingWithTheTimeoutRunsTheCallbackOnce(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Second})
	defer list.Close()
	var got outcomes
	var result waitlist.AckResult

	park := func() {
		require.NoError(t, list.Add(42, twoOfThree, got.record))
		list.Ack(42, 1)
	}
	lastAck := func() { result = list.Ack(42, 2) }
	timeOut := func() { clock.Advance(time.Second) }
	check := func() {
		if out := got.takeOne(t); result == waitlist.AckDecided {
			require.NoError(t, out.Err)
		} else {
			require.Equal(t, waitlist.AckUnknown, result)
			require.ErrorIs(t, out.Err, waitlist.ErrTimeout)
		}
	}
	// Each round calls park, then lastAck and timeOut on two goroutines at once, and then check.
	kit.Race(quick.FullOrShort(100_000, 1000), park, check, lastAck, timeOut)
}

func TestAdd_DuplicateKeyLeavesTheFirstRequestIntact(t *testing.T) {
	var got outcomes
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	defer list.Close()
	require.NoError(t, list.Add(1, twoOfThree, got.record))
	require.Equal(t, waitlist.AckCounted, list.Ack(1, 2))
	before, _ := list.Get(1)
	require.ErrorIs(t, list.Add(1, waitlist.All(7), func(waitlist.Outcome[int]) { t.Error("the callback of a rejected Add must not run") }, waitlist.Timeout(time.Nanosecond)), waitlist.ErrDuplicateKey)
	_, err := list.Wait(t.Context(), 1, waitlist.All(7), func() error { t.Error("a rejected Wait must not call send"); return nil })
	require.ErrorIs(t, err, waitlist.ErrDuplicateKey)
	after, _ := list.Get(1)
	require.Equal(t, before, after)
	require.Equal(t, waitlist.AckNotMember, list.Ack(1, 7))
	require.Equal(t, waitlist.AckDecided, list.Ack(1, 3))
	require.Equal(t, []waitlist.PeerID{2, 3}, slices.Collect(got.takeOne(t).Tally.Acked()))
	require.EqualValues(t, 2, list.Stats().Refused)
}

func TestAdd_RejectedRequestGetsAnErrorAndNoCallback(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever, Capacity: 1})
	require.NoError(t, list.Add(1, twoOfThree, func(waitlist.Outcome[int]) {}))
	list.PeerDown(9, errDiskFull)
	var got outcomes

	for want, err := range map[error]error{
		waitlist.ErrFull:          list.Add(2, twoOfThree, got.record),
		waitlist.ErrNilCallback:   list.Add(2, twoOfThree, nil),
		waitlist.ErrInvalidQuorum: list.Add(2, waitlist.AtLeast(3, 1, 2), got.record),
		waitlist.ErrInvalidOption: list.Add(2, twoOfThree, got.record, waitlist.Remind(time.Second, nil)),
		waitlist.ErrTimeout:       list.Add(2, twoOfThree, got.record, waitlist.Timeout(0)),
		waitlist.ErrUnreachable:   list.Add(2, waitlist.All(1, 9), got.record),
	} {
		assert.ErrorIs(t, err, want)
		assert.ErrorIs(t, err, waitlist.ErrNotParked)
	}
	require.NoError(t, list.Close())
	assert.Empty(t, got)
}

func TestAck_EachPeerCountsOnce(t *testing.T) {
	var got outcomes
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	defer list.Close()
	require.NoError(t, list.Add(1, waitlist.AtLeast(3, 1, 2, 3, 4, 5), got.record))
	require.Equal(t, waitlist.AckCounted, list.Ack(1, 4))
	for range 4 {
		require.Equal(t, waitlist.AckDuplicate, list.Ack(1, 4))
	}
	require.Equal(t, waitlist.AckDuplicate, list.AckWith(1, 4, "second thoughts"))
	require.Equal(t, waitlist.AckDuplicate, list.Nack(1, 4, errDiskFull), "a nack must not replace an ack")
	require.Zero(t, list.AckBatch([]int{1, 1}, 4))
	require.Zero(t, list.PeerDown(4, errDiskFull), "PeerDown must not end a request that the peer has acked")
	require.Equal(t, 1, list.Len())

	require.Equal(t, waitlist.AckCounted, list.Nack(1, 5, errDiskFull))
	require.Equal(t, waitlist.AckDuplicate, list.Nack(1, 5, errors.New("another reason")))
	require.Equal(t, waitlist.AckCounted, list.Ack(1, 5), "an ack must replace a nack")
	require.Equal(t, waitlist.AckDuplicate, list.Ack(1, 5))
	require.Equal(t, waitlist.AckDuplicate, list.Nack(1, 5, errDiskFull))
	require.EqualValues(t, 11, list.Stats().AcksDuplicate)

	require.Empty(t, got)
	require.Equal(t, waitlist.AckDecided, list.Ack(1, 1))
	out := got.takeOne(t)
	require.Equal(t, []waitlist.PeerID{1, 4, 5}, slices.Collect(out.Tally.Acked()))
	require.Empty(t, maps.Collect(out.Tally.Responses()), "the payload of a duplicate ack must be dropped")
}

func TestNack_EndsTheRequestWhenTheQuorumIsUnreachable(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))

	list.Nack(42, 1, errDiskFull)
	require.Empty(t, got)

	list.Nack(42, 2, errDiskFull)
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrUnreachable)
	assert.Equal(t, map[waitlist.PeerID]error{1: errDiskFull, 2: errDiskFull}, maps.Collect(got[0].Tally.Refused()))
}

func TestNackAs_FatalEndsTheRequestImmediately(t *testing.T) {
	for given, want := range map[error]error{errDiskFull: errDiskFull, nil: waitlist.ErrNoReason} {
		list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
		var got outcomes
		require.NoError(t, list.Add(42, twoOfThree, got.record))

		require.Equal(t, waitlist.AckDecided, list.NackAs(42, 2, given, waitlist.Fatal))
		out := got.takeOne(t)
		assert.Equal(t, waitlist.EndFailed, out.End)
		assert.Equal(t, want, out.Err)
		assert.Equal(t, want, out.Tally.Cause())
		assert.Equal(t, map[waitlist.PeerID]error{2: want}, maps.Collect(out.Tally.Refused()))
		decider, _ := out.Tally.Decider()
		assert.EqualValues(t, 2, decider)
		assert.EqualValues(t, 1, list.Stats().Failed)
	}
}

func TestComplete_DeliversItsValueEvenIfTheQuorumIsNotMet(t *testing.T) {
	var got outcomes
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	defer list.Close()
	for _, value := range []any{nil, 1, "text", errDiskFull, []byte("x")} {
		require.NoError(t, list.Add(1, twoOfThree, got.record))
		require.Equal(t, waitlist.AckCounted, list.Nack(1, 1, errDiskFull))
		require.True(t, list.Complete(1, value))
		require.False(t, list.Complete(1, value))
		out := got.takeOne(t)
		require.Equal(t, value, out.Value)
		require.NoError(t, out.Err, "the request must succeed even if the value is an error")
		_, decided := out.Tally.Decider()
		require.False(t, decided)
	}
}

func TestWait_CountsAcksThatArriveBeforeSendReturns(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour, Capacity: 1})
	defer list.Close()
	for range 3 {
		out, err := list.Wait(t.Context(), 1, twoOfThree, func() error {
			require.Equal(t, 1, list.Len(), "the request must be parked before send is called")
			require.Equal(t, waitlist.AckCounted, list.Ack(1, 1))
			require.Equal(t, waitlist.AckDecided, list.AckWith(1, 2, "two"))
			require.Zero(t, list.Len())
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, waitlist.EndReached, out.End)
		require.Equal(t, 1, out.Key)
		peer, _ := out.Tally.Decider()
		require.Equal(t, waitlist.PeerID(2), peer)
	}
	kit.CheckCounters(t, list)
}

func TestWait_EndsAtTheDeadlineOfItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.New[int](waitlist.Options{Timeout: time.Second})
		defer list.Close()
		start, impatient := time.Now(), errors.New("the client has given up")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, impatient)
		defer cancel()

		_, err := list.Wait(ctx, 42, twoOfThree, nil)
		assert.Equal(t, time.Minute, time.Since(start), "the context's deadline must replace Options.Timeout")
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.ErrorIs(t, err, impatient)
		assert.Zero(t, list.Len())
	})
}

func TestCallback_RunsAfterItsRequestIsRemoved(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever, Capacity: 1})
	defer list.Close()
	var retry outcomes
	require.NoError(t, list.Add(42, twoOfThree, func(waitlist.Outcome[int]) {
		assert.False(t, list.Has(42))
		assert.NoError(t, list.Add(42, twoOfThree, retry.record), "the key and the capacity must be free in the callback")
	}))

	list.Ack(42, 1)
	list.Ack(42, 2)
	assert.True(t, list.Has(42), "the request that the callback added must be parked")
	assert.Empty(t, retry)
}

func TestTimeout_EndsTheRequestAtItsDeadline(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Second})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))
	list.Ack(42, 1)

	clock.Advance(time.Second - time.Nanosecond)
	require.Empty(t, got)

	clock.Advance(time.Nanosecond)
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrTimeout)
	assert.Equal(t, []waitlist.PeerID{2, 3}, slices.Collect(got[0].Tally.Missing()))
	assert.Zero(t, list.Len())
}

func TestOutcome_LoggedTimeoutShowsEachPeersResponse(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	names := waitlist.NewRoster("ams", "fra", "lon")
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Second, PeerName: names.Label})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, waitlist.Majority(names.IDs("ams", "fra", "lon")...), got.record))
	list.Ack(42, names.ID("ams"))
	list.Nack(42, names.ID("fra"), errDiskFull)
	clock.Advance(time.Second)

	out := got.takeOne(t)
	var line bytes.Buffer
	slog.New(slog.NewTextHandler(&line, nil)).Error("failed", "write", out)
	assert.Contains(t, line.String(), `write.key=42 write.end="timed out"`)
	assert.Contains(t, line.String(), `write.acked=[ams] write.missing=[lon] write.refused="fra: disk full"`)

	encoded, err := json.Marshal(out)
	require.NoError(t, err)
	assert.Contains(t, string(encoded), `"acked":["1"],"missing":["3"]`, "JSON must show peers by id")
}

func TestSweep_EndsEveryDueRequestEvenIfACallbackPanics(t *testing.T) {
	const due = 1000
	clock := waitlist.NewFakeClock(time.Now())
	panics := map[any]any{}
	list := waitlist.New[int](waitlist.Options{
		Clock: clock, Timeout: time.Second, Shards: 1,
		OnPanic: func(key, value any, _ []byte) { panics[key] = value },
	})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(-1, twoOfThree, func(waitlist.Outcome[int]) { panic("bug") }))
	require.NoError(t, list.Add(-2, twoOfThree, got.record, waitlist.Timeout(time.Hour)))
	for key := range due {
		require.NoError(t, list.Add(key, twoOfThree, got.record))
	}

	clock.Advance(time.Second)
	assert.Equal(t, map[any]any{-1: "bug"}, panics)
	assert.Len(t, got, due)
	assert.True(t, list.Has(-2), "a request that is not due must stay parked")
}

func TestCallback_PanicReachesTheCallerAfterTheOtherCallbacksHaveRun(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer list.Close()
	var joined outcomes
	require.NoError(t, list.Add(42, twoOfThree, func(waitlist.Outcome[int]) { panic("bug") }))
	require.NoError(t, list.Join(42, joined.record))
	list.Ack(42, 1)

	assert.PanicsWithValue(t, "bug", func() { list.Ack(42, 2) })
	assert.NoError(t, joined.takeOne(t).Err)
	assert.Zero(t, list.Len())
}

func TestWait_TimesOutEvenIfItsContextOutlivesItsDeadline(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Second})
	defer list.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // does not follow the fake clock
	defer cancel()

	send := func() error { clock.Advance(2 * time.Hour); return nil }
	_, err := list.Wait(ctx, 42, twoOfThree, send)
	assert.ErrorIs(t, err, waitlist.ErrTimeout)
	assert.NoError(t, ctx.Err())
}

func TestAdd_RetryFromACallbackGetsItsOwnDeadline(t *testing.T) {
	start := time.Now()
	clock := waitlist.NewFakeClock(start)
	list := waitlist.New[int](waitlist.Options{Clock: clock})
	var times []time.Duration
	var again waitlist.Callback[int]
	again = func(out waitlist.Outcome[int]) {
		times = append(times, clock.Now().Sub(start))
		if len(times) < 5 {
			require.NoError(t, list.Add(out.Key, twoOfThree, again, waitlist.Timeout(time.Second)))
		}
	}
	require.NoError(t, list.Add(1, twoOfThree, again, waitlist.Timeout(time.Second)))
	clock.Advance(time.Hour)
	require.Equal(t, []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second}, times)
}

func TestCallback_ThatBlocksDoesNotDelayLaterTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.New[int](waitlist.Options{})
		release, ended := make(chan struct{}), make(chan int, 10)
		require.NoError(t, list.Add(0, twoOfThree, func(waitlist.Outcome[int]) { <-release }, waitlist.Timeout(time.Second)))
		for i := 1; i < 5; i++ {
			require.NoError(t, list.Add(i, twoOfThree, func(out waitlist.Outcome[int]) { ended <- out.Key }, waitlist.Timeout(time.Duration(i+1)*time.Second)))
		}
		time.Sleep(10 * time.Second)
		require.Len(t, ended, 4)
		require.Equal(t, 1, list.Stats().Running)
		close(release)
		require.NoError(t, list.Close())
		<-list.Done()
	})
}

func TestManualSweep_OnlySweepExpiresRequests(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	var got outcomes
	list := waitlist.New[int](waitlist.Options{Clock: clock, ManualSweep: true})
	for i := range 3 {
		require.NoError(t, list.Add(i, twoOfThree, got.record, waitlist.Timeout(time.Duration(i+1)*time.Second)))
	}
	require.Zero(t, clock.Armed())
	clock.Advance(time.Hour)
	require.Equal(t, 3, list.Len())

	// All three deadlines have passed, but a request can still succeed until Sweep expires it.
	require.Equal(t, waitlist.AckCounted, list.Ack(0, 1))
	require.Equal(t, waitlist.AckDecided, list.Ack(0, 2))
	require.Equal(t, waitlist.EndReached, got.takeOne(t).End)
	require.True(t, list.Complete(1, nil))
	require.Equal(t, waitlist.EndCompleted, got.takeOne(t).End)
	require.Equal(t, waitlist.AckCounted, list.Nack(2, 1, nil))
	require.Equal(t, 1, list.Sweep())
	require.Equal(t, waitlist.EndTimedOut, got.takeOne(t).End)
	require.Zero(t, list.Sweep())
	require.NoError(t, list.Close())
	require.Zero(t, list.Sweep(), "Sweep must do nothing on a closed list")
}

func TestWaitingList_ParkedRequestsHoldNoGoroutine(t *testing.T) {
	before := goleak.IgnoreCurrent()
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))
	goleak.VerifyNone(t, before)
}

func TestAdvance_CompletesRequestsInIndexOrder(t *testing.T) {
	log := waitlist.NewWatermarkList(0, waitlist.Options{Timeout: waitlist.Forever})
	defer log.Close()
	var got outcomes
	for _, index := range []int{3, 2, 1} {
		require.NoError(t, log.Add(index, got.record))
	}

	log.Advance(2)
	require.Len(t, got, 2)
	assert.Equal(t, []int{1, 2}, []int{got[0].Key, got[1].Key})
}

func TestAdvance_FromACallbackKeepsTheIndexOrder(t *testing.T) {
	log := waitlist.NewWatermarkList(0, waitlist.Options{Timeout: waitlist.Forever})
	defer log.Close()
	var order []int
	for index := 1; index <= 3; index++ {
		require.NoError(t, log.Add(index, func(out waitlist.Outcome[int]) {
			log.Advance(3)
			order = append(order, out.Key)
		}))
	}

	log.Advance(2)
	assert.Equal(t, []int{1, 2, 3}, order)
}

func TestOptions_NegativeValuePanicsAndNamesItsField(t *testing.T) {
	for message, opts := range map[string]waitlist.Options{
		"Timeout is negative: -1s":       {Timeout: -time.Second},
		"SweepInterval is negative: -1s": {SweepInterval: -time.Second},
		"Capacity is negative: -1":       {Capacity: -1},
		"MaxBacklog is negative: -1":     {MaxBacklog: -1},
		"Shards is negative: -1":         {Shards: -1},
	} {
		assert.PanicsWithValue(t, "waitlist: Options."+message, func() { waitlist.New[int](opts) })
		opts.Name = "log"
		assert.PanicsWithValue(t, `waitlist "log": Options.`+message, func() { waitlist.NewWatermarkList(0, opts) })
	}
}

func TestClose_EndsEveryRequestAndLeaksNoGoroutine(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	var got outcomes
	require.NoError(t, list.Add(1, twoOfThree, got.record))
	sent, waited := make(chan struct{}), make(chan error)
	go func() {
		_, err := list.Wait(context.Background(), 2, twoOfThree, func() error { close(sent); return nil })
		waited <- err
	}()
	<-sent

	require.NoError(t, list.Close())
	<-list.Done()
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrClosed)
	assert.ErrorIs(t, <-waited, waitlist.ErrClosed)
	assert.ErrorIs(t, list.Add(3, twoOfThree, got.record), waitlist.ErrClosed)
	assert.NoError(t, kit.FindLeaks())
}
