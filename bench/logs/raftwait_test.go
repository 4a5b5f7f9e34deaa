package logs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/raftwait"
)

// node is a process that has a replica of many Raft logs.
type node struct {
	host // only for its adapter and its page
	open func() replica
	logs []raftLog

	// queue leads to the goroutine that plays Raft. It is never closed, since a shared question can
	// be asked after its reads have returned.
	queue chan message
}

type raftLog struct {
	replica
	applied atomic.Uint64
	ask     func(id uint64) // belongs to the log, since other reads may share the question
}

// newNode returns a node without logs. impl is "etcd", "raftwait", or "watched", which is raftwait
// with Prometheus and the debug page.
func newNode(tb testing.TB, impl string) *node {
	n := &node{queue: make(chan message, 4*mostCallers)}
	if impl == "etcd" {
		n.open = (&etcdHost{byID: wait.New(), stopped: tb.Context()}).open
		return n
	}
	opts := raftwait.Options{Timeout: requestTimeout, MaxWrites: 100_000, MaxReads: 100_000}
	metrics := waitlistprom.New(waitlistprom.Options{})
	if impl == "watched" {
		n.adapter, opts.Instrument = prometheusOf(metrics), metrics.Instrument
	}
	h := raftwait.NewHost[uint64](opts)
	tb.Cleanup(func() { h.Close() })
	if impl == "watched" {
		for _, list := range h.Lists() {
			waitlistprom.Watch(metrics, list)
			n.page.Add(debug.List("", list))
		}
	}
	n.open = func() replica { return h.Open("shard", 1, firstIndex) }
	return n
}

const mostCallers = 10_000

// firstIndex is high enough that an index in an interface is allocated, as on a real log.
const firstIndex = 1000

func (n *node) makeLogs(logs int) {
	n.logs = make([]raftLog, logs)
	for i := range n.logs {
		log := &n.logs[i]
		log.ask = func(id uint64) { n.queue <- message{log, id} }
	}
}

func (n *node) openAll() {
	for i := range n.logs {
		n.logs[i].replica = n.open()
		n.logs[i].Observe(raftwait.State{Term: 1, Leader: 1, Commit: firstIndex})
		n.logs[i].applied.Store(firstIndex)
		n.logs[i].Applied(1, firstIndex)
	}
}

func startNode(tb testing.TB, impl string, logs int) *node {
	n := newNode(tb, impl)
	n.makeLogs(logs)
	n.openAll()
	return n
}

// apply commits and applies the next entry, which has the command with this id.
func (l *raftLog) apply(id uint64) {
	index := l.applied.Add(1)
	l.Observe(raftwait.State{Term: 1, Leader: 1, Commit: index})
	l.Complete(id, index)
	l.Applied(1, index)
}

// message goes from a caller to the goroutine that plays Raft.
type message struct {
	log   *raftLog
	value uint64
}

// caller makes one request after another. Its functions are made once, so that a request's
// allocations are those of the implementation.
type caller struct {
	log           *raftLog
	spread        uint64 // of the indexes of Waits
	send          func(value uint64)
	submit, watch func(context.Context, uint64) error
}

