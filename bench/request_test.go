package bench

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// warmUp is how many requests bring tables and free lists to their steady size.
const warmUp = 20_000

// measure calls step with 0, 1, 2 and so on, and times all but the first untimed calls.
func measure(b *testing.B, untimed uint64, step func(uint64)) (steps uint64) {
	for ; steps < untimed; steps++ {
		step(steps)
	}
	runtime.GC()
	b.ReportAllocs()
	for b.Loop() {
		step(steps)
		steps++
	}
	return steps
}

// BenchmarkBare adds a request and acks it at once, while others stay parked.
// Each core runs one goroutine with its own keys.
func BenchmarkBare(b *testing.B) {
	for _, parked := range []uint64{0, 1000, million} {
		for _, impl := range tables {
			b.Run(fmt.Sprintf("parked=%d/impl=%s", parked, impl.name), func(b *testing.B) { benchmarkBare(b, impl, parked) })
		}
	}
	for _, impl := range closureTables {
		b.Run("closures/parked=1000/impl="+impl.name, func(b *testing.B) { benchmarkBare(b, impl, 1000) })
	}
}

func benchmarkBare(b *testing.B, impl tableImpl, parked uint64) {
	const workerShift, idleKeys = 40, 1 << 39
	var workers [2]struct {
		added, reached uint64
		_              [112]byte // against false sharing
	}
	done := func(key uint64, ok bool) {
		if ok {
			workers[key>>workerShift].reached++
		}
	}
	tab := impl.open(nil, done)
	defer tab.close()
	for i := range parked {
		tab.add(idleKeys | i)
	}
	for _, cores := range []int{1, 2} {
		b.Run(fmt.Sprintf("cores=%d", cores), func(b *testing.B) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for w := range uint64(cores) {
				wg.Go(func() {
					for range (b.N + cores - 1) / cores {
						workers[w].added++
						key := w<<workerShift | workers[w].added
						result := tab.add(key)
						ackAll(tab.ack, key)
						if result != nil {
							done(key, <-result == true)
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			for _, w := range workers {
				require.Equal(b, w.added, w.reached)
			}
		})
	}
}

// BenchmarkOldestFirst acks the oldest of 20,000 bare requests, which has left the nearest CPU caches.
func BenchmarkOldestFirst(b *testing.B) {
	const inFlight = 20_000
	for _, impl := range tables {
		b.Run(fmt.Sprintf("inflight=%d/impl=%s", inFlight, impl.name), func(b *testing.B) {
			var reached uint64
			done := func(_ uint64, ok bool) {
				if ok {
					reached++
				}
			}
			tab, results := impl.open(nil, done), make([]<-chan any, inFlight)
			defer tab.close()
			for key := range uint64(inFlight) {
				results[key] = tab.add(key)
			}
			steps := measure(b, warmUp, func(oldest uint64) {
				result := &results[oldest%inFlight]
				ackAll(tab.ack, oldest)
				if *result != nil {
					done(oldest, <-*result == true)
				}
				*result = tab.add(oldest + inFlight)
			})
			require.Equal(b, steps, reached)
		})
	}
}

// BenchmarkBurst adds 5,000 bare requests to an empty table, and then acks them all.
func BenchmarkBurst(b *testing.B) {
	const burst = 5000
	for _, impl := range expiringTables {
		b.Run(fmt.Sprintf("size=%d/impl=%s", burst, impl.name), func(b *testing.B) {
			var ended uint64
			tab := impl.open(nil, func(uint64, bool) { ended++ })
			defer tab.close()
			steps := measure(b, warmUp, func(key uint64) {
				if tab.add(key); (key+1)%burst == 0 {
					for oldest := key + 1 - burst; oldest <= key; oldest++ {
						ackAll(tab.ack, oldest)
					}
				}
			})
			require.Equal(b, steps-steps%burst, ended)
		})
	}
}
