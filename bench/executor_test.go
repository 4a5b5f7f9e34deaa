//go:build unix

package bench

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

// A leader parks writes. Its commit passes on the acks of two followers for the writes from first
// to last. The first follower's ack commits those writes.
type leader struct {
	add    func(index uint64)
	commit func(first, last uint64)
	close  func()
}

// An executor of nil stands for InOrder, which the baseline implements in its own way.
type executor = func(run func())

var leaders = []struct {
	name string
	open func(e executor, done func()) leader
}{
	{"WatermarkList", openWatermarkLeader},
	{"WaitingList", openKeyedLeader},
	{"hand", func(e executor, done func()) leader {
		l := baselines.NewLeader(e)
		return leader{
			add:    func(index uint64) { l.Add(index, done) },
			commit: func(_, last uint64) { l.Ack(last); l.Ack(last) },
			close:  l.Close,
		}
	}},
}

func optionsWith(e executor) waitlist.Options {
	if e == nil {
		e = waitlist.InOrder()
	}
	return waitlist.Options{Timeout: timeout, Executor: e}
}

func openWatermarkLeader(e executor, done func()) leader {
	l := waitlist.NewWatermarkList[uint64](0, optionsWith(e))
	_, err := l.SetQuorum(waitlist.AtLeast(1, 1, 2), nil)
	must(err)
	callback := func(waitlist.Outcome[uint64]) { done() }
	return leader{
		add:    func(index uint64) { l.Appended(index); must(l.Add(index, callback)) },
		commit: func(_, last uint64) { l.Ack(last, 1); l.Ack(last, 2) },
		close:  func() { must(l.Close()) },
	}
}

func openKeyedLeader(e executor, done func()) leader {
	l, quorum := waitlist.New[uint64](optionsWith(e)), waitlist.AtLeast(1, 1, 2)
	callback := func(waitlist.Outcome[uint64]) { done() }
	var keys []uint64
	return leader{
		add: func(key uint64) { must(l.Add(key, quorum, callback)) },
		commit: func(first, last uint64) {
			keys = keys[:0]
			for key := first; key <= last; key++ {
				keys = append(keys, key)
			}
			l.AckBatch(keys, 1)
			l.AckBatch(keys, 2)
		},
		close: func() { must(l.Close()) },
	}
}

// startExecutor returns the executor of the given name.
func startExecutor(b *testing.B, name string, largestGroup int) executor {
	switch name {
	case "go":
		return func(run func()) { go run() }
	case "inline":
		return func(run func()) { run() }
	case "pool": // do not copy: an Executor must not wait, and only here is the queue never full
		queue := make(chan func(), largestGroup)
		b.Cleanup(func() { close(queue) })
		for range 4 {
			go func() {
				for run := range queue {
					run()
				}
			}()
		}
		return func(run func()) { queue <- run }
	}
	return nil
}

// useStack takes about 200 bytes of stack for each level of depth, as code that writes a reply does.
//
//go:noinline
func useStack(depth int) byte {
	var frame [160]byte
	if depth > 0 {
		frame[depth] = useStack(depth - 1)
	}
	return frame[depth]
}

// BenchmarkExecutor parks a group of writes, commits them, and waits for their callbacks. It reports
// processor time, because the elapsed time would hide the work on a second core.
func BenchmarkExecutor(b *testing.B) {
	for _, shape := range []struct {
		executor     string
		group, depth int
	}{
		{"InOrder", 1, 0}, {"InOrder", 1, 12}, {"InOrder", 64, 0}, {"InOrder", 640, 0},
		{"go", 1, 0}, {"go", 1, 12}, {"go", 64, 0},
		{"pool", 1, 0}, {"pool", 64, 0}, {"inline", 1, 0}, {"inline", 64, 0},
	} {
		for _, cores := range []int{1, 2} {
			for _, impl := range leaders {
				name := fmt.Sprintf("%s/group=%d/depth=%d/cores=%d/impl=%s", shape.executor, shape.group, shape.depth, cores, impl.name)
				b.Run(name, func(b *testing.B) {
					defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
					var replies sync.WaitGroup
					l := impl.open(startExecutor(b, shape.executor, shape.group), func() {
						useStack(shape.depth)
						replies.Done()
					})
					defer l.close()
					b.ReportAllocs()
					b.ResetTimer()
					began, last := processorTime(), uint64(0)
					for last < uint64(b.N) {
						first := last + 1
						replies.Add(shape.group)
						for range shape.group {
							last++
							l.add(last)
						}
						l.commit(first, last)
						replies.Wait()
					}
					b.ReportMetric(float64(processorTime()-began)/float64(last), "cpu-ns/op")
				})
			}
		}
	}
}
