package waitlistotel_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

func TestBounds_PeersAndListsBeyondTheBoundAreOther(t *testing.T) {
	m, reader := meter(t, waitlistotel.Options{MaxPeers: 3, MaxLists: 2})
	for key := range 300 {
		list := watched[int](m, waitlist.Options{Name: fmt.Sprint("list", key)})
		peer := waitlist.PeerID(key)
		require.NoError(t, list.Add(key, waitlist.All(peer, peer+1_000_000), drop))
		if key%2 == 0 {
			list.Nack(key, peer, nil)
		} else {
			list.Fail(key, nil)
		}
	}
	c := collect(t, reader)
	for _, name := range []string{"waitlist.peer.decided", "waitlist.peer.missing", "waitlist.peer.refused"} {
		require.LessOrEqual(t, len(c.values(name, "peer")), 4, name)
		require.Contains(t, c.values(name, "peer"), "other", name)
	}
	for _, name := range c.names() {
		if strings.HasPrefix(name, "waitlist.worst_list.") {
			require.Len(t, c.values(name, "name"), 10, name)
		}
		require.Subset(t, []string{"list0", "list1", "other"}, c.values(name, "list"), name)
	}
	require.EqualValues(t, 298, c["waitlist.added list=other"])
}

// brokenProvider makes meters that refuse every instrument of one name.
type brokenProvider struct {
	noop.MeterProvider
	name string
}

type brokenMeter struct {
	noop.Meter
	name string
}

func (p brokenProvider) Meter(string, ...metric.MeterOption) metric.Meter {
	return brokenMeter{name: p.name}
}

var errBroken = errors.New("no such instrument")

func (m brokenMeter) refuse(name string) error {
	if name == m.name {
		return errBroken
	}
	return nil
}

func (m brokenMeter) Int64Counter(name string, _ ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	return noop.Int64Counter{}, m.refuse(name)
}

func (m brokenMeter) Int64ObservableCounter(name string, _ ...metric.Int64ObservableCounterOption) (metric.Int64ObservableCounter, error) {
	return noop.Int64ObservableCounter{}, m.refuse(name)
}

func (m brokenMeter) RegisterCallback(metric.Callback, ...metric.Observable) (metric.Registration, error) {
	return noop.Registration{}, m.refuse("callback")
}

func TestNew_ReturnsTheErrorOfAnInstrument(t *testing.T) {
	for _, name := range []string{"waitlist.peer.missing", "waitlist.joined", "callback"} {
		_, err := waitlistotel.New(waitlistotel.Options{MeterProvider: brokenProvider{name: name}})
		require.ErrorIs(t, err, errBroken, name)
	}
	_, err := waitlistotel.New(waitlistotel.Options{MeterProvider: brokenProvider{}})
	require.NoError(t, err)
}

func TestNew_NegativeBoundPanicsNamingTheField(t *testing.T) {
	require.PanicsWithValue(t, "waitlistotel: Options.MaxPeers is negative: -1", func() {
		_, _ = waitlistotel.New(waitlistotel.Options{MaxPeers: -1})
	})
	require.PanicsWithValue(t, "waitlistotel: Options.MaxLists is negative: -2", func() {
		_, _ = waitlistotel.New(waitlistotel.Options{MaxLists: -2})
	})
}

func TestNew_CountersStartAtZeroUnderAGlobalProviderThatIsSetLater(t *testing.T) {
	m, err := waitlistotel.New(waitlistotel.Options{})
	require.NoError(t, err)
	list := watched[int](m, waitlist.Options{Name: "writes"})
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	list.Ack(1, 1)

	otel.SetMeterProvider(globalProvider)
	c := collect(t, globalReader)
	require.Contains(t, c, "waitlist.request_errors list=writes")
	require.Contains(t, c, "waitlist.peer.refused list=writes peer=1")
	require.NoError(t, m.Close())
}

// A process has one global provider, however often the test runs.
var (
	globalReader   = sdkmetric.NewManualReader()
	globalProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(globalReader))
)

func TestNew_EmptyBucketsSuitSeconds(t *testing.T) {
	m, reader := meter(t, waitlistotel.Options{Buckets: []float64{}})
	list := watched[int](m, waitlist.Options{})
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	list.Ack(1, 1)
	var bounds []float64
	for _, m := range read(t, reader).Metrics {
		if h, ok := m.Data.(metricdata.Histogram[float64]); ok {
			bounds = h.DataPoints[0].Bounds
		}
	}
	require.Subset(t, bounds, []float64{0.001, 30})
}

func TestNew_RejectsBucketsThatDoNotIncrease(t *testing.T) {
	_, err := waitlistotel.New(waitlistotel.Options{Buckets: []float64{.1, 1, 1, 10}})
	require.EqualError(t, err, "waitlistotel: Options.Buckets is not strictly increasing: 1 at index 2")
}

func TestForget_FreesTheNameAndSeriesStayBounded(t *testing.T) {
	m, reader := meter(t, waitlistotel.Options{MaxLists: 2})
	var c collected
	for i := range 10 {
		list := waitlist.New[int](m.Instrument(waitlist.Options{Name: fmt.Sprint(i)}))
		forget := waitlistotel.Watch(m, list)
		require.NoError(t, list.Add(1, waitlist.All(1), drop))
		list.Ack(1, 1)
		c = collect(t, reader)
		forget()
	}
	require.Equal(t, []string{"8", "9"}, c.values("waitlist.parked", "list"))
	require.Equal(t, []string{"0", "1", "other"}, c.values("waitlist.added", "list"))
	require.Equal(t, []string{"0", "1", "other"}, c.values("waitlist.wait.duration", "list"))
}
