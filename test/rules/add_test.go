package rules

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestAddOption_LastTimeoutAppliesButSessionsAccumulate(t *testing.T) {
	var a, b Session
	l := New[int](Options{Timeout: time.Minute, ManualSweep: true})
	defer l.Close()
	timeout := func(key int, opts ...AddOption) time.Duration {
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore, opts...))
		p, _ := l.Get(key)
		return p.Deadline.Sub(p.Since)
	}
	require.Equal(t, time.Minute, timeout(1, InSession(&a)))
	require.Equal(t, time.Hour, timeout(2, Timeout(time.Second), InSession(&a), Timeout(time.Hour), InSession(&b)))
	require.Equal(t, time.Second, timeout(3, Timeout(-1), InSession(&b), Timeout(time.Second), InSession(nil)))
	require.Equal(t, 2, a.Len())
	require.Equal(t, 2, b.Len())
	require.Equal(t, time.Minute, timeout(4, InSession(&a), InSession(&a)))
	require.Equal(t, 3, a.Len(), "a session that is given twice must count the request once")
	require.Equal(t, time.Minute, timeout(5, InSession(&a), InSession(&b), InSession(&b)))
	require.Equal(t, 3, b.Len())
}

func TestAddOption_LastNoteOnSettledAndRemindApply(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	reminders := reminderRecorder{clock: f.Clock}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Note(1), Note(2), Timeout(0), Timeout(time.Hour),
		OnSettled(time.Second, func(Tally) { t.Error("the overridden OnSettled callback was called") }), OnSettled(2*time.Second, events.onSettled),
		Remind(time.Second, func(Tally) time.Duration { t.Error("the overridden Remind callback was called"); return 0 }), Remind(time.Second, reminders.remind)))
	p, _ := f.Get("k")
	require.Equal(t, 2, p.Note)
	f.Clock.Advance(time.Second)
	require.Len(t, reminders.calledAt, 1)
	f.Complete("k", nil)
	require.Empty(t, events.take())
	f.Clock.Advance(time.Second)
	require.Len(t, events.take(), 1)
}

func TestAdd_RejectsAnInvalidQuorumAndSaysWhy(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	for _, bad := range []Quorum{{}, Majority(), AtLeast(0, 1), AtLeast(3, 1, 2), All(1, 1), Weighted(9, map[PeerID]uint64{1: 1}), AllOf(External(), kit.MajorityOf3)} {
		_, waitErr := l.Wait(t.Context(), 1, bad, nil)
		for _, err := range []error{l.Add(1, bad, kit.Ignore), waitErr} {
			require.ErrorIs(t, err, ErrInvalidQuorum)
			require.ErrorIs(t, err, ErrNotParked)
			require.ErrorContains(t, err, textWithoutPrefix(bad.Err()))
		}
	}
	require.EqualValues(t, 2*7, l.Stats().Refused)
}

func TestAdd_RejectsInvalidOptions(t *testing.T) {
	f, w := kit.NewKeyedFixture(Options{Capacity: 1}), NewWatermarkList[int](0, Options{Timeout: time.Hour})
	settled, remind := func(Tally) {}, func(Tally) time.Duration { return 0 }
	for _, c := range []struct {
		name   string
		option AddOption
	}{
		{"OnSettled", OnSettled(0, settled)}, {"OnSettled", OnSettled(-1, settled)}, {"OnSettled", OnSettled(1, nil)},
		{"Remind", Remind(0, remind)}, {"Remind", Remind(-1, remind)}, {"Remind", Remind(1, nil)},
		{"OrJoin", OrJoin()},
	} {
		_, waitErr := f.Wait(t.Context(), "k", kit.MajorityOf3, nil, c.option, OnSettled(1, settled), Remind(1, remind), Timeout(0))
		_, watermarkWaitErr := w.Wait(t.Context(), 1, c.option, Timeout(0))
		rejections := []error{f.Add("k", kit.MajorityOf3, kit.Ignore, c.option, Timeout(0)), waitErr, w.Add(1, kit.Ignore, c.option, Timeout(0)), watermarkWaitErr}
		if c.name == "OrJoin" { // WaitingList.Wait accepts OrJoin, so Timeout(0) rejects it instead
			require.ErrorIs(t, waitErr, ErrTimeout)
			rejections[1] = rejections[0]
		}
		for _, err := range rejections {
			require.ErrorIs(t, err, ErrInvalidOption, c.name)
			require.ErrorIs(t, err, ErrNotParked)
			require.NotErrorIs(t, err, ErrTimeout, "ErrInvalidOption must take precedence over ErrTimeout")
			require.ErrorContains(t, err, c.name)
		}
		require.ErrorIs(t, f.Add("k", Quorum{}, kit.Ignore, c.option), ErrInvalidQuorum)
		require.ErrorIs(t, f.Add("k", Quorum{}, nil, c.option), ErrNilCallback)
	}
	require.ErrorIs(t, w.Add(1, kit.Ignore, OnSettled(1, settled)), ErrInvalidOption, "a WatermarkList must reject OnSettled")
	require.NoError(t, w.Add(1, kit.Ignore, Remind(1, remind)))
	require.Zero(t, f.Stats().Added)
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, OnSettled(1, settled), Remind(1, remind)))
	kit.CheckCounters(t, f.WaitingList)
}

