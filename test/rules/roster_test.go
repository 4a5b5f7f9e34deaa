package rules

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestRoster_NumbersNamesFromOneWithoutGaps(t *testing.T) {
	roster := NewRoster("a", "b", "a", "c")
	assert.Equal(t, []PeerID{1, 2, 1, 3}, roster.IDs("a", "b", "a", "c"))
	assert.Equal(t, PeerID(4), roster.ID("d"))
	assert.Equal(t, PeerID(4), roster.ID("d"))
	assert.Equal(t, []PeerID{6, 5, 1, 5}, NewRoster("1", "2", "3", "4", "x", "y", "x").IDs("y", "x", "1", "x"))
	assert.Equal(t, []PeerID{5, 5, 2, 6}, roster.IDs("e", "e", "b", "f"))
	assert.Empty(t, roster.IDs())
}

func TestRoster_LookupNeverEnrolls(t *testing.T) {
	roster := NewRoster("a")
	id, known := roster.Lookup("unknown")
	assert.False(t, known)
	assert.Zero(t, id)
	assert.Equal(t, PeerID(2), roster.ID("b"), "Lookup of an unknown name must not use up an id")
	id, known = roster.Lookup("a")
	assert.True(t, known)
	assert.Equal(t, PeerID(1), id)
}

func TestRoster_NameIsTheInverseOfID(t *testing.T) {
	roster := NewRoster("a", "b")
	for _, name := range []string{"a", "b", "c"} {
		got, known := roster.Name(roster.ID(name))
		assert.True(t, known)
		assert.Equal(t, name, got)
	}
	for _, id := range []PeerID{0, 4, math.MaxInt64, math.MaxUint64} {
		name, known := roster.Name(id)
		assert.False(t, known, id)
		assert.Empty(t, name)
	}
}

func TestRoster_NeverReusesAForgottenID(t *testing.T) {
	var roster Roster[string]
	roster.Forget("a")
	require.Equal(t, []PeerID{1, 2}, roster.IDs("a", "b"))
	roster.Forget("b")
	roster.Forget("b")
	id, known := roster.Lookup("b")
	assert.False(t, known)
	assert.Zero(t, id)
	assert.Equal(t, []PeerID{1, 3, 4}, roster.IDs("a", "c", "b"))
	name, known := roster.Name(2)
	assert.False(t, known)
	assert.Empty(t, name)
}

func TestRoster_ForgetMayBeCalledDuringAll(t *testing.T) {
	r, seen := NewRoster("a", "b", "c"), map[PeerID]string{}
	r.Forget("b")
	for id, name := range r.All() {
		seen[id] = name
		r.Forget(name)
	}
	require.Equal(t, map[PeerID]string{1: "a", 3: "c"}, seen)
}

func TestRoster_ZeroValueIsEmpty(t *testing.T) {
	var roster Roster[int]
	_, known := roster.Lookup(7)
	assert.False(t, known)
	_, known = roster.Name(1)
	assert.False(t, known)
	assert.Empty(t, roster.IDs())
	assert.Equal(t, PeerID(1), roster.ID(7))
}

func TestRoster_AcceptsNilAsAName(t *testing.T) {
	name, known := NewRoster[any](nil).Name(1)
	assert.True(t, known)
	assert.Nil(t, name)
}

func TestRoster_GivesNaNANewIDEachTime(t *testing.T) {
	roster := NewRoster(math.NaN(), 1)
	assert.Equal(t, []PeerID{3, 4, 2}, roster.IDs(math.NaN(), math.NaN(), 1))
	assert.Equal(t, PeerID(5), roster.ID(math.NaN()))
	_, known := roster.Lookup(math.NaN())
	assert.False(t, known)
	name, known := roster.Name(5)
	assert.True(t, known)
	assert.True(t, math.IsNaN(name))
}

func TestRoster_UnhashableNamePanicsAndChangesNothing(t *testing.T) {
	bad := any([]int{1})
	assert.Panics(t, func() { NewRoster[any]("a", bad) })
	for size, roster := range []*Roster[any]{new(Roster[any]), NewRoster[any]("a")} {
		assert.Panics(t, func() { roster.ID(bad) })
		assert.Panics(t, func() { roster.IDs("new", bad) })
		assert.Panics(t, func() { roster.Lookup(bad) })
		assert.Panics(t, func() { roster.Forget(bad) })
		_, known := roster.Lookup("new")
		assert.False(t, known)
		assert.Equal(t, PeerID(size+1), roster.ID("other"), "a call that panics must not use up an id")
	}
}

func rosterLookupAllocs[P comparable](name func(int) P) float64 {
	var roster Roster[P]
	for i := range 300 { // Go boxes integers below 256 without allocating, so use larger ones.
		roster.ID(name(i))
	}
	known, unknown := name(299), name(300)
	return testing.AllocsPerRun(100, func() {
		roster.Name(roster.ID(known))
		roster.Lookup(unknown)
	})
}

func TestRoster_FindsKnownNamesWithoutAllocating(t *testing.T) {
	assert.Zero(t, rosterLookupAllocs(strconv.Itoa))
	assert.Zero(t, rosterLookupAllocs(func(i int) int { return i }))
	assert.Zero(t, rosterLookupAllocs(func(i int) any { return i }))
	assert.Zero(t, rosterLookupAllocs(func(i int) [16]byte { return [16]byte{byte(i), byte(i >> 8)} }))
	assert.Zero(t, rosterLookupAllocs(func(i int) netip.AddrPort { return netip.AddrPortFrom(netip.IPv6Loopback(), uint16(i)) }))
}

