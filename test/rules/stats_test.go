package rules

import (
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestStats_CountsWhatWasNotTaken(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) {}})
	require.Equal(t, Stats{}, l.Stats())
	require.NoError(t, l.Add(1, OfThree, Ignore))
	require.Error(t, l.Add(1, OfThree, Ignore))
	_, err := l.Wait(t.Context(), 1, OfThree, nil)
	require.Error(t, err)
	l.Ack(1, 1)
	l.Ack(1, 1)
	l.Nack(1, 1, nil)
	l.Ack(1, 4)
	l.Ack(2, 1)
	l.Nack(2, 1, nil)
	l.AckWith(2, 9, 1)
	require.NoError(t, l.Add(3, Majority(1), func(Outcome[int]) { panic("x") }))
	l.Ack(3, 1)
	require.Equal(t, Stats{
		Parked: 1, Added: 2, Reached: 1, Refused: 2,
		AcksDuplicate: 2, AcksNotMember: 1, AcksUnknown: 3, CallbackPanics: 1,
		DuplicateAcks: 2, ForeignAcks: 1, LateAcks: 3,
	}, l.Stats())
	require.False(t, l.Complete(9, nil))
	require.False(t, l.Fail(9, nil))
	require.EqualValues(t, 3, l.Stats().AcksUnknown, "Complete and Fail are no answers")
	require.NoError(t, l.Close())
}

// A snapshot that is taken amid traffic balances as well.
func TestStats_BalanceAtEveryMoment(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var st Stats
	key := 0
	Collide(Rounds(20_000), func() { key += 2 }, func() {
		require.Equal(t, st.Added, uint64(st.Parked)+SumOfEnds(st))
		require.LessOrEqual(t, st.Running, 1)
	},
		func() { _ = l.Add(key, Majority(1), Ignore); l.Ack(key, 1); _ = l.Add(key, Majority(1), Ignore) },
		func() { st = l.Stats() },
	)
	Audit(t, l)
	require.NoError(t, l.Close())
}

func TestStats_RunningCountsCallbacksThatAreNotBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		release := make(chan struct{})
		for i := range 10 {
			require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) { <-release }))
			go l.Ack(i, 1)
		}
		synctest.Wait()
		require.Equal(t, 10, l.Stats().Running)
		require.Zero(t, l.Len())
		release <- struct{}{}
		synctest.Wait()
		require.Equal(t, 9, l.Stats().Running)
		close(release)
		synctest.Wait()
		require.Zero(t, l.Stats().Running)

		// In a pass all are claimed at once and called one after the other.
		hold := make(chan struct{})
		for i := range 5 {
			require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) { <-hold }, Timeout(time.Second)))
		}
		time.Sleep(2 * time.Second)
		require.Equal(t, 5, l.Stats().Running)
		close(hold)
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

func TestStats_HasTheseFields(t *testing.T) {
	fields := reflect.VisibleFields(reflect.TypeFor[Stats]())
	names := make([]string, 0, len(fields))
	for _, f := range fields {
		names = append(names, f.Name)
	}
	require.Equal(t, "Parked Running Settling Retained Added Joined "+
		"Reached Completed TimedOut Unreachable Failed Truncated SessionEnded Canceled SendFailed Closed "+
		"Refused AcksDuplicate AcksNotMember AcksUnknown AcksBeyond Reminded CallbackPanics "+
		"DuplicateAcks ForeignAcks LateAcks", strings.Join(names, " "))
}

func TestGet_IsASnapshot(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, Majority(1, 2, 3, 4, 5), Ignore))
	l.AckWith(1, 1, "one")
	l.Nack(1, 2, ErrTest)
	p, ok := l.Get(1)
	require.True(t, ok)
	l.AckWith(1, 3, "three")
	l.Ack(1, 2)
	l.Ack(1, 4)
	require.Equal(t, []PeerID{1}, slices.Collect(p.Tally.Acked()))
	require.Equal(t, []PeerID{3, 4, 5}, slices.Collect(p.Tally.Missing()))
	require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(p.Tally.Responses()))
	require.Equal(t, map[PeerID]error{2: ErrTest}, maps.Collect(p.Tally.Refused()))
	_, decided := p.Tally.Decider()
	require.False(t, decided)
}

