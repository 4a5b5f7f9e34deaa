package rules

import (
	"context"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var jointForAllocs = AllOf(Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 2}), Majority(1, 2, 3))

// The tests in this file check the docs' claims about allocations and heap sizes.
func TestMemory_RequestAllocatesNothing(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector allocates")
	}
	keys := make([]uint64, 128)
	for i := range keys {
		keys[i] = uint64(i)
	}
	wide := Majority(kit.PeerRange(1, 64)...)
	l := New[uint64](Options{Timeout: time.Hour, Capacity: 1000})
	defer l.Close()
	require.NoError(t, l.Add(1<<40, kit.MajorityOf3, kit.Ignore))
	crowded := New[uint64](Options{Timeout: time.Hour, Shards: 1})
	for key := range uint64(100) {
		require.NoError(t, crowded.Add(1000+key, kit.MajorityOf3, kit.Ignore))
	}
	claims := map[string]func(){
		"Add, two acks, a late third": func() {
			_ = l.Add(7, kit.MajorityOf3, kit.Ignore)
			l.Ack(7, 1)
			l.Ack(7, 2)
			l.Ack(7, 3)
		},
		"Timeout option and ignored acks": func() {
			_ = l.Add(7, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), InSession(nil))
			l.Ack(7, 1)
			l.Ack(7, 1)
			l.Ack(7, 9)
			l.Ack(7, 2)
		},
		"weighted and combined quorum": func() { _ = l.Add(7, jointForAllocs, kit.Ignore); l.Ack(7, 1); l.Ack(7, 2); l.Ack(7, 3) },
		"64 members":                   func() { _ = l.Add(7, wide, kit.Ignore); l.Ack(7, 64); l.Ack(7, 1); l.Complete(7, nil) },
		"Fail":                         func() { _ = l.Add(7, kit.MajorityOf3, kit.Ignore); l.Fail(7, nil) },
		"AckBatch at its limit of 128 keys": func() {
			for _, key := range keys {
				_ = l.Add(key, kit.MajorityOf3, kit.Ignore)
			}
			l.AckBatch(keys, 1)
			l.AckBatch(keys, 2)
			l.AckBatch(keys, 3)
		},
		"AckBatch that ends nothing": func() { l.AckBatch(keys[:1], 1) },
		"FailAll of 128": func() {
			for _, key := range keys {
				_ = l.Add(key, kit.MajorityOf3, kit.Ignore)
			}
			l.FailAll(nil)
			_ = l.Add(1<<40, kit.MajorityOf3, kit.Ignore)
		},
		"shard with 100 other entries": func() {
			for i, key := range keys[:8] {
				_ = crowded.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour-time.Duration(i)*time.Second))
			}
			for _, key := range keys[:8] {
				crowded.Fail(key, nil)
			}
		},
		"rejections": func() {
			_ = l.Add(1<<40, kit.MajorityOf3, kit.Ignore)
			_ = l.Add(7, kit.MajorityOf3, nil)
			_ = l.Add(7, kit.MajorityOf3, kit.Ignore, Timeout(0))
		},
		"Len, Stats, Get and Has": func() { l.Len(); l.Stats(); l.Get(1 << 40); l.Has(1 << 40) },
	}
	for name, claim := range claims {
		claim() // The first run allocates the memory that later runs reuse.
		assert.Zero(t, testing.AllocsPerRun(100, claim), name)
	}
}

func TestMemory_WaitAllocatesNothing(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector allocates")
	}
	l, w := New[uint64](Options{Timeout: time.Hour}), NewWatermarkList[uint64](0, Options{Timeout: time.Hour})
	sent := make(chan uint64)
	go func() { // This goroutine responds on behalf of the peers.
		for key := range sent {
			l.Ack(key, 1)
			l.Ack(key, 2)
			w.Advance(key)
		}
	}()
	defer close(sent)
	key := uint64(0)
	send := func() error { sent <- key; return nil }
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	for name, wait := range map[string]func() error{
		"WaitingList": func() error {
			key++
			_, err := l.Wait(ctx, key, kit.MajorityOf3, send)
			return err
		},
		"with a timeout": func() error {
			key++
			_, err := l.Wait(ctx, key, kit.MajorityOf3, send, Timeout(time.Hour/2))
			return err
		},
		"WatermarkList": func() error {
			key++
			_ = send()
			_, err := w.Wait(ctx, key, Timeout(time.Hour/2))
			return err
		},
	} {
		require.NoError(t, wait()) // The first Wait allocates the memory that later ones reuse.
		var err error
		assert.Zero(t, testing.AllocsPerRun(1000, func() {
			if e := wait(); e != nil {
				err = e
			}
		}), name)
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	require.NoError(t, w.Close())
}

