package waitlistprom_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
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
