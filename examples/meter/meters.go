package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
)

const writeTimeout = 3 * time.Second

// A node replicates writes to its peers, and exports the state of its lists. A real node has one of the two kinds of
// metrics; both are here so that you can take the one you use.
type node struct {
	peers  []*peer
	roster *waitlist.Roster[string] // maps the peers' names to the ids that the lists count
	all    waitlist.Quorum

	// writes waits for every peer, as a synchronous replica set does: one that is stuck holds up everything.
	writes *waitlist.WaitingList[string]
	// log waits for the high watermark, which a majority of the peers moves. There the stuck peer only lags, and the
	// page says how far.
	log *waitlist.WatermarkList[uint64]

	promRegistry *prometheus.Registry
	otelRegistry *prometheus.Registry // stands for a collector that is sent the metrics
	provider     *metric.MeterProvider
	otel         *waitlistotel.Metrics
}

// newNode creates the metrics and the lists that feed them.
func newNode(peers ...string) (*node, error) {
	n := &node{roster: waitlist.NewRoster(peers...), promRegistry: prometheus.NewRegistry(), otelRegistry: prometheus.NewRegistry()}
	for _, name := range peers {
		n.peers = append(n.peers, newPeer(name))
	}

	prom := waitlistprom.New(waitlistprom.Options{})
	n.promRegistry.MustRegister(prom, collectors.NewGoCollector())

	reader, err := exporter.New(exporter.WithRegisterer(n.otelRegistry))
	if err != nil {
		return nil, err
	}
	n.provider = metric.NewMeterProvider(metric.WithReader(reader)) // or an OTLP exporter's reader
	n.otel, err = waitlistotel.New(waitlistotel.Options{MeterProvider: n.provider})
	if err != nil {
		return nil, err
	}

	instrument := func(opts waitlist.Options) waitlist.Options {
		opts.PeerName = n.roster.Label // for errors, the page and both kinds of metrics
		return prom.Instrument(n.otel.Instrument(opts))
	}
	n.writes = waitlist.New[string](instrument(waitlist.Options{Name: "writes", Timeout: writeTimeout, TrackPeers: true}))
	n.log = waitlist.NewWatermarkList[uint64](0, instrument(waitlist.Options{Name: "log", Timeout: writeTimeout}))
	ids := n.roster.IDs(peers...)
	n.all = waitlist.All(ids...)
	_, _ = n.log.SetQuorum(waitlist.Majority(ids...), nil) // cannot fail: the quorum is valid, and no peer is behind yet

	// The lists' statistics are read on each scrape.
	waitlistprom.Watch(prom, n.writes)
	waitlistprom.Watch(prom, n.log)
	waitlistotel.Watch(n.otel, n.writes)
	waitlistotel.Watch(n.otel, n.log)
	return n, nil
}

// pages returns the node's routes, which have no authentication.
func (n *node) pages() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/debug/waitlist", debug.Handler(debug.List("writes", n.writes), debug.List("log", n.log)))
	mux.Handle("/metrics", promhttp.HandlerFor(n.promRegistry, promhttp.HandlerOpts{}))
	mux.Handle("/otel", promhttp.HandlerFor(n.otelRegistry, promhttp.HandlerOpts{}))
	mux.Handle("/{$}", http.RedirectHandler("/debug/waitlist", http.StatusFound))
	return mux
}

// put replicates one write: park, then send. A real node would reply to its client in the callbacks.
func (n *node) put(index uint64) {
	w := write{fmt.Sprintf("account-%d@%d", rand.IntN(1000), index), index}
	client := waitlist.Note(fmt.Sprintf("client %d", rand.IntN(20)))
	if n.writes.Add(w.key, n.all, func(waitlist.Outcome[string]) {}, client) != nil {
		return // rejected, so nothing is sent; Stats.Refused counts it
	}
	n.log.Appended(index)
	// An error would come from a closed list only: its owner stops the load first.
	_ = n.log.Add(index, func(waitlist.Outcome[uint64]) {}, client)
	for _, p := range n.peers {
		p.send(w)
	}
}

// ack records a peer's response to a write.
func (n *node) ack(peer string, w write) {
	id := n.roster.ID(peer)
	n.writes.Ack(w.key, id)
	n.log.Ack(w.index, id)
}

// closeLists aborts what is still parked, and waits for the callbacks.
func (n *node) closeLists() error {
	err := errors.Join(n.writes.Close(), n.log.Close())
	<-n.writes.Done()
	<-n.log.Done()
	return err
}

// closeMetrics ends the export to OpenTelemetry.
func (n *node) closeMetrics() error {
	return errors.Join(n.otel.Close(), n.provider.Shutdown(context.Background()))
}

func (n *node) summary() string {
	s := n.writes.Stats()
	return fmt.Sprintf("%d writes: %d reached, %d timed out, %d rejected before they were sent, %d aborted by shutdown",
		s.Added, s.Reached, s.TimedOut, s.Refused, s.Closed)
}