func TestMemory_WaitThatIsNeverParkedAllocatesAtMostOnce(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector allocates")
	}
	l, w := New[int](Options{Timeout: time.Hour, Capacity: 1}), NewWatermarkList(10, Options{Timeout: time.Hour})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	for name, wait := range map[string]func(){
		"rejected by a WaitingList":   func() { _, _ = l.Wait(t.Context(), 2, kit.MajorityOf3, nil) },
		"rejected by a WatermarkList": func() { _, _ = w.Wait(t.Context(), 20, Timeout(0)) },
		"index already reached":       func() { _, _ = w.Wait(t.Context(), 5) },
	} {
		require.LessOrEqual(t, testing.AllocsPerRun(1000, wait), 1., name)
	}
	require.NoError(t, l.Close())
}

// heapPerList creates n lists, and returns their mean heap size in bytes, including their timers.
func heapPerList[L io.Closer](t *testing.T, n int, newList func() L) int64 {
	lists := make([]L, 0, n)
	before := kit.HeapInUse()
	for range n {
		lists = append(lists, newList())
	}
	after := kit.HeapInUse()
	// Keep the lists alive, so that freeing them does not distort the next measurement.
	t.Cleanup(func() {
		for _, l := range lists {
			_ = l.Close()
		}
	})
	return (after - before) / int64(n)
}

// An empty list must be small, whether it is new or has held many requests.
func TestMemory_HeapOfAnIdleListStaysWithinItsLimit(t *testing.T) {
	if quick.UnderRace() || strconv.IntSize != 64 {
		t.Skip("the sizes apply to 64-bit platforms, without the race detector")
	}
	// Measure in a subprocess. In this process, the lists of other tests can be freed at any time.
	if os.Getenv("WAITLIST_ALONE") == "" {
		subprocess := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		// With more processors the runtime can start a thread at any time, and each thread takes
		// about 5 KiB of the heap.
		subprocess.Env = append(os.Environ(), "WAITLIST_ALONE=1", "GOMAXPROCS=1")
		out, err := subprocess.CombinedOutput()
		require.NoError(t, err, "%s", out)
		t.Logf("%s", out)
		return
	}
	list := func(opts Options, use func(l *WaitingList[uint64])) func() *WaitingList[uint64] {
		return func() *WaitingList[uint64] {
			l := New[uint64](opts)
			use(l)
			return l
		}
	}
	unused := func(*WaitingList[uint64]) {}
	oneAtATime := func(l *WaitingList[uint64]) {
		for key := range uint64(2000) {
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
			l.Ack(key, 1)
			l.Ack(key, 2)
			l.Ack(key, 3)
		}
	}
	manyAtOnce := func(l *WaitingList[uint64]) {
		for key := range uint64(100_000) {
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour+time.Duration(uint32(key)*2654435761))))
		}
		for key := range uint64(100_000) {
			l.Fail(key, nil)
		}
	}
	oneShard := Options{Shards: 1}
	for _, claim := range []struct {
		name  string
		limit int64
		heap  int64
	}{
		{"128 shards", 52 << 10, heapPerList(t, 8, list(Options{}, unused))},
		{"1 shard", 1 << 10, heapPerList(t, 1000, list(oneShard, unused))},
		{"1 shard, after 2,000 one at a time", 2 << 10, heapPerList(t, 300, list(oneShard, oneAtATime))},
		{"watermark", 1 << 10, heapPerList(t, 1000, func() *WatermarkList[uint64] { return NewWatermarkList[uint64](0, Options{}) })},
		{"128 shards, after 100,000 at once", 256 << 10, heapPerList(t, 8, list(Options{}, manyAtOnce))},
	} {
		t.Logf("%d bytes: %s", claim.heap, claim.name)
		assert.LessOrEqual(t, claim.heap, claim.limit, claim.name)
		assert.Positive(t, claim.heap, claim.name)
	}
}