func TestAll_BodyMayDoAnything(t *testing.T) {
	n := Sized(1000, 200)
	l := New[int](Options{ManualSweep: true})
	defer l.Close()
	for i := range n {
		require.NoError(t, l.Add(i, OfThree, Ignore))
		l.Ack(i, PeerID(i%3+1))
	}
	seen := map[int]bool{}
	for p := range l.All() {
		if p.Key >= 10_000 {
			continue // the body has added it to a shard that came later
		}
		require.False(t, seen[p.Key], "twice")
		seen[p.Key] = true
		require.Equal(t, []PeerID{PeerID(p.Key%3 + 1)}, slices.Collect(p.Tally.Acked()))
		require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since))
		l.Fail(p.Key, nil)
		require.NoError(t, l.Add(p.Key+10_000, OfThree, Ignore))
	}
	for i := range n {
		require.True(t, seen[i], "skipped")
	}
	require.Equal(t, n, l.Len())
	yielded := 0
	for range l.All() {
		if yielded++; yielded == 10 {
			break
		}
	}
	require.Equal(t, 10, yielded)
	l.FailAll(nil)
	for range l.All() {
		t.Fatal("an empty list yields nothing")
	}
}

func TestAll_PanickingBodyLocksNothing(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, OfThree, Ignore))
	require.Panics(t, func() {
		for range l.All() {
			panic("body")
		}
	})
	require.Equal(t, AckCounted, l.Ack(1, 1))
}

func TestOldest_AreThoseThatHaveWaitedLongestInOrder(t *testing.T) {
	parked := Sized(500, 120)
	clock := NewFakeClock(FakeStart)
	for _, shards := range []int{1, 16} {
		l := New[int](Options{Clock: clock, Shards: shards, Timeout: Forever})
		require.Empty(t, l.Oldest(10))
		added, others := rand.Perm(parked), 0
		require.NoError(t, l.Add(-1, OfThree, Ignore, OnSettled(time.Hour, func(Tally) {})))
		for _, key := range added {
			clock.Advance(time.Duration(rand.IntN(2))) // some share a moment
			require.NoError(t, l.Add(key, OfThree, Ignore))
			for range rand.IntN(3) {
				require.NoError(t, l.Add(parked+others, OfThree, Ignore))
				others++
			}
		}
		require.True(t, l.Complete(-1, nil), "it settles, and is not shown")
		for _, key := range rand.Perm(others) { // the entries that stay change places
			require.True(t, l.Complete(parked+key, nil))
		}
		l.Ack(added[0], 2)
		since := map[int]time.Time{}
		for p := range l.All() {
			since[p.Key] = p.Since
		}
		for _, n := range []int{1, 2, 3, 10, 99, parked - 1, parked, parked + 1, math.MaxInt} {
			oldest := l.Oldest(n)
			require.Len(t, oldest, min(n, parked))
			seen := map[int]bool{}
			for i, p := range oldest {
				require.False(t, seen[p.Key], "twice")
				seen[p.Key] = true
				require.True(t, p.Since.Equal(since[p.Key]))
				require.True(t, p.Since.Equal(since[added[i]]), "number %d of %d is as old as the entry that was added then", i, n)
			}
		}
		for _, n := range []int{0, -1, math.MinInt} {
			require.Empty(t, l.Oldest(n))
		}
		for _, p := range l.Oldest(parked) {
			if p.Key == added[0] {
				require.Equal(t, []PeerID{2}, slices.Collect(p.Tally.Acked()))
			}
		}
		require.Equal(t, parked, l.FailAll(nil))
		require.Empty(t, l.Oldest(10))
	}
}

// Centuries after its first reading a list cannot tell times apart any more, but it shows what is parked.
func TestOldest_ShowsWhatWasAddedAfterTheLastTimeThatAListCanTell(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(Forever)))
	clock.Advance(Forever)
	clock.Advance(Forever)
	require.NoError(t, l.Add(2, OfThree, Ignore))
	require.Len(t, l.Oldest(10), l.Len())
}

