package rules

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestHas_IsTrueOnlyWhileTheEntryIsParked(t *testing.T) {
	for _, ending := range kit.Endings {
		f := kit.NewKeyedFixture(Options{})
		require.False(t, f.Has("k"))
		f.Park(t, "k", func(Outcome[string]) {
			require.False(t, f.Has("k"), "the entry must be removed before its callback runs")
		})
		require.True(t, f.Has("k"))
		require.False(t, f.Has("other"))
		ending.Run(f, "k")
		require.False(t, f.Has("k"), ending.Name)
	}
}

func TestGet_SnapshotIsUnaffectedByLaterResponses(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, Majority(1, 2, 3, 4, 5), kit.Ignore))
	l.AckWith(1, 1, "one")
	l.Nack(1, 2, kit.ErrTest)
	p, ok := l.Get(1)
	require.True(t, ok)
	l.AckWith(1, 3, "three")
	l.Ack(1, 2)
	l.Ack(1, 4)
	require.Equal(t, []PeerID{1}, slices.Collect(p.Tally.Acked()))
	require.Equal(t, []PeerID{3, 4, 5}, slices.Collect(p.Tally.Missing()))
	require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(p.Tally.Responses()))
	require.Equal(t, map[PeerID]error{2: kit.ErrTest}, maps.Collect(p.Tally.Refused()))
	_, decided := p.Tally.Decider()
	require.False(t, decided)
}

func TestNote_IsShownWhileParked(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	shown := func() (notes []any) {
		p, _ := f.Get("k")
		notes = append(notes, p.Note)
		for p := range f.All() {
			notes = append(notes, p.Note)
		}
		for _, p := range f.Oldest(1) {
			notes = append(notes, p.Note)
		}
		return notes
	}
	// A note need not be comparable, so one of these is a slice.
	for _, note := range []any{nil, "client 7", 42, []int{1}} {
		require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Note(note)))
		require.Equal(t, []any{note, note, note}, shown())
		require.True(t, f.Complete("k", nil))
		out, err := f.Wait(t.Context(), "k", kit.MajorityOf3, func() error {
			require.Equal(t, []any{note, note, note}, shown())
			f.Complete("k", 1)
			return nil
		}, Note(note))
		require.NoError(t, err)
		require.Equal(t, 1, out.Value)
	}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
	require.Equal(t, []any{nil, nil, nil}, shown())
	kit.CheckCounters(t, f.WaitingList)
}

func TestAll_AgreesWithOldestOnKeysTimesAndNotes(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Timeout: time.Minute})
		for i, key := range []int{15, 14, 16} {
			opts := []AddOption{Note(key), Note(fmt.Sprint("note ", key)), Timeout(time.Duration(3-i) * time.Hour)}
			require.NoError(t, f.add(key, kit.Ignore, opts[min(i, 1):]...))
			f.clock.Advance(time.Second)
		}
		require.NoError(t, f.add(17, kit.Ignore))
		seen := map[int]Parked[int]{}
		for p := range f.All() {
			seen[p.Key] = p
			f.Len() // Len deadlocks if the loop body runs under a lock.
		}
		for i, p := range f.Oldest(9) {
			require.Equal(t, []int{15, 14, 16, 17}[i], p.Key)
			require.Equal(t, seen[p.Key], p)
			require.True(t, p.Since.Equal(kit.StartTime.Add(time.Duration(i)*time.Second)))
			if i < 3 {
				require.Equal(t, fmt.Sprint("note ", p.Key), p.Note, "the last Note option must apply")
				require.Equal(t, time.Duration(3-i)*time.Hour, p.Deadline.Sub(p.Since))
			} else {
				require.Nil(t, p.Note)
				require.Equal(t, time.Minute, p.Deadline.Sub(p.Since))
			}
		}
		require.Len(t, f.Oldest(2), 2)
		require.Empty(t, f.Oldest(0))
		require.Empty(t, f.Oldest(-1))
		for range f.All() {
			require.Equal(t, 4, f.FailAll(nil))
			break
		}
		require.Empty(t, f.Oldest(9))
	})
}

func TestAll_LoopBodyMayAddAndEndRequests(t *testing.T) {
	n := quick.FullOrShort(1000, 200)
	l := New[int](Options{ManualSweep: true})
	defer l.Close()
	for i := range n {
		require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore))
		l.Ack(i, PeerID(i%3+1))
	}
	seen := map[int]bool{}
	for p := range l.All() {
		if p.Key >= 10_000 {
			continue // The loop body added this entry, to a shard that All had not yet visited.
		}
		require.False(t, seen[p.Key], "All yielded an entry twice")
		seen[p.Key] = true
		require.Equal(t, []PeerID{PeerID(p.Key%3 + 1)}, slices.Collect(p.Tally.Acked()))
		require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since))
		l.Fail(p.Key, nil)
		require.NoError(t, l.Add(p.Key+10_000, kit.MajorityOf3, kit.Ignore))
	}
	for i := range n {
		require.True(t, seen[i], "All skipped an entry")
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
		t.Fatal("All yielded an entry of an empty list")
	}
}

func TestAll_SnapshotIsUnaffectedByALaterPeerUp(t *testing.T) {
	list := New[int](Options{Timeout: time.Hour, Shards: 1})
	for key := range 10 {
		require.NoError(t, list.Add(key, kit.MajorityOf3, kit.Ignore))
	}
	list.PeerDown(2, nil)
	for p := range list.All() {
		list.PeerUp(2)
		require.Equal(t, []PeerID{1, 3}, slices.Collect(p.Tally.Missing()))
	}
}

