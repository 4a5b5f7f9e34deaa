package logs

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
)

// eachSize runs a benchmark with each number of logs and members.
func eachSize(b *testing.B, name string, run func(b *testing.B, logs, members int)) {
	for _, logs := range []int{2000, 20_000} {
		for _, members := range []int{3, 5} {
			b.Run(fmt.Sprintf("%s/logs=%d/members=%d", name, logs, members), func(b *testing.B) { run(b, logs, members) })
		}
	}
}

// measure reports the time and the garbage of op, for each log. It calls prepare before each op.
func (h *host) measure(b *testing.B, prepare, op func()) {
	var garbage uint64
	runtime.GC()
	for b.Loop() {
		b.StopTimer()
		prepare()
		before := memStats().TotalAlloc
		b.StartTimer()
		op()
		b.StopTimer()
		garbage += memStats().TotalAlloc - before
		b.StartTimer()
	}
	logs := float64(b.N * len(h.logs))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(b.Elapsed())/logs, "ns/log")
	b.ReportMetric(float64(garbage)/logs, "garbage-B/log")
}

func nothing() {}

// eachKind runs a benchmark for each implementation, and for the library's with Prometheus too.
func eachKind(b *testing.B, run func(b *testing.B, h *host)) {
	for _, name := range []string{"watermark", "keyed", "etcd", "slice"} {
		eachSize(b, "impl="+name+"/watched=false", func(b *testing.B, logs, members int) {
			run(b, newHost(impls[name], nil, logs, members))
		})
	}
	for _, name := range []string{"watermark", "keyed"} {
		eachSize(b, "impl="+name+"/watched=true", func(b *testing.B, logs, members int) {
			run(b, newHost(impls[name], newPrometheus(), logs, members))
		})
	}
}

func BenchmarkMemory(b *testing.B) {
	eachKind(b, func(b *testing.B, h *host) {
		busy, idle := h.bytesPerLog()
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(busy, "busy-B/log")
		b.ReportMetric(idle, "idle-B/log")
	})
}

// BenchmarkTerm ends a term on every log, and begins the next, which gets one write.
func BenchmarkTerm(b *testing.B) {
	eachKind(b, func(b *testing.B, h *host) {
		h.lead()
		h.measure(b, nothing, func() {
			h.stepDown()
			h.lead()
			h.park(1)
			h.ack()
		})
	})
}

// BenchmarkWrite parks one request in every log, and has all members ack it.
func BenchmarkWrite(b *testing.B) {
	eachKind(b, func(b *testing.B, h *host) {
		write := func() {
			h.park(1)
			h.ack()
		}
		h.lead()
		write() // the first write allocates
		h.measure(b, nothing, write)
	})
}

// eachState measures a reader of logs that are idle, that are busy, or that are busy while one of
// the other hosts is dead.
func eachState(b *testing.B, reader string, newAdapter func() *adapter, read func(*host)) {
	for _, name := range []string{"watermark", "keyed"} {
		for _, state := range []string{"idle", "busy", "fault"} {
			eachSize(b, reader+"/impl="+name+"/state="+state, func(b *testing.B, logs, members int) {
				h := newHost(impls[name], newAdapter(), logs, members)
				if state == "fault" {
					h.dead = 2
				}
				h.lead()
				h.live(busyWrites)
				prepare := func() { h.ack(); h.park(busyWrites) }
				if state == "idle" {
					h.live(0)
					prepare = nothing
				}
				h.measure(b, prepare, func() { read(h) })
			})
		}
	}
}

func BenchmarkScrape(b *testing.B) {
	scrape := func(h *host) { h.adapter.scrape() }
	eachState(b, "adapter=prom", newPrometheus, scrape)
	eachState(b, "adapter=otel", newOpenTelemetry, scrape)
}

func BenchmarkPage(b *testing.B) {
	for _, format := range []string{"html", "text", "json"} {
		eachState(b, "format="+format, newPrometheus, func(h *host) { h.view(format) })
	}
}

func TestMemory_OfALogOfThreeMembers(t *testing.T) {
	const logs = 10_000
	busy, idle := newHost(newWatermark, nil, logs, 3).bytesPerLog()
	assert.LessOrEqual(t, max(busy, idle), 2250.0, "bytes of a log that is not watched")
	busy, idle = newHost(newWatermark, newPrometheus(), logs, 3).bytesPerLog()
	assert.LessOrEqual(t, busy, 4600.0, "bytes of a busy log with metrics and the page")
	assert.LessOrEqual(t, idle, 4000.0, "bytes of an idle log with metrics and the page")
}

func TestScrape_OfAnIdleLogMakesLittleGarbage(t *testing.T) {
	const logs = 10_000
	for name, adapter := range map[string]*adapter{"prom": newPrometheus(), "otel": newOpenTelemetry()} {
		h := newHost(newWatermark, adapter, logs, 3)
		h.lead()
		h.park(1)
		h.ack()
		adapter.scrape()
		before := memStats().TotalAlloc
		adapter.scrape()
		assert.Less(t, (memStats().TotalAlloc-before)/logs, uint64(100), name)
	}
}

// The benchmarks rely on each implementation counting acks alike.
func TestImpls_EndRequestsAtAMajority(t *testing.T) {
	for name, impl := range impls {
		h := newHost(impl, nil, 1, 5)
		h.lead()
		h.park(3)
		log, members := h.logs[0], h.members(0)
		log.ack(1, 3, members[0])
		log.ack(1, 3, members[4])
		assert.Equal(t, 3, log.parked(), name)
		log.ack(1, 2, members[2])
		assert.Equal(t, 1, log.parked(), name)
	}
}
