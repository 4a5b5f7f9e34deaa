package waitlistotel_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

// collected is what a reader collected: for each metric and set of attributes, written
// "name key=value key=value" with the keys in order, a value or how many were observed.
type collected map[string]float64

// meter makes metrics and a reader of them.
func meter(t *testing.T, opts waitlistotel.Options, views ...sdkmetric.Option) (*waitlistotel.Metrics, *sdkmetric.ManualReader) {
	reader := sdkmetric.NewManualReader()
	opts.MeterProvider = sdkmetric.NewMeterProvider(append(views, sdkmetric.WithReader(reader))...)
	m, err := waitlistotel.New(opts)
	require.NoError(t, err)
	return m, reader
}

// read collects once.
func read(t *testing.T, reader *sdkmetric.ManualReader) (scope metricdata.ScopeMetrics) {
	var all metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &all))
	require.LessOrEqual(t, len(all.ScopeMetrics), 1)
	for _, scope = range all.ScopeMetrics {
	}
	return scope
}

func collect(t *testing.T, reader *sdkmetric.ManualReader) collected {
	c := collected{}
	for _, m := range read(t, reader).Metrics {
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				c[key(m.Name, p.Attributes)] = float64(p.Value)
			}
		case metricdata.Sum[float64]:
			for _, p := range data.DataPoints {
				c[key(m.Name, p.Attributes)] = p.Value
			}
		case metricdata.Gauge[float64]:
			for _, p := range data.DataPoints {
				c[key(m.Name, p.Attributes)] = p.Value
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				c[key(m.Name, p.Attributes)] = float64(p.Count)
			}
		case metricdata.ExponentialHistogram[float64]:
			for _, p := range data.DataPoints {
				c[key(m.Name, p.Attributes)] = float64(p.Count)
			}
		default:
			t.Fatalf("%s has data of type %T", m.Name, data)
		}
	}
	return c
}

func key(name string, attributes attribute.Set) string {
	for _, kv := range attributes.ToSlice() {
		name += fmt.Sprintf(" %s=%s", kv.Key, kv.Value.String())
	}
	return name
}

// names returns the metrics that were collected.
func (c collected) names() []string {
	names := map[string]bool{}
	for k := range c {
		name, _, _ := strings.Cut(k, " ")
		names[name] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// values returns the values that an attribute of a metric has.
func (c collected) values(name, attribute string) []string {
	values := map[string]bool{}
	for k := range c {
		words := strings.Split(k, " ")
		for _, word := range words[1:] {
			if value, ok := strings.CutPrefix(word, attribute+"="); ok && words[0] == name {
				values[value] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(values))
}

func drop[K comparable](waitlist.Outcome[K]) {}

// watched makes a list that m watches.
func watched[K comparable](m *waitlistotel.Metrics, opts waitlist.Options) *waitlist.WaitingList[K] {
	list := waitlist.New[K](m.Instrument(opts))
	waitlistotel.Watch(m, list)
	return list
}
