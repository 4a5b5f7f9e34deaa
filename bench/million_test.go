package bench

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// An iteration of these benchmarks parks a million requests. Run them with -benchtime 1x.

const arrivalGap = 10 * time.Microsecond

// parkMillion adds the keys from 0 up, one every arrivalGap.
func parkMillion(tab table, clock *manualClock) {
	for key := range uint64(million) {
		clock.elapsed += arrivalGap
		tab.add(key)
	}
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // a sync.Pool takes two collections to empty
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkMemory reports the heap per entry and the time of a full collection with a million
// parked, and the heap that the table still holds once all have been acked.
func BenchmarkMemory(b *testing.B) {
	for _, impl := range tables {
		b.Run("impl="+impl.name, func(b *testing.B) { benchmarkMemory(b, impl) })
	}
	for _, impl := range closureTables {
		b.Run("closures/impl="+impl.name, func(b *testing.B) { benchmarkMemory(b, impl) })
	}
}

func benchmarkMemory(b *testing.B, impl tableImpl) {
	const collections = 3
	var peak, after float64
	var gc time.Duration
	for b.Loop() {
		before, clock := liveHeap(), new(manualClock)
		tab := impl.open(clock, func(uint64, bool) {})
		parkMillion(tab, clock)
		peak += liveHeap() - before
		start := time.Now()
		for range collections {
			runtime.GC()
		}
		gc += time.Since(start)
		for key := range uint64(million) {
			ackAll(tab.ack, key)
		}
		after += liveHeap() - before
		runtime.KeepAlive(tab)
		tab.close()
	}
	n := float64(b.N)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(peak/million/n, "B/entry")
	b.ReportMetric(gc.Seconds()*1000/collections/n, "ms/GC")
	b.ReportMetric(after/1024/n, "KiB/after-peak")
}

// BenchmarkExpiry times one sweep that finds a million requests due.
func BenchmarkExpiry(b *testing.B) {
	for _, impl := range expiringTables {
		b.Run("impl="+impl.name, func(b *testing.B) {
			var took time.Duration
			for b.Loop() {
				clock, expired := new(manualClock), 0
				tab := impl.open(clock, func(uint64, bool) { expired++ })
				parkMillion(tab, clock)
				clock.elapsed += timeout
				runtime.GC()
				start := time.Now()
				tab.sweep()
				took += time.Since(start)
				require.Equal(b, million, expired)
				tab.close()
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(took)/float64(million*b.N), "ns/entry")
		})
	}
}