// churnRoster enrolls n consecutive names, starting at first, and then forgets them. It calls
// Lookup after each step.
func churnRoster(roster *Roster[int], first, n int) {
	for i := range n {
		roster.ID(first + i)
		roster.Lookup(first + i/2)
	}
	for i := range n {
		roster.Forget(first + i)
		roster.Lookup(first + i + 1)
	}
}

func TestRoster_AllocationGrowsLinearlyWithTheNumberOfNames(t *testing.T) {
	allocated := func(n int) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		churnRoster(new(Roster[int]), 0, n)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	assert.Less(t, allocated(quick.FullOrShort(10_000, 1000)), 15*allocated(quick.FullOrShort(1000, 100)))
}

func TestRoster_DoesNotGrowUnderChurn(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const names = 50_000
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // The second collection empties the sync.Pools of earlier tests.
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	roster, before := NewRoster(-1), heap()
	for first := 0; first < names; first += 10_000 {
		churnRoster(roster, first, 10_000)
	}
	assert.Less(t, heap()-before, int64(2*names), "the roster must keep no memory for forgotten names")
	assert.Equal(t, PeerID(1), roster.ID(-1))
}

func TestRoster_GivesOneIDPerNameUnderConcurrency(t *testing.T) {
	const names = 100
	var roster Roster[int]
	var users sync.WaitGroup
	got := make([][names]PeerID, 8)
	for user := range got {
		users.Go(func() {
			for i := range names {
				name := (i*(2*user+1) + user) % names // Each goroutine uses a different order.
				if i%10 == 0 {
					got[user][name] = roster.IDs(name, (name+1)%names)[0]
				} else {
					got[user][name] = roster.ID(name)
				}
				id, known := roster.Lookup(name)
				if !known || id != got[user][name] {
					t.Errorf("Lookup(%d) = %d, %v after ID gave %d", name, id, known, got[user][name])
				}
				if gotName, known := roster.Name(id); !known || gotName != name {
					t.Errorf("Name(%d) = %d, %v, want %d", id, gotName, known, name)
				}
			}
		})
	}
	users.Wait()
	require.Equal(t, PeerID(names+1), roster.ID(-1), "each name must have used exactly one id")
	for user := range got {
		for name := range names {
			if got[user][name] != 0 { // Some goroutines do not visit every name.
				assert.Equal(t, roster.ID(name), got[user][name])
			}
		}
	}
}

func TestRoster_ConcurrentForgetLeavesNoStaleID(t *testing.T) {
	var roster Roster[int]
	var users sync.WaitGroup
	for range 4 {
		users.Go(func() {
			for i := range kit.Rounds(1000) {
				if name, known := roster.Name(roster.ID(i % 3)); known {
					assert.Equal(t, i%3, name)
				}
				roster.Forget(i % 3)
			}
		})
	}
	users.Wait()
	for id := range roster.ID(-1) {
		_, known := roster.Name(id)
		require.False(t, known, id)
	}
}

func TestRoster_IDsEnrollsAllNamesAtomically(t *testing.T) {
	names := make([]int, quick.FullOrShort(20_000, 1000))
	for i := range names {
		names[i] = i
	}
	var roster Roster[int]
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() { roster.IDs(names...) })
	for known := false; !known; runtime.Gosched() {
		_, known = roster.Lookup(0)
	}
	_, known := roster.Lookup(len(names) - 1)
	assert.True(t, known)
}

// Each input byte enrolls or forgets one of eight names. After each step the roster is compared
// with a slice of names that is indexed by id.
func FuzzRoster(f *testing.F) {
	for round := range byte(5) {
		data := make([]byte, 200)
		_, _ = rand.NewChaCha8([32]byte{round}).Read(data)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		const names, forgotten = 8, -1
		roster, byID := NewRoster[int](), []int{forgotten} // No name has the id 0.
		for step, b := range data[:min(len(data), 200)] {
			name := int(b % names)
			id := slices.Index(byID, name)
			if b/names%3 == 0 {
				if roster.Forget(name); id > 0 {
					byID[id] = forgotten
				}
			} else {
				if id < 0 {
					id, byID = len(byID), append(byID, name)
				}
				if got := roster.ID(name); int(got) != id {
					t.Fatalf("step %d: ID(%d) = %d, want %d", step, name, got, id)
				}
			}
			for name := range names {
				want := slices.Index(byID, name)
				if got, ok := roster.Lookup(name); ok != (want > 0) || ok && int(got) != want {
					t.Fatalf("step %d: Lookup(%d) = %d, %v; names by id: %v", step, name, got, ok, byID)
				}
			}
			for id, want := range byID {
				if got, ok := roster.Name(PeerID(id)); ok != (want != forgotten) || ok && got != want {
					t.Fatalf("step %d: Name(%d) = %d, %v; names by id: %v", step, id, got, ok, byID)
				}
			}
		}
	})
}

func BenchmarkRosterChurn(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprint("names=", n), func(b *testing.B) {
			for b.Loop() {
				churnRoster(new(Roster[int]), 0, n)
			}
		})
	}
}
