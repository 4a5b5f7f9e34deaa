package rules

import (
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOldest_ReturnsTheOldestEntriesFirst(t *testing.T) {
	parked := quick.FullOrShort(500, 120)
	clock := NewFakeClock(kit.StartTime)
	for _, shards := range []int{1, 16} {
		l := New[int](Options{Clock: clock, Shards: shards, Timeout: Forever})
		require.Empty(t, l.Oldest(10))
		added, others := rand.Perm(parked), 0
		require.NoError(t, l.Add(-1, kit.MajorityOf3, kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
		for _, key := range added {
			clock.Advance(time.Duration(rand.IntN(2))) // Some entries are added at the same time.
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
			for range rand.IntN(3) {
				require.NoError(t, l.Add(parked+others, kit.MajorityOf3, kit.Ignore))
				others++
			}
		}
		require.True(t, l.Complete(-1, nil)) // Oldest must leave out this settling entry.
		// Ending these entries moves the remaining ones in memory.
		for _, key := range rand.Perm(others) {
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
				require.False(t, seen[p.Key], "Oldest returned an entry twice")
				seen[p.Key] = true
				require.True(t, p.Since.Equal(since[p.Key]))
				require.True(t, p.Since.Equal(since[added[i]]), "result %d of Oldest(%d) is out of order", i, n)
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

func TestOldest_SortsAWatermarkListByAgeNotByIndex(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	w := NewWatermarkList(0, Options{Clock: clock})
	for _, index := range []int{30, 10, 20, 10, 99} {
		require.NoError(t, w.Add(index, kit.Ignore))
		clock.Advance(1)
	}
	w.Advance(10)
	var keys []int
	for _, p := range w.Oldest(2) {
		keys = append(keys, p.Key)
	}
	require.Equal(t, []int{30, 20}, keys, "Oldest must sort by age, not by index")
	require.Len(t, w.Oldest(9), 3)
	require.NoError(t, w.Close())
}

func TestOldest_SortsByAgeWhenNewEntriesReuseMemory(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, Shards: 1})
	for key := range 30 {
		clock.Advance(1)
		l.Fail(key-20, nil)
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
	}
	oldest := l.Oldest(2)
	require.Equal(t, []int{10, 11}, []int{oldest[0].Key, oldest[1].Key})
}

// A list cannot tell times apart that are more than 292 years after it first read its clock.
func TestOldest_IncludesEntriesAddedAfterTheListsAgeOverflowsADuration(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(Forever)))
	clock.Advance(Forever)
	clock.Advance(Forever)
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore))
	require.Len(t, l.Oldest(10), l.Len())
}

func TestOldest_ResultDoesNotKeepOtherEntriesInMemory(t *testing.T) {
	for range 5 { // Repeat, because each list spreads the keys over its shards at random.
		l := New[int](Options{Timeout: Forever})
		var notes []weak.Pointer[[64]byte]
		for key := range 100 {
			note := new([64]byte)
			notes = append(notes, weak.Make(note))
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore, Note(note)))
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
