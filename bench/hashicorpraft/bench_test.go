package hashicorpraft

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const entrySize = 100

// A writeFunc returns once two of three replicas have the entry.
type writeFunc func(ctx context.Context, entry []byte) error

// A startFunc runs three replicas on loopback TCP until the test ends. One follower may be frozen.
type startFunc func(tb testing.TB, frozen bool) writeFunc

var logs = []struct {
	name  string
	start startFunc
}{
	{"waitlist", startRunLog},
	{"raft", startHashicorp(false)},
	{"batching", startHashicorp(true)},
}

// writeFor has writers block on one write after another, and returns how many writes ended within
// d. It waits for the writes that end later, but does not count them: with no further Apply,
// hashicorp/raft sends its last entries one batch per CommitTimeout, and mostly idles.
func writeFor(tb testing.TB, write writeFunc, writers int, d time.Duration) int64 {
	var writes atomic.Int64
	end := time.Now().Add(d)
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			ctx, cancel := context.WithCancel(tb.Context()) // each has its own, as a handler does
			defer cancel()
			for {
				if err := write(ctx, make([]byte, entrySize)); err != nil {
					tb.Error(err)
					return
				}
				if time.Until(end) < 0 {
					return
				}
				writes.Add(1)
			}
		})
	}
	all.Wait()
	return writes.Load()
}

// BenchmarkLog takes a fixed time, whatever b.N is, so run it with -benchtime 1x.
func BenchmarkLog(b *testing.B) {
	for _, shape := range []struct {
		writers int
		frozen  bool
	}{{1, false}, {64, false}, {1024, false}, {64, true}} {
		for _, l := range logs {
			b.Run(fmt.Sprintf("writers=%d/frozen=%v/impl=%s", shape.writers, shape.frozen, l.name), func(b *testing.B) {
				// Package testing resets GOMAXPROCS after each sub-benchmark, so each has to set it.
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
				write := l.start(b, shape.frozen)
				writeFor(b, write, shape.writers, time.Second/10)
				const measured = time.Second / 2
				writes := writeFor(b, write, shape.writers, measured)
				b.ReportMetric(float64(measured)/float64(writes), "ns/op")
			})
		}
	}
}

// catchUp fills a log, connects an empty follower, and waits until that has all entries. It returns
// the time and the bytes that the process has allocated, both without filling the log.
func catchUp(tb testing.TB, entries int) (took time.Duration, allocated uint64) {
	l, entry := newLeader(tb), make([]byte, entrySize)
	for range entries {
		l.append(entry)
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	began := time.Now()
	f := &follower{discards: true}
	l.replicate(tb, 1, f)
	_, err := l.commits.Wait(tb.Context(), uint64(entries))
	took = time.Since(began)
	runtime.ReadMemStats(&after)
	require.NoError(tb, err)
	require.EqualValues(tb, entries, f.stored.Load())
	return took, after.TotalAlloc - before.TotalAlloc
}

func BenchmarkCatchUp(b *testing.B) {
	for _, entries := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprintf("entries=%d/impl=waitlist", entries), func(b *testing.B) {
			var took time.Duration
			var allocated uint64
			for b.Loop() {
				t, a := catchUp(b, entries)
				took, allocated = took+t, allocated+a
			}
			b.ReportMetric(float64(took.Nanoseconds())/float64(b.N*entries), "ns/entry")
			b.ReportMetric(float64(allocated)/float64(b.N), "B/catch-up")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func TestWriteFor_CountsOnlyTheWritesThatEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers = 4
		write := func(context.Context, []byte) error {
			time.Sleep(200 * time.Millisecond)
			return nil
		}
		assert.EqualValues(t, 2*writers, writeFor(t, write, writers, 500*time.Millisecond))
	})
}

func TestCatchUp_AllocatesNothingForAnEntry(t *testing.T) {
	_, allocated := catchUp(t, 1_000_000)
	assert.Less(t, allocated, uint64(500_000))
}

func TestRunLog_NeedsAMajority(t *testing.T) {
	require.NoError(t, startRunLog(t, true)(t.Context(), []byte("entry")))

	l := newLeader(t)
	l.replicate(t, 1, &follower{frozen: true})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	assert.ErrorIs(t, l.write(ctx, []byte("entry")), context.DeadlineExceeded)
}