func newCaller(queue chan<- message, spread int) *caller {
	c := &caller{spread: uint64(spread)}
	c.send = func(value uint64) { queue <- message{c.log, value} }
	c.submit = func(_ context.Context, id uint64) error { c.send(id); return nil }
	c.watch = func(ctx context.Context, id uint64) error {
		select {
		case queue <- message{c.log, id}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return c
}

// A raftRequest is what a caller does, and how Raft responds.
type raftRequest struct {
	name    string
	call    func(context.Context, *caller) error
	respond func(l *raftLog, value uint64)
}

func callRead(ctx context.Context, c *caller) error { return c.log.Read(ctx, c.log.ask) }

var raftRequests = []raftRequest{
	{"write", func(ctx context.Context, c *caller) error {
		_, err := c.log.Propose(ctx, c.submit)
		return err
	}, (*raftLog).apply},
	{"watchingWrite", func(ctx context.Context, c *caller) error { // as with raft.Node
		_, err := c.log.Propose(ctx, c.watch)
		return err
	}, (*raftLog).apply},
	{"read", callRead, func(l *raftLog, id uint64) { l.ReadIndex(id, l.applied.Load()) }},
	{"waitingRead", callRead, func(l *raftLog, id uint64) {
		index := l.applied.Add(1)
		l.ReadIndex(id, index)
		l.Applied(1, index)
	}},
	{"wait", func(ctx context.Context, c *caller) error {
		index := c.log.applied.Load() + 1 + rand.Uint64N(c.spread)
		c.send(index)
		return c.log.Wait(ctx, index)
	}, func(l *raftLog, index uint64) {
		if index > l.applied.Load() {
			l.applied.Store(index)
			l.Applied(1, index)
		}
	}},
}

// serve has the callers make this many requests in all, each on a random log. It returns how many
// messages Raft has got for them.
func (n *node) serve(tb testing.TB, request raftRequest, callers, requests int) (messages int) {
	var raft, running sync.WaitGroup
	raft.Go(func() {
		for m := <-n.queue; m.log != nil; m = <-n.queue {
			messages++
			request.respond(m.log, m.value)
		}
	})
	for i := range callers {
		running.Go(func() {
			ctx, cancel := context.WithCancel(context.Background()) // as a handler has
			defer cancel()
			c := newCaller(n.queue, callers)
			for range (requests + i) / callers {
				c.log = &n.logs[rand.IntN(len(n.logs))]
				if err := request.call(ctx, c); err != nil {
					tb.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	n.queue <- message{}
	raft.Wait()
	return messages
}

// eachNode runs a benchmark with each number of logs, and each of the implementations.
func eachNode(b *testing.B, name string, impls []string, run func(*testing.B, *node)) {
	for _, logs := range []int{1, 20_000} {
		for _, impl := range impls {
			b.Run(fmt.Sprintf("%s/logs=%d/impl=%s", name, logs, impl), func(b *testing.B) {
				n := startNode(b, impl, logs)
				b.ReportAllocs()
				b.ResetTimer()
				run(b, n)
			})
		}
	}
}

var allNodes = []string{"etcd", "raftwait", "watched"}

func BenchmarkRaftRequest(b *testing.B) {
	for _, request := range raftRequests {
		for _, callers := range []int{1, 64, mostCallers} {
			eachNode(b, fmt.Sprintf("%s/callers=%d", request.name, callers), allNodes, func(b *testing.B, n *node) {
				messages := n.serve(b, request, callers, b.N)
				b.ReportMetric(float64(messages)/float64(b.N), "messages/op") // for a read, its questions
			})
		}
	}
}

// BenchmarkRaftEvent visits the logs in turn, with one event for each.
func BenchmarkRaftEvent(b *testing.B) {
	for _, event := range []struct {
		name string
		play func(n *node, l *raftLog, round uint64)
	}{
		{"foreignEntry", func(_ *node, l *raftLog, _ uint64) { l.apply(rand.Uint64()) }},
		{"election", func(_ *node, l *raftLog, round uint64) {
			l.Observe(raftwait.State{Term: round + 2})
			l.Observe(raftwait.State{Term: round + 2, Leader: 2})
			l.Applied(round+2, l.applied.Add(1))
		}},
		{"reopen", func(n *node, l *raftLog, _ uint64) {
			must(l.Close())
			l.replica = n.open()
			l.Observe(raftwait.State{Term: 1, Leader: 1})
		}},
	} {
		eachNode(b, event.name, allNodes, func(b *testing.B, n *node) {
			for i := range b.N {
				event.play(n, &n.logs[i%len(n.logs)], uint64(i/len(n.logs)))
			}
		})
	}
}

// BenchmarkRaftOutage reads a host whose logs have all lost their leaders.
func BenchmarkRaftOutage(b *testing.B) {
	for _, format := range []string{"scrape", "html", "text", "json"} {
		eachNode(b, format, []string{"watched"}, func(b *testing.B, n *node) {
			for i := range n.logs {
				n.logs[i].Observe(raftwait.State{Term: 1})
			}
			for b.Loop() {
				if format == "scrape" {
					n.adapter.scrape()
				} else {
					n.view(format)
				}
			}
		})
	}
}

// bytesPerReplica returns the live heap of an idle replica that has served each kind of request.
func bytesPerReplica(tb testing.TB, impl string) float64 {
	const logs = 20_000
	n := newNode(tb, impl)
	n.makeLogs(logs)
	before := liveHeap()
	n.openAll()
	for _, request := range raftRequests {
		n.serve(tb, request, 8, 4*logs)
	}
	if n.adapter != nil {
		n.adapter.scrape()
		n.view("html")
	}
	return (liveHeap() - before) / float64(len(n.logs))
}

func BenchmarkRaftMemory(b *testing.B) {
	for _, impl := range allNodes {
		b.Run("impl="+impl, func(b *testing.B) {
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(bytesPerReplica(b, impl), "idle-B/log")
		})
	}
}

func TestRaftwait_BytesOfAnIdleReplica(t *testing.T) {
	assert.LessOrEqual(t, bytesPerReplica(t, "watched"), 340.0)
}

func TestRaftwait_AllocationsOfARequest(t *testing.T) {
	const requests = 20_000
	limits := map[string]float64{"write": 2, "watchingWrite": 6, "read": 2, "waitingRead": 2, "wait": 1}
	for _, request := range raftRequests {
		n := startNode(t, "watched", 100)
		allocations := testing.AllocsPerRun(1, func() { n.serve(t, request, 8, requests) })
		assert.Less(t, allocations/requests, limits[request.name]+0.5, request.name)
	}
}
