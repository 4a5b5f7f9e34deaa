package bench

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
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
	const collections = 3
	for _, impl := range tables {
		b.Run("impl="+impl.name, func(b *testing.B) {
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
		})
	}
}

// BenchmarkExpiry times one sweep that finds all, or the older half, of a million requests due.
func BenchmarkExpiry(b *testing.B) {
	for _, due := range []int{million, million / 2} {
		for _, impl := range expiringTables {
			b.Run(fmt.Sprintf("due=%d/impl=%s", due, impl.name), func(b *testing.B) {
				var took time.Duration
				for b.Loop() {
					clock, expired := new(manualClock), 0
					tab := impl.open(clock, func(uint64, bool) { expired++ })
					parkMillion(tab, clock)
					clock.elapsed = timeout + time.Duration(due)*arrivalGap
					runtime.GC()
					start := time.Now()
					tab.sweep()
					took += time.Since(start)
					require.Equal(b, due, expired)
					tab.close()
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(took)/float64(due*b.N), "ns/entry")
			})
		}
	}
}

// BenchmarkDrain ends a million requests one by one, the oldest first, and reports the longest that one took.
func BenchmarkDrain(b *testing.B) {
	oneShard := func(_ *manualClock, done baselines.Done) table {
		return waitlistTable(waitlist.Options{Timeout: timeout, Shards: 1}, done)
	}
	var ended int
	done := func(uint64, bool) { ended++ }
	drain := func(b *testing.B, add, end func(key uint64)) {
		var longest time.Duration
		for first := uint64(1); b.Loop(); first += million {
			for i := range uint64(million) {
				add(first + i)
			}
			liveHeap() // empties the pools, as a long peak would
			ended = 0
			last := baselines.SystemClock()
			for i := range uint64(million) {
				end(first + i)
				now := baselines.SystemClock()
				longest, last = max(longest, now-last), now
			}
			require.Equal(b, million, ended)
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(longest.Seconds()*1000, "ms/longest")
	}
	for _, impl := range []tableImpl{{"waitlist", oneShard}, {"Minimal", openMinimal}} {
		b.Run("list=one-shard/impl="+impl.name, func(b *testing.B) {
			tab := impl.open(nil, done)
			defer tab.close()
			drain(b, func(key uint64) { tab.add(key) }, func(key uint64) { ackAll(tab.ack, key) })
		})
	}
	for _, impl := range watermarks {
		b.Run("list=watermark/impl="+impl.name, func(b *testing.B) {
			w := impl.open(nil, done)
			defer w.close()
			drain(b, w.add, w.advance)
		})
	}
}

// BenchmarkOldest finds the oldest of a million requests on a watermark list that has been partly drained and refilled,
// so that they no longer lie in order of age.
func BenchmarkOldest(b *testing.B) {
	const calls, refill = 5, million * 2 / 5
	for _, impl := range watermarks {
		b.Run("impl="+impl.name, func(b *testing.B) {
			clock := new(manualClock)
			w := impl.open(clock, func(uint64, bool) {})
			defer w.close()
			var mark uint64
			for last := range uint64(million + 2*refill) {
				if last == mark+million {
					mark += refill
					w.advance(mark)
				}
				clock.elapsed += arrivalGap
				w.add(last + 1)
			}
			for _, n := range []int{1, 50} {
				b.Run(fmt.Sprintf("n=%d", n), func(b *testing.B) {
					for b.Loop() {
						for range calls {
							require.Equal(b, mark+uint64(n), w.oldest(n)[n-1])
						}
					}
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(b.Elapsed().Seconds()*1000/calls/float64(b.N), "ms/call")
				})
			}
		})
	}
}
