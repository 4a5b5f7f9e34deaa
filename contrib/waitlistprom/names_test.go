package waitlistprom_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/internal/watch/watchtest"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

func TestLabels_UseEachListsNamesUnlessTheAdapterHasItsOwn(t *testing.T) {
	peers := func(opts waitlistprom.Options) map[string]bool {
		m := waitlistprom.New(opts)
		for _, name := range []string{"fra", "lon"} { // both have the id 1
			list := waitlist.New[int](m.Instrument(waitlist.Options{Name: "writes", TrackPeers: true, PeerName: waitlist.NewRoster(name).Label}))
			waitlistprom.Watch(m, list)
			require.NoError(t, list.Add(1, waitlist.All(1), func(waitlist.Outcome[int]) {}))
			list.Nack(1, 1, errors.New("disk full"))
		}
		families, err := registry(t, m).Gather()
		require.NoError(t, err)
		found := map[string]bool{}
		for _, family := range families {
			for _, metric := range family.GetMetric() {
				for _, label := range metric.GetLabel() {
					if label.GetName() == "peer" {
						found[label.GetValue()] = true
					}
				}
			}
		}
		return found
	}
	require.Equal(t, map[string]bool{"fra": true, "lon": true}, peers(waitlistprom.Options{}))
	require.Equal(t, map[string]bool{"ams": true}, peers(waitlistprom.Options{PeerName: waitlist.NewRoster("ams").Label}))
}

func TestLabels_UseAPeerNameThatIsSetAfterInstrument(t *testing.T) {
	first, second := waitlistprom.New(waitlistprom.Options{}), waitlistprom.New(waitlistprom.Options{})
	for _, before := range []func(waitlist.PeerID) string{nil, waitlist.NewRoster("replaced").Label} {
		opts := second.Instrument(first.Instrument(waitlist.Options{Name: "writes", PeerName: before}))

		opts.PeerName = waitlist.NewRoster("fra").Label
		list := waitlist.New[int](opts)
		require.NoError(t, list.Add(1, waitlist.All(1), func(waitlist.Outcome[int]) {}))
		require.NoError(t, list.Close())

		opts.PeerName = waitlist.NewRoster("lon").Label // has the same id
		log := waitlist.NewWatermarkList(0, opts)
		_, err := log.SetQuorum(waitlist.All(1), nil)
		require.NoError(t, err)
		require.NoError(t, log.Add(1, func(waitlist.Outcome[int]) {}))
		require.NoError(t, log.Close())
	}
	for _, m := range []*waitlistprom.Metrics{first, second} {
		families, err := registry(t, m).Gather()
		require.NoError(t, err)
		missing := map[string]float64{}
		for _, family := range families {
			for _, metric := range family.GetMetric() {
				for _, label := range metric.GetLabel() {
					if family.GetName() == "waitlist_peer_missing_total" && label.GetName() == "peer" {
						missing[label.GetValue()] += metric.GetCounter().GetValue()
					}
				}
			}
		}
		require.Equal(t, map[string]float64{"fra": 2, "lon": 2}, missing)
	}
}

func TestListName_SumsListsAndLeavesTheWorstTheirNames(t *testing.T) {
	calls := 0
	m := waitlistprom.New(waitlistprom.Options{ListName: func(name string) string { calls++; return watchtest.Role(name) }})
	watchtest.Partitions(t, m.Instrument, func(log *watchtest.Log) { waitlistprom.Watch(m, log) })
	s := scrapeText(t, registry(t, m))
	for _, name := range s.names() {
		require.Equal(t, []string{"commits"}, s.values(name, "list"), name)
	}
	require.Equal(t, 201.0, s.value("waitlist_added_total"))
	require.Equal(t, 200.0, s.value("waitlist_wait_duration_seconds", "end", "reached"))
	require.Equal(t, []string{"commits/177"}, s.values("waitlist_worst_list_unhealthy_peers", "name"))
	require.Equal(t, 90.0, s.value("waitlist_uncommitted_age_seconds"))
	require.Equal(t, 90.0, s.value("waitlist_worst_list_uncommitted_age_seconds", "name", "commits/177"))
	require.Equal(t, 2*200, calls, "only Instrument and Watch may call ListName")
}
