package bench

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist/bench/wire"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	replicaSpeed  = 2000 // writes a second
	writeDeadline = time.Second / 2

	// The first phase lets a queue build up, and the second is measured.
	goodputPhase = 12 * writeDeadline
)

var goodputValue = make([]byte, 100)

// throttled is a connection that delivers writes at a fixed speed. What it has not read waits in the socket's buffers.
type throttled struct {
	net.Conn
	perByte time.Duration
	busyTo  time.Time
}

func (c *throttled) Read(p []byte) (int, error) {
	const credit = 5 * time.Millisecond // makes up for oversleeping, but not for being idle
	n, err := c.Conn.Read(p[:min(len(p), 512)])
	if earliest := time.Now().Add(-credit); c.busyTo.Before(earliest) {
		c.busyTo = earliest
	}
	c.busyTo = c.busyTo.Add(time.Duration(n) * c.perByte)
	time.Sleep(time.Until(c.busyTo))
	return n, err
}

// An overload offers writes at a multiple of replicaSpeed. With failover, the first two replicas are fast enough for that,
// and the first dies before the measurement.
type overload struct {
	load     float64
	failover bool
}

// measure reports the successes of the second phase, as a percentage of what a replica can serve.
func (o overload) measure(b *testing.B, start startNode) {
	var first net.Conn
	write := nodeShape{timeout: writeDeadline, throttle: func(replica int, conn net.Conn) net.Conn {
		if replica == 0 {
			first = conn
		}
		if o.failover && replica < 2 {
			return conn
		}
		return &throttled{Conn: conn, perByte: time.Second / time.Duration(replicaSpeed*wire.Write{Value: goodputValue}.Size())}
	}}.start(b, start)

	var writers sync.WaitGroup
	defer writers.Wait()
	var lastID, succeeded atomic.Uint64
	phase := func() {
		for began, offered := time.Now(), 0.; time.Since(began) < goodputPhase; time.Sleep(time.Millisecond) {
			for due := o.load * replicaSpeed * time.Since(began).Seconds(); offered < due; offered++ {
				writers.Go(func() {
					if write(b.Context(), wire.Write{ID: lastID.Add(1), Value: goodputValue}) == nil {
						succeeded.Add(1)
					}
				})
			}
		}
	}
	if phase(); o.failover {
		first.Close()
	}
	succeeded.Store(0)
	phase()
	b.ReportMetric(100*float64(succeeded.Load())/(replicaSpeed*goodputPhase.Seconds()), "%goodput")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkGoodput takes a fixed time, whatever b.N is. The replicas slow down if the machine is busy.
func BenchmarkGoodput(b *testing.B) {
	advised := pipeline.Options{MaxInFlight: int(replicaSpeed * writeDeadline / time.Second / 10), MaxQueueTime: writeDeadline / 10}
	for _, o := range []overload{{load: 1.1}, {load: 2}, {load: 10}, {load: 1 / 0.87, failover: true}} {
		name := fmt.Sprintf("load=%.3g/failover=%v/impl=", o.load, o.failover)
		b.Run(name+"options", func(b *testing.B) { o.measure(b, pipelineNode(advised)) })
		b.Run(name+"default", func(b *testing.B) { o.measure(b, pipelineNode(pipeline.Options{})) })
		b.Run(name+"plain", func(b *testing.B) { o.measure(b, handWrittenNode(false)) })
	}
}
