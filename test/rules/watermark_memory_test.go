package rules

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestWatermarkList_DoesNotAllocateInSteadyState(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	for _, parked := range []int{0, 1, 1000, 100_000} {
		w := NewWatermarkList[uint64](0, Options{Timeout: time.Hour, Capacity: 1_000_000})
		kit.MustSetQuorum(t, w, kit.MajorityOf3)
		done := kit.Ignore[uint64]
		next, watermark := uint64(1), uint64(0)
		for range parked {
			kit.ParkAt(t, w, done, next)
			next++
		}
		w.Appended(1 << 60)
		add := func(opts ...AddOption) {
			if err := w.Add(next, done, opts...); err != nil {
				t.Fatal(err)
			}
			next++
			watermark++
		}
		for name, f := range map[string]func(){
			"Add, Advance":                func() { add(); w.Advance(watermark) },
			"Add with a timeout, Advance": func() { add(Timeout(time.Hour/2), InSession(nil)); w.Advance(watermark) },
			"Add, three acks":             func() { add(); kit.AckAt(w, watermark, 1, 2, 3) },
			"12 Adds, two acks": func() {
				for range 12 {
					add()
				}
				kit.AckAt(w, watermark, 1, 3)
			},
			"Advance to a reached index": func() { w.Advance(watermark); w.Advance(0) },
			"Ack that changes nothing":   func() { w.Ack(watermark, 1); w.Ack(watermark, 9); w.Ack(1<<61, 1) },
			"reads": func() {
				w.Watermark()
				w.Match(1)
				w.Len()
				w.Stats()
				w.Sweep()
				w.Appended(1 << 60)
			},
			"Add at a reached index": func() {
				if err := w.Add(watermark, done); err != nil {
					t.Fatal(err)
				}
			},
			"Add out of order, Advance": func() {
				next += 2
				for _, index := range []uint64{next - 1, next - 2} {
					if err := w.Add(index, done); err != nil {
						t.Fatal(err)
					}
				}
				watermark += 2
				w.Advance(watermark)
			},
			"rejected Add": func() {
				if w.Add(next, nil) == nil || w.Add(next, done, Timeout(-1)) == nil {
					t.Fatal("an invalid Add must be rejected")
				}
			},
		} {
			for range 100 { // warm up, so that the list has memory to reuse
				f()
			}
			assert.Zero(t, testing.AllocsPerRun(1000, f), "%s with %d parked", name, parked)
			require.Equal(t, parked, w.Len(), name)
		}
		_ = w.Close()
	}
}

// indexOrders returns several orders in which to add n requests. Each function gives the index of
// request i, which is at least 1.
func indexOrders(n int) map[string]func(i int) uint64 {
	perm := rand.New(rand.NewPCG(1, 1)).Perm(n)
	return map[string]func(i int) uint64{
		"in order":    func(i int) uint64 { return uint64(i + 1) },
		"one index":   func(int) uint64 { return 1 },
		"backwards":   func(i int) uint64 { return uint64(n - i) },
		"shuffled":    func(i int) uint64 { return uint64(perm[i] + 1) },
		"interleaved": func(i int) uint64 { return uint64(i/2 + 1 + i%2*n/2) },
	}
}

