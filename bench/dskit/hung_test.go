//go:build unix

package dskit

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// BenchmarkHungPeer makes 200,000 calls to three peers, one of which never responds. It reports the growth in goroutines,
// and in heap and stacks, halfway and at the end. No timeout frees anything meanwhile.
func BenchmarkHungPeer(b *testing.B) {
	peers, _ := cluster(3)
	get := func(ctx context.Context, peer string) (int, error) {
		if peer == peers[0] {
			<-ctx.Done()
		}
		return 1, ctx.Err()
	}
	for _, limit := range []int{1_000, 10_000} {
		b.Run(fmt.Sprint("MaxStragglers=", limit), func(b *testing.B) {
			for b.Loop() {
				g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: time.Hour}, MaxStragglers: limit})
				c := call(b.Context(), g, peers, get, fanout.Options[string, int]{})
				goroutines, memory := runtime.NumGoroutine(), liveMiB()
				for _, calls := range []string{"100k", "200k"} {
					for range 100_000 {
						if err := c.op(); err != nil {
							b.Fatal(err)
						}
					}
					b.ReportMetric(liveMiB()-memory, "MiB@"+calls)
					b.ReportMetric(float64(runtime.NumGoroutine()-goroutines), "goroutines@"+calls)
				}
				g.List().Close()
				<-g.List().Done()
			}
		})
	}
}

func liveMiB() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc+stats.StackInuse) / (1 << 20)
}
