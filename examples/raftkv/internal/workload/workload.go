// Package workload runs clients against a cluster and records their history.
package workload

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/report"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A Workload is an even mix of reads and writes on a few keys. Each written value is unique.
type Workload struct {
	addrs   []string
	clients int
	Ops     int
	Limit   time.Duration // for one attempt

	finished atomic.Int64
}

const keys = 64

// New returns a workload for the nodes at addrs. An attempt that takes limit counts as hung.
func New(addrs []string, clients, ops int, limit time.Duration) *Workload {
	return &Workload{addrs: addrs, clients: clients, Ops: ops, Limit: limit}
}

// Await waits until n operations have completed.
func (w *Workload) Await(ctx context.Context, n int) error {
	return retry.Until(ctx, 5*time.Minute, fmt.Sprint(n, " operations are done"), func() bool { return w.finished.Load() >= int64(n) })
}

// Run does all operations and returns them, in no order.
func (w *Workload) Run(ctx context.Context) ([]Operation, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	shared := NewHTTPClient(w.clients)
	defer shared.CloseIdleConnections()

	began := time.Now()
	histories := make([][]Operation, w.clients)
	var started atomic.Int64
	var wg sync.WaitGroup
	for i := range w.clients {
		wg.Go(func() {
			c := &Client{Http: shared, Addrs: w.addrs, target: i % len(w.addrs), Limit: w.Limit}
			for n := int(started.Add(1)); n <= w.Ops; n = int(started.Add(1)) {
				op := Operation{Client: i, Put: rand.N(2) == 0, Key: fmt.Sprint("key", rand.N(keys))}
				if op.Put {
					op.Value = fmt.Sprintf("value %d of client %d", n, i)
				} else {
					c.target = rand.N(len(w.addrs)) // any node will do
				}
				if err := c.Do(ctx, began, &op); err != nil {
					cancel(err)
					return
				}
				histories[i] = append(histories[i], op)
				w.finished.Add(1)
			}
		})
	}
	wg.Wait()
	return slices.Concat(histories...), context.Cause(ctx)
}

// PrintLatency summarizes a history.
func PrintLatency(out io.Writer, history []Operation) {
	var last time.Duration
	unknown := 0
	took := make(map[bool][]time.Duration) // by whether it was a write
	for _, op := range history {
		last = max(last, op.End)
		if op.Outcome == OutcomeUnknown {
			unknown++
		} else {
			took[op.Put] = append(took[op.Put], op.End-op.Call)
		}
	}
	fmt.Fprintf(out, "%d operations in %v: %d answered, %d writes with unknown outcome\n",
		len(history), last.Round(time.Millisecond), len(history)-unknown, unknown)
	for put, what := range map[bool]string{true: "writes", false: "reads"} {
		if d := took[put]; len(d) > 0 {
			fmt.Fprintf(out, "%d %s, from the first attempt to the answer: median %v, p99 %v\n", len(d), what,
				report.Percentile(d, 50), report.Percentile(d, 99))
		}
	}
}
