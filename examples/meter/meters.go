package main

import (
	"context"
	"errors"
	"net/http"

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

// meters are the node's instruments. A real node has one of the two kinds of metrics;
// both are here so that you can take the one you use.
type meters struct {
	registry *prometheus.Registry
	prom     *waitlistprom.Metrics

	otelRegistry *prometheus.Registry // stands for a collector that is sent the metrics
	provider     *metric.MeterProvider
	otel         *waitlistotel.Metrics
}

func newMeters(roster *waitlist.Roster[string]) (*meters, error) {
	m := &meters{registry: prometheus.NewRegistry(), otelRegistry: prometheus.NewRegistry()}
	m.prom = waitlistprom.New(waitlistprom.Options{PeerName: waitlistprom.RosterNames(roster)})
	m.registry.MustRegister(m.prom, collectors.NewGoCollector())
	reader, err := exporter.New(exporter.WithRegisterer(m.otelRegistry))
	if err != nil {
		return nil, err
	}
	m.provider = metric.NewMeterProvider(metric.WithReader(reader)) // or an OTLP exporter's reader
	m.otel, err = waitlistotel.New(waitlistotel.Options{MeterProvider: m.provider, PeerName: waitlistotel.RosterNames(roster)})
	return m, err
}

// instrument adds both kinds of metrics to a list's options.
func (m *meters) instrument(opts waitlist.Options) waitlist.Options {
	return m.prom.Instrument(m.otel.Instrument(opts))
}

// watch registers the lists, whose statistics are read on each scrape.
func (m *meters) watch(n *node) {
	waitlistprom.Watch(m.prom, n.writes)
	waitlistprom.Watch(m.prom, n.log)
	waitlistotel.Watch(m.otel, n.writes)
	waitlistotel.Watch(m.otel, n.log)
}

// pages returns the node's routes, which have no authentication.
func (m *meters) pages(n *node) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/debug/waitlist", debug.Handler(
		debug.List("writes", n.writes),
		debug.List("log", n.log),
		debug.Names(n.roster.Name),
	))
	mux.Handle("/metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{}))
	mux.Handle("/otel", promhttp.HandlerFor(m.otelRegistry, promhttp.HandlerOpts{}))
	mux.Handle("/{$}", http.RedirectHandler("/debug/waitlist", http.StatusFound))
	return mux
}

func (m *meters) close() error {
	return errors.Join(m.otel.Close(), m.provider.Shutdown(context.Background()))
}
