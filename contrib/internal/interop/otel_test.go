package interop

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	promexporter "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/waitlist-go/waitlist/contrib/internal/watch/watchtest"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

// The dashboard and the alert rules of waitlistprom serve for the metrics of waitlistotel too.
func TestPrometheusExporter_TranslatesIntoTheNamesOfWaitlistprom(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	exporter, err := promexporter.New(promexporter.WithRegisterer(registry), promexporter.WithoutScopeInfo(), promexporter.WithoutTargetInfo())
	require.NoError(t, err)
	m, err := waitlistotel.New(waitlistotel.Options{MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(exporter))})
	require.NoError(t, err)
	writes, commits := watchtest.Busy(t, m.Instrument)
	waitlistotel.Watch(m, writes)
	waitlistotel.Watch(m, commits)
	waitlistotel.Watch(m, watchtest.Hedged(t))

	families, err := registry.Gather()
	require.NoError(t, err)
	names, labels := []string{}, map[string]bool{}
	for _, family := range families {
		names = append(names, family.GetName())
		for _, metric := range family.GetMetric() {
			for _, label := range metric.GetLabel() {
				labels[label.GetName()] = true
			}
		}
	}
	doc, err := os.ReadFile("../../waitlistprom/doc.go")
	require.NoError(t, err)
	want := regexp.MustCompile(`(?m)^//\t(waitlist_\w+)`).FindAllStringSubmatch(string(doc), -1)
	var wanted []string
	for _, w := range want {
		wanted = append(wanted, w[1])
	}
	require.ElementsMatch(t, wanted, names)
	require.Equal(t, map[string]bool{"list": true, "name": true, "end": true, "result": true, "state": true, "peer": true}, labels)
}