func TestWatermarkList_UsesBoundedMemoryPerRequestAndFreesItWhenEmpty(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes heap sizes")
	}
	const n = 50_000
	type list = *WatermarkList[uint64]
	ends := map[string]func(w list, clock *FakeClock){
		"Advance": func(w list, _ *FakeClock) { w.Advance(n) },
		"Advance by one": func(w list, _ *FakeClock) {
			for i := range uint64(n) {
				w.Advance(i + 1)
			}
		},
		"FailAll":  func(w list, _ *FakeClock) { w.FailAll(nil) },
		"deadline": func(_ list, clock *FakeClock) { clock.Advance(time.Hour) },
		"Truncate": func(w list, _ *FakeClock) { _, _ = w.Truncate(1, nil) },
	}
	for name, index := range indexOrders(n) {
		for ending, end := range ends {
			if ending != "Advance by one" && name != "shuffled" {
				continue // it is enough to try each order and each ending once
			}
			t.Run(name+"/"+ending, func(t *testing.T) {
				clock := NewFakeClock(time.Unix(0, 0))
				w := NewWatermarkList[uint64](0, Options{Clock: clock, Timeout: time.Hour})
				before := kit.HeapInUse()
				for i := range n {
					kit.ParkAt(t, w, kit.Ignore, index(i))
				}
				limit := map[string]int64{"in order": 112, "one index": 112}[name]
				if limit == 0 {
					limit = 120
				}
				assert.LessOrEqual(t, (kit.HeapInUse()-before)/n, limit, "an entry uses too many bytes")
				end(w, clock)
				kit.AwaitCallbacks(w)
				require.Zero(t, w.Len())
				assert.Less(t, kit.HeapInUse()-before, int64(32<<10), "the empty list keeps too much memory")
				runtime.KeepAlive(w)
				runtime.KeepAlive(index)
			})
		}
	}
}

func TestWatermarkList_FreesMemoryEvenIfAFewRequestsStayParked(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes heap sizes")
	}
	const n, stay = 50_000, 100
	for _, name := range []string{"in order", "shuffled"} {
		for _, ending := range []string{"deadline", "session"} {
			t.Run(name+"/"+ending, func(t *testing.T) {
				index := indexOrders(n)[name]
				clock, session := NewFakeClock(time.Unix(0, 0)), new(Session)
				w := NewWatermarkList[uint64](0, Options{Clock: clock, Timeout: time.Hour})
				before := kit.HeapInUse()
				var outs []uint64
				done := func(out Outcome[uint64]) { outs = append(outs, out.Key) }
				leaving := map[string]AddOption{"deadline": Timeout(time.Second), "session": InSession(session)}[ending]
				for i := range n {
					if at := index(i); at%(n/stay) == 0 {
						kit.ParkAt(t, w, done, at)
					} else {
						require.NoError(t, w.Add(at, kit.Ignore, leaving))
					}
				}
				clock.Advance(time.Second)
				session.End(nil)
				require.Equal(t, stay, w.Len())
				assert.Less(t, kit.HeapInUse()-before, int64(64<<10), "the list keeps too much memory with %d of %d requests left", stay, n)
				require.Equal(t, stay, w.Advance(n))
				for i, key := range outs {
					require.EqualValues(t, (i+1)*n/stay, key)
				}
				runtime.KeepAlive(session)
				runtime.KeepAlive(index)
			})
		}
	}
}

func TestWatermarkList_MemoryDoesNotGrowIfAMemberNeverAcks(t *testing.T) {
	w := NewWatermarkList[uint64](0, Options{Timeout: time.Hour})
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	kit.ParkAt(t, w, kit.Ignore, 1<<60)
	before := kit.HeapInUse()
	for i := range uint64(quick.FullOrShort(500_000, 500)) {
		if w.Add(i+1, kit.Ignore) != nil || w.Ack(i+1, 1) != AckCounted || w.Ack(i+1, 2) != AckDecided {
			t.Fatalf("index %d was not added and then committed by its second ack", i+1)
		}
	}
	assert.Less(t, kit.HeapInUse()-before, int64(16<<10))
	assert.Equal(t, 1, w.Len())
	require.NoError(t, w.Close())
}

// A later callback of the same Advance may block for a long time. Meanwhile, the variables that
// earlier callbacks have captured must not stay in memory.
func TestAdvance_DoesNotKeepAFinishedCallbackInMemory(t *testing.T) {
	w := NewWatermarkList[uint64](0, Options{Timeout: time.Hour})
	park := func(index uint64) weak.Pointer[[1 << 16]byte] {
		captured := new([1 << 16]byte)
		kit.ParkAt(t, w, func(Outcome[uint64]) { captured[0]++ }, index)
		return weak.Make(captured)
	}
	first, second := park(1), park(2)
	kit.ParkAt(t, w, func(Outcome[uint64]) {
		assert.True(t, collectUntil(func() bool { return first.Value() == nil && second.Value() == nil }))
	}, 3)
	require.Equal(t, 3, w.Advance(3))
}
