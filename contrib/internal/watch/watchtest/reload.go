package watchtest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// Writes is a list named "writes", which may belong to a group.
type Writes = waitlist.WaitingList[uint64]

// CheckReload watches two groups and a plain list of one name, and then closes the first group, as
// a reload does. Each numbers its peers differently. The adapter's PeerName must be that of
// [Roster]. scrape returns a peer's counters of failures and of nacked requests. CheckReload must
// run in a synctest bubble.
func CheckReload(t *testing.T, instrument func(waitlist.Options) waitlist.Options, watch func(*Writes),
	scrape func(peer string) (failures, nacked float64)) {
	opts := instrument(waitlist.Options{Name: "writes", TrackPeers: true})
	errOutage := errors.New("outage")
	fail := func(g *fanout.Group[string], peer string) {
		rpc := func(context.Context, string) (int, error) { return 0, errOutage }
		_, err := fanout.Call(t.Context(), g, []string{peer}, rpc, fanout.Options[string, int]{})
		require.ErrorIs(t, err, errOutage)
		synctest.Wait() // for OnEnd
	}
	old, next := fanout.New[string](fanout.Config{Options: opts}), fanout.New[string](fanout.Config{Options: opts})
	fail(old, "a") // before the group is watched
	watch(old.List())
	watch(next.List())
	fail(old, "a")
	require.NoError(t, old.List().Close())
	fail(next, "b")

	plain := waitlist.New[uint64](opts)
	watch(plain)
	require.NoError(t, plain.Add(1, waitlist.All(Roster.ID("ann")), drop))
	plain.Nack(1, Roster.ID("ann"), errOutage)
	fail(next, "b")

	for peer, want := range map[string]float64{"a": 2, "b": 2, "ann": 1} {
		failures, nacked := scrape(peer)
		assert.Equal(t, want, failures, "failures of %s", peer)
		assert.Equal(t, want, nacked, "nacked requests of %s", peer)
	}
}
