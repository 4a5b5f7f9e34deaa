package watchtest

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"weak"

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

// CheckChurn replaces a list many times while the adapter is still reading the first, and never
// scrapes. The adapter must have no PeerName. CheckChurn must run in a synctest bubble.
func CheckChurn(t *testing.T, watch func(*Writes)) {
	const lists = 100
	release := make(chan struct{})
	slowName := func(waitlist.PeerID) string { <-release; return "peer" }
	var held []weak.Pointer[Writes]
	for range lists {
		list := waitlist.New[uint64](waitlist.Options{Name: "writes", TrackPeers: true, PeerName: slowName})
		held = append(held, weak.Make(list))
		watch(list)
		require.NoError(t, list.Add(1, waitlist.All(1), drop))
		list.Ack(1, 1)
		require.NoError(t, list.Close())
		synctest.Wait()
	}
	close(release)
	synctest.Wait()

	runtime.GC()
	inMemory := 0
	for _, list := range held {
		if list.Value() != nil {
			inMemory++
		}
	}
	// The last list stays. A goroutine that is just exiting can keep another one alive.
	assert.Less(t, inMemory, lists/10, "closed lists must not stay in memory")
	runtime.KeepAlive(watch)
}
