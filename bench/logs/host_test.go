package logs

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
)

type list = debug.Source[int64]

// adapter is one of the metrics adapters, with a reader.
type adapter struct {
	instrument func(waitlist.Options) waitlist.Options
	watch      func(list) (forget func())
	scrape     func()
}

func newPrometheus() *adapter { return prometheusOf(waitlistprom.New(waitlistprom.Options{})) }

func prometheusOf(metrics *waitlistprom.Metrics) *adapter {
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics)
	return &adapter{
		instrument: metrics.Instrument,
		watch:      func(l list) func() { return waitlistprom.Watch[int64](metrics, l) },
		scrape:     func() { _, err := registry.Gather(); must(err) },
	}
}

func newOpenTelemetry() *adapter {
	reader := sdkmetric.NewManualReader()
	metrics, err := waitlistotel.New(waitlistotel.Options{MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))})
	must(err)
	return &adapter{
		instrument: metrics.Instrument,
		watch:      func(l list) func() { return waitlistotel.Watch[int64](metrics, l) },
		scrape:     func() { must(reader.Collect(context.Background(), new(metricdata.ResourceMetrics))) },
	}
}

// host leads many logs. With an adapter, it also has the debug page.
type host struct {
	impl    impl
	adapter *adapter // may be nil
	page    debug.Registry
	clock   *waitlist.FakeClock

	quorums [][]waitlist.PeerID // the logs take these in turn
	dead    waitlist.PeerID     // it acks nothing; 0: none
	logs    []leader
	leave   []func() // for the adapter and the page
	acked   int64    // by every member that is alive
	last    int64
}

// newHost returns a host that leads nothing yet. It is the peer 1, and a member of every log.
func newHost(impl impl, adapter *adapter, logs, members int) *host {
	h := &host{impl: impl, adapter: adapter, clock: waitlist.NewFakeClock(time.Unix(1e9, 0))}
	h.logs, h.leave = make([]leader, logs), make([]func(), 0, 2*logs)
	h.page.Add(debug.Clock(h.clock))
	followers := members + 1
	for first := range followers {
		quorum := []waitlist.PeerID{1}
		for i := range members - 1 {
			quorum = append(quorum, waitlist.PeerID(2+(first+i)%followers))
		}
		h.quorums = append(h.quorums, quorum)
	}
	return h
}

func (h *host) members(log int) []waitlist.PeerID { return h.quorums[log%len(h.quorums)] }

func (h *host) options(opts waitlist.Options) waitlist.Options {
	opts.Name, opts.Clock = "commits", h.clock
	if h.adapter == nil {
		return opts
	}
	return h.adapter.instrument(opts)
}

func (h *host) watch(l list) {
	if h.adapter != nil {
		h.leave = append(h.leave, h.adapter.watch(l), h.page.Add(debug.List("", l)))
	}
}

func (h *host) lead() {
	h.acked, h.last = 0, 0
	for i := range h.logs {
		h.logs[i] = h.impl(h, h.members(i))
	}
}

func (h *host) stepDown() {
	for _, l := range h.logs {
		l.close()
	}
	for _, leave := range h.leave {
		leave()
	}
	h.leave = h.leave[:0]
}

func (h *host) park(writes int64) {
	for _, l := range h.logs {
		for i := range writes {
			l.park(h.last + 1 + i)
		}
	}
	h.last += writes
}

func (h *host) ack() {
	for i, l := range h.logs {
		for _, peer := range h.members(i) {
			if peer != h.dead {
				l.ack(h.acked+1, h.last, peer)
			}
		}
		if l.parked() != 0 {
			panic("a request is still parked")
		}
	}
	h.acked = h.last
}

func (h *host) view(format string) {
	w := httptest.NewRecorder()
	h.page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?format="+format, nil))
	if w.Code != http.StatusOK {
		panic(w.Body.String())
	}
}

// busyWrites is how many writes a busy log has between two scrapes.
const busyWrites = 6

// live runs for five minutes, with a scrape every 15 seconds and a page view every minute.
func (h *host) live(writes int64) {
	for step := range 20 {
		if writes > 0 {
			h.park(writes)
			h.ack()
		}
		h.clock.Advance(15 * time.Second)
		if h.adapter == nil {
			continue
		}
		h.adapter.scrape()
		if step%4 == 0 {
			h.view("html")
		}
	}
}

// bytesPerLog returns the live heap of a log that has been busy for five minutes and has requests
// parked, and of the same log after five idle minutes.
func (h *host) bytesPerLog() (busy, idle float64) {
	before := liveHeap()
	h.lead()
	defer h.stepDown()
	h.live(busyWrites)
	h.park(busyWrites)
	busy = (liveHeap() - before) / float64(len(h.logs))
	h.ack()
	h.live(0)
	return busy, (liveHeap() - before) / float64(len(h.logs))
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // it takes two collections to empty a sync.Pool
	return float64(memStats().HeapAlloc)
}

func memStats() (m runtime.MemStats) {
	runtime.ReadMemStats(&m)
	return m
}
