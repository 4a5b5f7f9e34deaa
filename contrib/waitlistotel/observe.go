package waitlistotel

import (
	"context"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/metric"

	"github.com/waitlist-go/waitlist/contrib/internal/watch"
)

// observe creates the asynchronous instruments and the callback that feeds them.
func observe(meter metric.Meter, lists *watch.Collector, ends *ends) (_ metric.Registration, err error) {
	instruments := map[*watch.Metric]metric.Observable{}
	for _, m := range watch.Scraped {
		unit, help := metric.WithUnit(m.Unit), metric.WithDescription(m.Help)
		switch {
		case m.Kind == watch.Counter && m.Unit == "s":
			instruments[m], err = meter.Float64ObservableCounter(m.Name, unit, help)
		case m.Kind == watch.Counter:
			instruments[m], err = meter.Int64ObservableCounter(m.Name, unit, help)
		case m.Kind == watch.UpDown:
			instruments[m], err = meter.Int64ObservableUpDownCounter(m.Name, unit, help)
		default:
			instruments[m], err = meter.Float64ObservableGauge(m.Name, unit, help)
		}
		if err != nil {
			return nil, err
		}
	}
	var order order
	return meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		samples, _ := lists.Scrape()
		ends.startSeries()
		for _, series := range order.of(samples) {
			value, attrs := samples[series], attributes(series.Metric, series.Values())
			switch instrument := instruments[series.Metric].(type) {
			case metric.Int64Observable:
				o.ObserveInt64(instrument, int64(value), attrs)
			case metric.Float64Observable:
				o.ObserveFloat64(instrument, value, attrs)
			}
		}
		return nil
	}, slices.Collect(maps.Values(instruments))...)
}