// Whoever keeps what Oldest has returned does not keep what else it has looked at.
func TestOldest_HoldsNothingOfTheOthers(t *testing.T) {
	for range 5 { // which shard is looked at first is a matter of chance
		l := New[int](Options{Timeout: Forever})
		var notes []weak.Pointer[[64]byte]
		for key := range 100 {
			note := new([64]byte)
			notes = append(notes, weak.Make(note))
			require.NoError(t, l.Add(key, OfThree, Ignore, Note(note)))
		}
		oldest := l.Oldest(1)
		require.Equal(t, 100, l.FailAll(nil))
		runtime.GC()
		held := 0
		for _, note := range notes {
			if note.Value() != nil {
				held++
			}
		}
		require.Equal(t, 1, held)
		runtime.KeepAlive(oldest)
	}
}

func TestOldest_OnAWatermarkList(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	w := NewWatermarkList(0, Options{Clock: clock})
	for _, index := range []int{30, 10, 20, 10, 99} {
		require.NoError(t, w.Add(index, Ignore))
		clock.Advance(1)
	}
	w.Advance(10)
	var keys []int
	for _, p := range w.Oldest(2) {
		keys = append(keys, p.Key)
	}
	require.Equal(t, []int{30, 20}, keys, "by age, not by index")
	require.Len(t, w.Oldest(9), 3)
	require.NoError(t, w.Close())
}

func TestHas_TellsWhatIsParked(t *testing.T) {
	for _, ending := range Endings {
		s := NewStage(Options{})
		require.False(t, s.Has("k"))
		s.Park(t, "k", func(Outcome[string]) { require.False(t, s.Has("k"), "claimed before it is called") })
		require.True(t, s.Has("k"))
		require.False(t, s.Has("other"))
		ending.Run(s, "k")
		require.False(t, s.Has("k"), ending.Name)
	}
}

func TestName_IsThatOfTheOptions(t *testing.T) {
	for _, name := range []string{"", "orders"} {
		require.Equal(t, name, New[int](Options{Timeout: time.Hour, Name: name}).Name())
		require.Equal(t, name, NewWatermarkList(0, Options{Timeout: time.Hour, Name: name}).Name())
	}
}

func TestOldest_WhenYoungerEntriesHaveReusedEarlierMemory(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock, Shards: 1})
	for key := range 30 {
		clock.Advance(1)
		l.Fail(key-20, nil)
		require.NoError(t, l.Add(key, OfThree, Ignore))
	}
	oldest := l.Oldest(2)
	require.Equal(t, []int{10, 11}, []int{oldest[0].Key, oldest[1].Key})
}

func TestStats_OneCounterPerEnd(t *testing.T) {
	counters := map[End]string{
		EndReached: "Reached", EndCompleted: "Completed", EndTimedOut: "TimedOut", EndUnreachable: "Unreachable",
		EndFailed: "Failed", EndTruncated: "Truncated", EndSession: "SessionEnded", EndCanceled: "Canceled", EndSendFailed: "SendFailed", EndClosed: "Closed",
	}
	require.Len(t, maps.Collect(Stats{}.Ends()), len(counters))
	for _, ending := range Endings {
		s := NewStage(Options{})
		s.Park(t, "k", func(Outcome[string]) { require.Equal(t, 1, s.Stats().Running) })
		require.Equal(t, Stats{Parked: 1, Added: 1}, s.Stats())
		ending.Run(s, "k")
		st := reflect.ValueOf(s.Stats())
		for end, name := range counters {
			want := uint64(0)
			if end == ending.End {
				want = 1
			}
			require.Equal(t, want, st.FieldByName(name).Uint(), "%s: %s", ending.Name, name)
		}
		require.Zero(t, s.Stats().Parked+s.Stats().Running)
		require.EqualValues(t, 1, s.Stats().Added)
	}
}

func TestStats_EndsAreEveryEndWithItsCounter(t *testing.T) {
	var st Stats
	counters := reflect.ValueOf(&st).Elem()
	from, to := reflect.TypeFor[Stats](), 0
	for i := range from.NumField() {
		if from.Field(i).Name == "Reached" {
			to = i
		}
	}
	for i := range uint64(EndClosed) {
		counters.Field(to + int(i)).SetUint(100 + i) // the fields stand in the order of the ends
	}
	want := End(0)
	for end, n := range st.Ends() {
		want++
		require.Equal(t, want, end)
		require.EqualValues(t, 99+end, n, end)
	}
	require.Equal(t, EndClosed, want)
	for range st.Ends() {
		break
	}
}
