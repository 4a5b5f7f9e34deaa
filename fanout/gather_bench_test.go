//go:build unix

package fanout_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkGatherInHardship alternates an adaptive Gather in hardship with a prompt one. Both mostly wait, so it reports
// the CPU time of the process. That includes the timers of a long wait, which do not grow with the keys.
func BenchmarkGatherInHardship(b *testing.B) {
	for _, h := range append(slowdowns, allFail) {
		for _, keys := range []int{10_000, 100_000} {
			b.Run(fmt.Sprintf("%s/keys=%d", h.name, keys), func(b *testing.B) {
				prompt, sick := h.befall(keys, 2*time.Second)
				var cpu, bytes [2]float64
				rpcs := 0
				for b.Loop() {
					for i, k := range []*keyspace{prompt, sick} {
						start := cpuTime(b)
						bytes[i] += k.allocated()
						cpu[i] += (cpuTime(b) - start).Seconds()
					}
					for _, n := range sick.rpcs {
						rpcs += n
					}
				}
				n := float64(b.N)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(cpu[1]*1e3/n, "cpu-ms")
				b.ReportMetric(bytes[1]/1e6/n, "MB")
				b.ReportMetric(float64(rpcs)/n, "RPCs")
				b.ReportMetric(cpu[1]/cpu[0], "cpu-ratio")
				b.ReportMetric(bytes[1]/bytes[0], "bytes-ratio")
			})
		}
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
