package debug

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

func TestPage_UsesTheListsNamesUnlessItHasItsOwn(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{PeerName: waitlist.NewRoster("fra").Label})
	list.PeerDown(1, nil)
	require.Equal(t, "fra", getJSON(t, Handler(List("writes", list)), "").Unhealthy[0].Name)
	require.Equal(t, "lon", getJSON(t, Handler(List("writes", list), Names(waitlist.NewRoster("lon").Name)), "").Unhealthy[0].Name)
}

func TestList_CopiesItsSettings(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	list.PeerDown(1, nil)
	settings := []Setting{Names(waitlist.NewRoster("fra").Name)}
	writes := List("writes", list, settings...)
	settings[0] = Names(waitlist.NewRoster("lon").Name)
	require.Equal(t, "fra", getJSON(t, Handler(writes), "").Unhealthy[0].Name)
}
