package bench

import (
	"bytes"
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

	onsetPhase   = 3 * time.Second    // from the moment the overload begins
	lastingPhase = 12 * writeDeadline // after the warm-up
)

var goodputValue = make([]byte, 100)

// throttled is a connection that delivers writes at a fixed speed. What it has not read waits in the socket's buffers.
type throttled struct {
	net.Conn
	perByte  time.Duration
	slowdown *atomic.Int64 // multiplies perByte
	busyTo   time.Time
}

func (c *throttled) Read(p []byte) (int, error) {
	const credit = 5 * time.Millisecond // makes up for oversleeping, but not for being idle
	n, err := c.Conn.Read(p[:min(len(p), 512/int(c.slowdown.Load()))])
	if earliest := time.Now().Add(-credit); c.busyTo.Before(earliest) {
		c.busyTo = earliest
	}
	c.busyTo = c.busyTo.Add(time.Duration(int64(n)*c.slowdown.Load()) * c.perByte)
	time.Sleep(time.Until(c.busyTo))
	return n, err
}

// distant is a connection whose responses are delayed, without holding up the replica.
type distant struct {
	net.Conn
	delay time.Duration
}

func (c distant) Write(responses []byte) (int, error) {
	responses = bytes.Clone(responses)
	time.AfterFunc(c.delay, func() { _, _ = c.Conn.Write(responses) }) // Read reports a broken connection
	return len(responses), nil
}

// An overload offers writes to three replicas. Its rates are multiples of replicaSpeed.
type overload struct {
	load      float64
	peak      float64 // the rate for which the limits were chosen
	roundTrip time.Duration
	slowdown  int64 // if set, the replicas become this many times slower after a second
	failover  bool  // two replicas are fast enough, and one of them dies before the measurement
}

var overloads = []overload{
	{load: 1.1, peak: 1},
	{load: 2, peak: 1},
	{load: 10, peak: 1},
	{load: 30, peak: 1},
	{load: 0.9, peak: 1, slowdown: 4},
	{load: 0.9, peak: 1, slowdown: 20},
	{load: 2, peak: 2, roundTrip: writeDeadline / 5},
	{load: 1 / 0.87, peak: 1 / 0.87, failover: true},
}

func (o overload) String() string {
	return fmt.Sprintf("load=%.3g,peak=%.3g,rtt=%v,slowdown=%d/failover=%v", o.load, o.peak, o.roundTrip, o.slowdown, o.failover)
}

// maxInFlight is the first term of the formula of docs/overload.md.
func (o overload) maxInFlight() int {
	return int(o.peak * replicaSpeed * writeDeadline.Seconds() / 4)
}

// capacity is what a needed replica serves during the measurement.
func (o overload) capacity() float64 { return 1 / float64(max(o.slowdown, 1)) }

// warmUp is long enough for an unbounded queue to outlast the deadline, and for the writes that
// were accepted before the first rejection to end.
func (o overload) warmUp() time.Duration {
	return 3*writeDeadline + time.Duration(1.2*float64(writeDeadline)/(o.load/o.capacity()-1))
}

// measure reports successes as a percentage of what a replica can serve. "%goodput" covers the
// lastingPhase. "%goodput-first-3s" covers the onsetPhase, which begins when the load starts, the
// replicas slow down or a replica dies. The two phases may overlap.
func (o overload) measure(b *testing.B, start startNode) {
	var first net.Conn
	var slowdown atomic.Int64
	slowdown.Store(1)
	write := nodeShape{timeout: writeDeadline, throttle: func(replica int, conn net.Conn) net.Conn {
		if replica == 0 {
			first = conn
		}
		if o.failover && replica < 2 {
			return conn
		}
		if o.roundTrip > 0 {
			conn = distant{conn, o.roundTrip}
		}
		return &throttled{Conn: conn, slowdown: &slowdown, perByte: time.Second / time.Duration(replicaSpeed*wire.Write{Value: goodputValue}.Size())}
	}}.start(b, start)

	var writers sync.WaitGroup
	defer writers.Wait()
	var lastID, succeeded atomic.Uint64
	offer := func(d time.Duration) {
		for began, offered := time.Now(), 0.; time.Since(began) < d; time.Sleep(time.Millisecond) {
			for due := o.load * replicaSpeed * time.Since(began).Seconds(); offered < due; offered++ {
				writers.Go(func() {
					if write(b.Context(), wire.Write{ID: lastID.Add(1), Value: goodputValue}) == nil {
						succeeded.Add(1)
					}
				})
			}
		}
	}
	// goodput counts the successes from now until d has passed, and then sends the percentage.
	goodput := func(d time.Duration) <-chan float64 {
		before, percent := succeeded.Load(), make(chan float64, 1)
		time.AfterFunc(d, func() {
			percent <- 100 * float64(succeeded.Load()-before) / (o.capacity() * replicaSpeed * d.Seconds())
		})
		return percent
	}
	if o.slowdown > 0 {
		offer(time.Second)
		slowdown.Store(o.slowdown)
		defer slowdown.Store(1)
	}
	var onset <-chan float64
	if o.failover {
		offer(o.warmUp())
		first.Close()
		onset = goodput(onsetPhase)
	} else {
		onset = goodput(onsetPhase)
		offer(o.warmUp())
	}
	lasting := goodput(lastingPhase)
	offer(lastingPhase)
	b.ReportMetric(<-lasting, "%goodput")
	b.ReportMetric(<-onset, "%goodput-first-3s")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkGoodput takes a fixed time, whatever b.N is. The replicas slow down if the machine is busy.
func BenchmarkGoodput(b *testing.B) {
	for _, o := range overloads {
		paced := pipeline.Options{Deadline: writeDeadline}
		b.Run(o.String()+"/impl=Deadline", func(b *testing.B) { o.measure(b, pipelineNode(paced)) })
		advised := pipeline.Options{MaxInFlight: o.maxInFlight(), MaxQueueTime: writeDeadline / 10}
		b.Run(o.String()+"/impl=options", func(b *testing.B) { o.measure(b, pipelineNode(advised)) })
		b.Run(o.String()+"/impl=default", func(b *testing.B) { o.measure(b, pipelineNode(pipeline.Options{})) })
		b.Run(o.String()+"/impl=plain", func(b *testing.B) { o.measure(b, handWrittenNode(false)) })
	}
}

// BenchmarkGoodputFanout is BenchmarkGoodput for a node that makes an RPC to each replica.
func BenchmarkGoodputFanout(b *testing.B) {
	for _, o := range overloads {
		b.Run(o.String()+"/impl=options", func(b *testing.B) { o.measure(b, fanoutNode(o.maxInFlight())) })
		b.Run(o.String()+"/impl=default", func(b *testing.B) { o.measure(b, fanoutNode(0)) })
	}
}
