package bench

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

type watermark struct {
	add, advance func(index uint64)
	sweep, close func()
}

var watermarks = []struct {
	name string
	open func(*manualClock, baselines.Done) watermark
}{
	{"waitlist", func(clock *manualClock, done baselines.Done) watermark {
		w := waitlist.NewWatermarkList[uint64](0, clock.options())
		callback := func(out waitlist.Outcome[uint64]) { done(out.Key, out.Err == nil) }
		return watermark{
			add:     func(index uint64) { must(w.Add(index, callback)) },
			advance: func(index uint64) { w.Advance(index) },
			sweep:   func() { w.Sweep() },
			close:   func() { must(w.Close()) },
		}
	}},
	{"heap", func(clock *manualClock, done baselines.Done) watermark {
		return baselineWatermark(baselines.NewHeapWatermark(clock.forBaseline(), timeout), done)
	}},
	{"btree", func(clock *manualClock, done baselines.Done) watermark {
		return baselineWatermark(baselines.NewBTreeWatermark(clock.forBaseline(), timeout), done)
	}},
}

func baselineWatermark(w *baselines.Watermark, done baselines.Done) watermark {
	return watermark{func(index uint64) { w.Add(index, done) }, w.Advance, w.Sweep, func() {}}
}

func TestWatermarksCompleteInOrder(t *testing.T) {
	const n = 1000
	for _, impl := range watermarks {
		t.Run(impl.name, func(t *testing.T) {
			var last uint64
			w := impl.open(nil, func(index uint64, ok bool) {
				last++
				require.True(t, ok)
				require.Equal(t, last, index)
			})
			defer w.close()
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
				w.add(uint64(i + 1))
			}
			for mark := uint64(0); mark <= n; mark += 10 {
				w.advance(mark)
				require.Equal(t, mark, last)
			}
			w.advance(n + 1)
			w.add(n + 1)
			require.EqualValues(t, n+1, last)
		})
	}
}

func TestWatermarksExpireTheOldest(t *testing.T) {
	for _, impl := range watermarks {
		clock, ends := new(manualClock), map[uint64]bool{}
		w := impl.open(clock, func(index uint64, ok bool) { ends[index] = ok })
		for _, index := range []uint64{3, 1, 4, 2} {
			clock.elapsed++
			w.add(index)
		}
		clock.elapsed = timeout + 2
		w.sweep()
		w.advance(4)
		require.Equal(t, map[uint64]bool{1: false, 2: true, 3: false, 4: true}, ends, impl.name)
		w.close()
	}
}

// BenchmarkGroupCommit adds a group of indexes, and then advances the mark past them all.
func BenchmarkGroupCommit(b *testing.B) {
	for _, group := range []uint64{10, 50, 10_000} {
		for _, impl := range watermarks {
			b.Run(fmt.Sprintf("group=%d/impl=%s", group, impl.name), func(b *testing.B) {
				var completed uint64
				w := impl.open(nil, func(uint64, bool) { completed++ })
				defer w.close()
				steps := measure(b, warmUp, func(last uint64) {
					if w.add(last + 1); last+1 == completed+group {
						w.advance(last + 1)
					}
				})
				require.Equal(b, steps-steps%group, completed)
			})
		}
	}
}

// BenchmarkWatermark adds the next index and advances the mark by one.
func BenchmarkWatermark(b *testing.B) {
	for _, parked := range []uint64{0, 1000, million} {
		for _, impl := range watermarks {
			b.Run(fmt.Sprintf("parked=%d/impl=%s", parked, impl.name), func(b *testing.B) {
				var completed uint64
				w := impl.open(nil, func(uint64, bool) { completed++ })
				defer w.close()
				for i := range parked {
					w.add(i + 1)
				}
				steps := measure(b, warmUp, func(mark uint64) {
					w.add(mark + parked + 1)
					w.advance(mark + 1)
				})
				require.Equal(b, steps, completed)
			})
		}
		b.Run(fmt.Sprintf("parked=%d/impl=etcd", parked), func(b *testing.B) {
			mask := uint64(1)<<bits.Len64(parked) - 1
			w, results := wait.NewTimeList(), make([]<-chan struct{}, mask+1)
			for i := range parked {
				results[i] = w.Wait(i + 1)
			}
			// No warm-up: each Trigger scans all that is parked.
			measure(b, 0, func(mark uint64) {
				results[(mark+parked)&mask] = w.Wait(mark + parked + 1)
				w.Trigger(mark + 1)
				<-results[mark&mask]
			})
		})
	}
}
