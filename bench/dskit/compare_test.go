//go:build unix

package dskit

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

// contender is one way to do the work of a benchmark.
type contender struct {
	name string
	op   func() error
}

// cost is what a contender has used in all its turns.
type cost struct{ ops, wall, cpu, allocs, bytes float64 }

// turn is long enough for a contender to pay for its own garbage, and short enough for all to see the same machine.
const turn = 50 * time.Millisecond

// compare runs contenders in alternating turns. It reports the cost per operation of each, and the ratios of the
// first to the second. CPU time is that of the process, so it includes stragglers and the garbage collector.
func compare(b *testing.B, contenders ...contender) {
	costs := make([]cost, len(contenders))
	for b.Loop() {
		for i, c := range contenders {
			costs[i].addTurn(b, c.op)
		}
	}
	b.ReportMetric(0, "ns/op")
	for i, c := range costs {
		name := contenders[i].name
		b.ReportMetric(c.wall/c.ops, name+"-ns")
		b.ReportMetric(c.allocs/c.ops, name+"-allocs")
		b.ReportMetric(c.bytes/c.ops, name+"-B")
	}
	x, y := costs[0], costs[1]
	b.ReportMetric(x.wall/x.ops/(y.wall/y.ops), "time-ratio")
	b.ReportMetric(x.bytes/x.ops/(y.bytes/y.ops), "bytes-ratio")
	b.ReportMetric(x.cpu/x.ops/(y.cpu/y.ops), "cpu-ratio")
}

func (c *cost) addTurn(b *testing.B, op func() error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpu, start := cpuTime(b), time.Now()
	for time.Since(start) < turn {
		for range 16 {
			if err := op(); err != nil {
				b.Fatal(err)
			}
			c.ops++
		}
		runtime.Gosched() // or, on one core, stragglers pile up behind the caller
	}
	c.wall += float64(time.Since(start))
	c.cpu += float64(cpuTime(b) - cpu)
	runtime.ReadMemStats(&after)
	c.allocs += float64(after.Mallocs - before.Mallocs)
	c.bytes += float64(after.TotalAlloc - before.TotalAlloc)
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
