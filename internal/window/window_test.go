package window

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/timer"
)

var start = time.Unix(1_000_000, 0)

// feed updates a window with the running totals of a peer.
type feed struct {
	Window
	now                 time.Time
	responses, failures uint64
}

// run adds that many responses and failures in each of n periods.
func (f *feed) run(n int, period time.Duration, responses, failures uint64) {
	for range n {
		f.responses, f.failures = f.responses+responses, f.failures+failures
		f.Update(f.now, Totals{Counts: Responses(f.responses, f.responses, f.failures, 0)})
		f.now = f.now.Add(period)
	}
}

func TestRecent_ForgetsAnOutageUnderHeavyTraffic(t *testing.T) {
	f := feed{now: start}
	f.run(10, Width, 100, 100)
	f.run(3, Width, 100, 0)
	assert.Equal(t, 0.5, f.Recent(f.now).ErrorRate())
	f.run(3, Width, 100, 0)
	assert.Equal(t, Responses(600, 600, 0, 0), f.Recent(f.now), "30 seconds")
}

func TestRecent_ReachesFurtherBackUnderThinTraffic(t *testing.T) {
	f := feed{now: start}
	f.run(40, 30*time.Second, 1, 1)
	assert.Equal(t, 10.0, f.Recent(f.now).Completed(), "5 minutes")
	assert.Len(t, f.ring.buckets, maxBuckets)
	assert.Zero(t, f.Recent(f.now.Add(maxGap)), "after a pause")
}

// A Tracker passes the zero time for requests that were counted before its first bucket opened.
func TestUpdate_KeepsCountingAfterABucketAtTheZeroTime(t *testing.T) {
	var f feed
	f.run(1, Width, 1, 0)
	f.now = start
	f.run(3, Width, 100, 100)
	assert.Equal(t, Responses(300, 300, 300, 0), f.Recent(f.now))
}

func TestUpdate_StartsAgainWhenTotalsFall(t *testing.T) {
	f := feed{now: start}
	f.run(2, Width, 100, 100)
	f.responses, f.failures = 0, 0
	f.run(1, Width, 7, 0)
	assert.Equal(t, Responses(7, 7, 0, 0), f.Recent(f.now))
}

func TestHistory_DropsPeersThatAreGoneAndSharesNothingWithAClone(t *testing.T) {
	var h History
	one, two := Responses(1, 1, 0, 0), Responses(2, 2, 0, 0)
	h.Update(start, Calls{}, []Totals{{ID: 1, Counts: one}, {ID: 2, Counts: one}})
	clone := h.Clone()
	h.Update(start.Add(Width), Calls{}, []Totals{{ID: 2, Counts: two}})
	assert.NotContains(t, h.Peers, uint64(1))
	assert.Equal(t, two, h.Peers[2].Counts)
	assert.Len(t, clone.Peers, 2)
	assert.Equal(t, one, clone.Peers[2].Counts)
}

func TestTracker_SumsOncePerBucketAndReadsTheOpenOne(t *testing.T) {
	var (
		clock       timer.Timer
		calls, sums uint64
	)
	clock.Init(nil, 0, func() {})
	now := clock.Now()
	tracker := NewTracker(&clock, func() time.Time { return clock.Time(now) }, func() (Calls, []Totals) {
		sums++
		return Calls{min(calls, 9), calls}, nil
	})
	for range 12 {
		tracker.Advance(now)
		calls, now = calls+1, now+int64(time.Second)
	}
	require.EqualValues(t, 3, sums)
	history, at := tracker.Read()
	assert.Equal(t, 0.25, history.Calls.ErrorRate(at))
	assert.Equal(t, Calls{9, 10}, tracker.history.Calls.totals, "reading changes nothing")
}

func TestHeads_AnIndexIsDueOnceItIsMaxLagOld(t *testing.T) {
	var h Heads
	h.Reach(start, 10)
	h.Reach(start.Add(time.Second/2), 12) // in the same second
	h.Reach(start.Add(3*time.Second), 20)
	h.Reach(start.Add(5*time.Second), 15) // not a new head
	for age, want := range map[time.Duration]uint64{MaxLag - 1: 0, MaxLag: 12, MaxLag + 3*time.Second: 20, time.Hour: 20} {
		index, ok := h.Due(start.Add(age))
		assert.Equal(t, want, index, age)
		assert.Equal(t, want != 0, ok, age)
	}
	h.Clear()
	assert.True(t, h.Lacks(1))
}

func TestHeads_KeepsEightMarksAndServesAReaderWithAnOlderTime(t *testing.T) {
	var h Heads
	for second := range 20 {
		h.Reach(start.Add(time.Duration(second)*time.Second), uint64(second))
	}
	assert.Len(t, h.marks, 8)
	index, _ := h.Due(start.Add(19*time.Second - time.Microsecond))
	assert.EqualValues(t, 12, index)
}

func TestCallWindow_FreesItsBucketsDuringAPause(t *testing.T) {
	var w CallWindow
	w.Update(start, Calls{Succeeded: 1, All: 4})
	w.Update(start.Add(maxGap-1), w.totals)
	assert.Equal(t, 0.75, w.ErrorRate(start.Add(maxGap-1)))
	w.Update(start.Add(maxGap), w.totals)
	assert.Nil(t, w.ring.buckets)
	w.Update(start.Add(maxGap+Width), Calls{Succeeded: 2, All: 6})
	assert.Equal(t, 0.5, w.ErrorRate(start.Add(maxGap+Width)), "only the calls after the pause count")
}

func TestBacklog_DatesAStallOfADayWithFewMarks(t *testing.T) {
	const day = 24 * 60 * 60
	var b Backlog
	at := func(second uint64) time.Time { return start.Add(time.Duration(second) * time.Second) }
	for second := range uint64(day) { // entry n is appended in second n-1
		require.Equal(t, time.Duration(second)*time.Second, b.Update(at(second), 0, second+1))
	}
	assert.Less(t, len(b.marks), 60)
	for committed := range uint64(day) {
		age, want := b.Update(at(day), committed, day).Seconds(), float64(day-committed)
		require.GreaterOrEqual(t, age, want)
		require.LessOrEqual(t, age, want+float64(committed)/4)
	}
	assert.Zero(t, b.Update(at(day), day, day))
	assert.Empty(t, b.marks)
}
