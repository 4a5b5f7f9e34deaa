package waitlistotel_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

const peersPerList = 60

// crowded returns a watched list, each of whose peers has acked one request.
func crowded(t *testing.T, m *waitlistotel.Metrics, name string) *waitlist.WaitingList[int] {
	list := watched[int](m, waitlist.Options{Name: name, TrackPeers: true, Timeout: waitlist.Forever})
	askEachPeer(t, list)
	return list
}

func askEachPeer(t *testing.T, list *waitlist.WaitingList[int]) {
	for peer := range waitlist.PeerID(peersPerList) {
		require.NoError(t, list.Add(0, waitlist.All(peer+1), drop[int]))
		list.Ack(0, peer+1)
	}
}

func TestCardinalityLimit_KeepsTheSameSeriesAndUnhealthyPeers(t *testing.T) {
	m, reader := meter(t, waitlistotel.Options{})
	var lists []*waitlist.WaitingList[int]
	for i := range 10 {
		lists = append(lists, crowded(t, m, fmt.Sprint(i)))
	}
	first := collect(t, reader)
	require.Contains(t, first, "waitlist.peer.state otel.metric.overflow=true")
	require.NotContains(t, first, "waitlist.peer.state list=9 peer=60 state=down")
	require.True(t, slices.Equal(slices.Sorted(maps.Keys(first)), slices.Sorted(maps.Keys(collect(t, reader)))), "the series have changed")

	lists[9].PeerDown(60, nil)
	c := collect(t, reader)
	require.EqualValues(t, 1, c["waitlist.peer.state list=9 peer=60 state=down"])
	require.Contains(t, c, "waitlist.peer.state list=9 peer=60 state=ok")

	for _, list := range lists { // more than there is room for with all their states
		for peer := range waitlist.PeerID(peersPerList) {
			list.PeerDown(peer+1, nil)
		}
	}
	down := 0.0
	for series, value := range collect(t, reader) {
		if strings.HasSuffix(series, "state=down") {
			down += value
		}
	}
	require.EqualValues(t, len(lists)*peersPerList, down)
}

func TestCardinalityLimit_DeltasAddUp(t *testing.T) {
	reader := sdkmetric.NewManualReader(sdkmetric.WithTemporalitySelector(sdkmetric.DeltaTemporalitySelector))
	m, err := waitlistotel.New(waitlistotel.Options{
		MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader), sdkmetric.WithCardinalityLimit(100)),
	})
	require.NoError(t, err)
	var lists []*waitlist.WaitingList[int]
	var sent, exported float64
	for i := 9; i > 0; i-- { // each new list sorts before the others
		for _, list := range lists {
			askEachPeer(t, list)
		}
		lists = append(lists, crowded(t, m, fmt.Sprint(i)))
		sent += float64(len(lists) * peersPerList)
		for series, delta := range collect(t, reader) {
			if strings.HasPrefix(series, "waitlist.peer.requests ") {
				exported += delta
			}
		}
		require.Equal(t, sent, exported)
	}
}