func TestAll_PanicInTheLoopBodyLeavesNoLockHeld(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	require.Panics(t, func() {
		for range l.All() {
			panic("body")
		}
	})
	require.Equal(t, AckCounted, l.Ack(1, 1))
}

// A loop over All can be slow. The callback of a request that ends during the loop must be
// released, even if All has yet to yield that request's snapshot.
func TestAll_DoesNotKeepCallbacksOfEndedRequestsInMemory(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var held []weak.Pointer[[64]byte]
		for key := range 20 {
			payload := new([64]byte)
			held = append(held, weak.Make(payload))
			require.NoError(t, f.add(11+key, func(Outcome[int]) { payload[0]++ }))
		}
		for range f.All() {
			if f.FailAll(nil) == 0 {
				break
			}
			for i, p := range held {
				require.True(t, collectUntil(func() bool { return p.Value() == nil }),
					"callback %d is still in memory", i)
			}
		}
	})
}

func TestAllAndOldest_StayWithinTheirAllocationLimits(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		const n = 50_000
		f := build(Options{ManualSweep: true})
		for key := range n {
			require.NoError(t, f.add(2000+key, kit.Ignore))
		}
		allocations := func(measured func()) (calls, bytes float64) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			measured()
			runtime.ReadMemStats(&after)
			return float64(after.Mallocs - before.Mallocs), float64(after.TotalAlloc - before.TotalAlloc)
		}
		snapshotSize := float64(unsafe.Sizeof(Parked[int]{}))
		calls, bytes := allocations(func() {
			for range f.All() {
				break
			}
		})
		require.LessOrEqual(t, bytes, 1.2*n*snapshotSize,
			"All must allocate its buffer once, and not grow it by doubling")
		require.LessOrEqual(t, calls, 20.)
		calls, bytes = allocations(func() { require.Len(t, f.Oldest(100), 100) })
		require.LessOrEqual(t, bytes, n*snapshotSize/50)
		require.LessOrEqual(t, calls, 128*10.)
		require.True(t, slices.IsSortedFunc(f.Oldest(100), func(a, b Parked[int]) int { return a.Key - b.Key }))
	})
}

func TestAll_YieldsAParkedEntryDuringConcurrentAdds(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore))
	kit.Race(kit.Rounds(10_000), func() {}, func() {}, func() {
		for range 20 {
			n := 0
			for range list.All() {
				n++
			}
			assert.Contains(t, []int{1, 2}, n)
		}
	}, func() {
		for range 20 {
			assert.NoError(t, list.Add(2, kit.MajorityOf3, kit.Ignore))
			assert.True(t, list.Fail(2, nil))
		}
	})
}

// checkSnapshotsAreUndecided checks that All yields no tally whose responses would have ended the
// entry. Such a tally would mix the states of different moments. afterEach runs in the loop body.
func checkSnapshotsAreUndecided[K comparable](t *testing.T, list kit.List[K], afterEach func()) {
	for p := range list.All() {
		acked, refused := slices.Collect(p.Tally.Acked()), []PeerID(nil)
		for peer := range p.Tally.Refused() {
			refused = append(refused, peer)
		}
		if !assert.Equal(t, Undecided, p.Tally.Quorum().Verdict(acked, refused), "%v: %v", p.Key, p.Tally) {
			return
		}
		afterEach()
	}
}

// seventyPeers returns the peers 1 to 70. An entry needs extra storage for more than 64 members.
func seventyPeers() (peers []PeerID) {
	for peer := range PeerID(70) {
		peers = append(peers, peer+1)
	}
	return peers
}

func TestAll_WaitingListTalliesAreConsistentDuringConcurrentUpdates(t *testing.T) {
	list := New[int](Options{Timeout: Forever, Shards: 2})
	quorums := []Quorum{Majority(1, 2, 3), All(seventyPeers()...), All(2, 3)}
	var last atomic.Int64
	write := func() {
		for range 20 {
			key := int(last.Add(1))
			assert.NoError(t, list.Add(key, quorums[key%3], kit.Ignore))
			list.Ack(key-key%7, PeerID(1+key%3))
			list.Nack(key-key%5, 3, nil)
			_, err := list.SetQuorum(key-key%11, quorums[key%2])
			assert.NoError(t, err)
		}
	}
	read := func() {
		checkSnapshotsAreUndecided(t, list, func() {
			// A loop over All may be nested in another, and may stop early.
			for p := range list.All() {
				list.Fail(p.Key, nil)
				break
			}
		})
	}
	kit.Race(quick.FullOrShort(1000, 15), func() {}, func() {}, write, read)
	kit.CheckCounters(t, list)
}

func TestAll_WatermarkListTalliesAreConsistentDuringConcurrentUpdates(t *testing.T) {
	list := NewWatermarkList(0, Options{Timeout: Forever})
	quorums := []Quorum{Majority(1, 2, 3), All(seventyPeers()...), Majority(2, 3, 4, 5)}
	_, err := list.SetQuorum(quorums[0], nil)
	require.NoError(t, err)
	last := 0
	write := func() {
		for range 20 {
			last++
			assert.NoError(t, list.Add(last, kit.Ignore, Note(last)))
			assert.NoError(t, list.Add(last, kit.Ignore))
			list.Ack(last-last%7, PeerID(1+last%5))
		}
		_, err := list.SetQuorum(quorums[last/20%3], nil)
		assert.NoError(t, err)
	}
	read := func() { checkSnapshotsAreUndecided(t, list, func() {}) }
	kit.Race(quick.FullOrShort(4000, 15), func() {}, func() {}, write, read)
	kit.CheckCounters(t, list)
}
