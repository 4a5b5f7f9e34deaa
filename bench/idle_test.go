//go:build unix

package bench

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// BenchmarkIdle reports the share of a core that 300 idle connections use. It takes a fixed time.
// It guards against a tick that keeps running while a connection has nothing to send.
func BenchmarkIdle(b *testing.B) {
	const period = 10 * time.Second
	for name, opts := range map[string]pipeline.Options{
		"default":      {},
		"MaxQueueTime": {MaxQueueTime: 100 * time.Millisecond},
		"Deadline":     {Deadline: time.Second},
	} {
		b.Run("impl="+name, func(b *testing.B) {
			peers := pipeline.NewPeers[int](waitlist.New[int](waitlist.Options{}), opts)
			for peer := range waitlist.PeerID(300) {
				peers.Start(peer, pipeline.Local(func(context.Context, []int) error { return nil }))
			}
			time.Sleep(time.Second)
			before := processorTime()
			time.Sleep(period)
			b.ReportMetric(100*(processorTime()-before).Seconds()/period.Seconds(), "%core")
			b.ReportMetric(0, "ns/op")
			must(peers.Shutdown(b.Context()))
		})
	}
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