// Most of these requests could also be rejected with an error from a later row. Each must match
// only the error of its own row.
func TestAdd_RejectionErrorsFollowTheDocumentedPrecedence(t *testing.T) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	var ended Session
	ended.End(kit.ErrTest)
	full := New[int](Options{Timeout: time.Hour, Capacity: 1})
	require.NoError(t, full.Add(1, kit.MajorityOf3, kit.Ignore))
	down := New[int](Options{Timeout: time.Hour, Capacity: 1})
	require.NoError(t, down.Add(1, All(3), kit.Ignore))
	down.PeerDown(1, nil)
	down.PeerDown(2, nil)
	require.True(t, down.Has(1), "the key must stay in use, and the list full")
	closed := New[int](Options{Timeout: time.Hour, Capacity: 1, MaxBatchBytes: 10})
	require.NoError(t, closed.Close())
	defer full.Close()
	defer down.Close()
	large := SizedMessage("m", 11)

	steps := []struct {
		reason error
		add    func() error
	}{
		{context.Canceled, func() error {
			_, err := closed.Wait(canceled, 1, Quorum{}, nil, Remind(0, nil), Timeout(0), InSession(&ended))
			return err
		}},
		{ErrNilCallback, func() error { return closed.Add(1, Quorum{}, nil, large, OrJoin(), Timeout(0), InSession(&ended)) }},
		{ErrInvalidQuorum, func() error {
			return closed.Add(1, Quorum{}, kit.Ignore, large, OrJoin(), Timeout(0), InSession(&ended))
		}},
		{ErrInvalidOption, func() error {
			return closed.Add(1, kit.MajorityOf3, kit.Ignore, large, OrJoin(), Timeout(0), InSession(&ended))
		}},
		{ErrTooLarge, func() error { return closed.Add(1, kit.MajorityOf3, kit.Ignore, large, Timeout(0), InSession(&ended)) }},
		{ErrClosed, func() error { return closed.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(0), InSession(&ended)) }},
		{ErrSessionEnded, func() error { return down.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(0), InSession(&ended)) }},
		{ErrTimeout, func() error { return down.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(0)) }},
		{ErrUnreachable, func() error { return down.Add(1, kit.MajorityOf3, kit.Ignore) }},
		{ErrDuplicateKey, func() error { return full.Add(1, kit.MajorityOf3, kit.Ignore) }},
		{ErrFull, func() error { return full.Add(2, kit.MajorityOf3, kit.Ignore) }},
	}
	for i, step := range steps {
		err := step.add()
		require.ErrorIs(t, err, ErrNotParked)
		require.NotErrorIs(t, ErrNotParked, err)
		require.ErrorContains(t, err, textWithoutPrefix(step.reason))
		require.Equal(t, 1, strings.Count(err.Error(), "waitlist: "), err.Error())
		for j, other := range steps {
			require.Equal(t, i == j, errors.Is(err, other.reason), "errors.Is(%v, %v)", err, other.reason)
		}
	}
	require.EqualValues(t, 2, full.Stats().Refused)
	require.EqualValues(t, 3, down.Stats().Refused)
	require.EqualValues(t, 6, closed.Stats().Refused)
}

func TestAdd_OnlyOneOfTwoConcurrentAddsOfAKeySucceeds(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var errs [2]error
	var called [2]atomic.Int32
	add := func(i int) func() {
		return func() { errs[i] = l.Add(1, kit.MajorityOf3, func(Outcome[int]) { called[i].Add(1) }) }
	}
	kit.Race(kit.Rounds(20_000), func() { called[0].Store(0); called[1].Store(0) }, func() {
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
	kit.CheckCounters(t, l)
}