func TestMemory_HeapPerParkedEntryStaysWithinItsLimit(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const n = 200_000
	for name, timeout := range map[string]func(i int) time.Duration{
		"equal timeouts":   func(int) time.Duration { return time.Hour },
		"falling timeouts": func(i int) time.Duration { return time.Hour - time.Duration(i) },
		"random timeouts":  func(i int) time.Duration { return time.Hour + time.Duration(uint32(i)*2654435761) },
		"a long one first": func(i int) time.Duration { return time.Hour + 24*time.Hour*time.Duration(max(1-i, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			l := New[uint64](Options{})
			done := Callback[uint64](kit.Ignore[uint64])
			before := kit.HeapInUse()
			for i := range n {
				if l.Add(uint64(i), kit.MajorityOf3, done, Timeout(timeout(i))) != nil {
					t.Fatal("Add rejected the request")
				}
			}
			perEntry := float64(kit.HeapInUse()-before) / n
			t.Logf("%.1f bytes", perEntry)
			assert.LessOrEqual(t, perEntry, 112.0)
			require.Equal(t, n, l.FailAll(nil))
			assert.Less(t, kit.HeapInUse()-before, int64(1<<20), "the memory must be released when the requests end")
			runtime.KeepAlive(l)
		})
	}
}

// Peer 3 never acks. A million requests succeed without it, and only 100 are parked at a time.
func TestMemory_DoesNotGrowWithTheNumberOfEndedRequests(t *testing.T) {
	for name, request := range map[string]func(l *WaitingList[int], s *Session, key int){
		"acks": func(l *WaitingList[int], _ *Session, key int) {
			_ = l.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour))
			l.Ack(key-50, 1)
			l.Ack(key-100, 2)
		},
		"payloads, nacks and a session": func(l *WaitingList[int], s *Session, key int) {
			_ = l.Add(key, kit.MajorityOf3, kit.Ignore, InSession(s))
			l.AckWith(key-50, 1, key)
			l.Nack(key-60, 3, kit.ErrTest)
			l.AckWith(key-100, 2, key)
		},
		"random timeouts": func(l *WaitingList[int], _ *Session, key int) {
			_ = l.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour+time.Duration(rand.Int64N(1e12))))
			l.Ack(key-50, 1)
			l.Ack(key-100, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, s := New[int](Options{Timeout: time.Hour}), new(Session)
			quick.Skip(t) // A leak shows only after many requests.
			before := kit.HeapInUse()
			for key := range 1_000_000 {
				request(l, s, key)
			}
			require.Equal(t, 100, l.Len())
			assert.Less(t, kit.HeapInUse()-before, int64(256<<10))
			kit.CheckCounters(t, l)
			require.NoError(t, l.Close())
			runtime.KeepAlive(s)
		})
	}
}

func TestMemory_IsReleasedAsTheListDrains(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const n = 30_000
	for name, survives := range map[string]func(i int) bool{
		"none stays":             func(int) bool { return false },
		"a random 1 in 10 stays": func(int) bool { return rand.IntN(10) == 0 },
		"the first tenth stays":  func(i int) bool { return i < n/10 },
		"the last tenth stays":   func(i int) bool { return i >= n-n/10 },
		"1 in 1000 stays":        func(i int) bool { return i%1000 == 0 },
		"1 in 2 stays":           func(i int) bool { return i%2 == 0 },
		"6 in 7 stay":            func(i int) bool { return i%7 != 0 },
	} {
		for _, randomTimeouts := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				l := New[uint64](Options{Timeout: time.Hour})
				before := kit.HeapInUse()
				for i := range n {
					timeout := time.Hour
					if randomTimeouts {
						timeout += time.Duration(rand.Int64N(1e12))
					}
					require.NoError(t, l.Add(uint64(i), kit.MajorityOf3, kit.Ignore, Timeout(timeout)))
				}
				left := int64(0)
				for i := range n {
					if survives(i) {
						left++
					} else {
						l.Fail(uint64(i), nil)
					}
				}
				assert.Less(t, kit.HeapInUse()-before, 200*left+256<<10,
					"the heap is too large with %d of %d entries left", left, n)
				kit.CheckCounters(t, l)
				require.NoError(t, l.Close())
			})
		}
	}
}

// Each peer has nacked a request in every shard.
func TestMemory_IsReleasedAsTrackedPeersRetire(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("measured without the race detector")
	}
	const peers, staying = 2000, 5
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, Shards: 4, TrackPeers: true})
	callAll := func(peers []PeerID) {
		for key := range 40 {
			require.NoError(t, l.Add(key, AtLeast(1, peers...), kit.Ignore))
			for _, peer := range peers {
				l.Nack(key, peer, kit.ErrTest)
			}
			clock.Advance(time.Second) // the list sums its totals every few seconds
		}
	}
	callAll(kit.PeerRange(1, staying))
	before := kit.HeapInUse()

	callAll(kit.PeerRange(1, peers))
	for _, peer := range kit.PeerRange(staying+1, peers-staying) {
		l.PeerDown(peer, kit.ErrTest)
		l.PeerUp(peer)
	}
	callAll(kit.PeerRange(1, staying))
	assert.Less(t, kit.HeapInUse()-before, int64(128<<10))

	require.Len(t, l.PeerHealth(), staying)
	for _, p := range l.PeerHealth() {
		assert.EqualValues(t, 120, p.Requests, "a peer that stays must keep its totals")
		assert.EqualValues(t, 120, p.Failures, "a peer that stays must keep its nacks")
	}
	require.NoError(t, l.Close())
}
