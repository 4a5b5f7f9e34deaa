package waitlistprom_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

func TestBounds_PeersBeyondTheBoundAreOther(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{MaxPeers: 3})
	list := watched[int](m, waitlist.Options{Name: "writes"})
	for key := range 1000 {
		peer := waitlist.PeerID(key)
		require.NoError(t, list.Add(key, waitlist.All(peer, peer+1_000_000), drop))
		switch key % 3 {
		case 0:
			list.Ack(key, peer+1_000_000)
			list.Ack(key, peer)
		case 1:
			list.Nack(key, peer, nil)
		default:
			list.Fail(key, nil)
		}
	}
	s := scrapeText(t, registry(t, m))
	for _, name := range []string{"waitlist_peer_decided_total", "waitlist_peer_missing_total", "waitlist_peer_refused_total"} {
		peers := s.values(name, "peer")
		require.LessOrEqual(t, len(peers), 4, name)
		require.Contains(t, peers, "other", name)
	}
	require.Equal(t, 333.0, s.value("waitlist_peer_refused_total", "peer", "1")+s.value("waitlist_peer_refused_total", "peer", "other"))
}

func TestBounds_ListsBeyondTheBoundAreOther(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{MaxLists: 2})
	for i := range 50 {
		list := watched[int](m, waitlist.Options{Name: fmt.Sprint("connection ", i)})
		require.NoError(t, list.Add(1, waitlist.All(1), drop))
		list.Ack(1, 1)
	}
	s := scrapeText(t, registry(t, m))
	for _, name := range s.names() {
		require.Equal(t, []string{"connection 0", "connection 1", "other"}, s.values(name, "list"), name)
	}
	require.Equal(t, 48.0, s.value("waitlist_added_total", "list", "other"))
	require.Equal(t, 48.0, s.value("waitlist_wait_duration_seconds", "list", "other"))
}

func TestBounds_HostileNamesDoNotCorruptTheScrape(t *testing.T) {
	hostile := "a\xff\"} 1\n# EOF\\"
	m := waitlistprom.New(waitlistprom.Options{PeerName: func(waitlist.PeerID) string { return hostile }})
	list := watched[int](m, waitlist.Options{Name: hostile})
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	list.Ack(1, 1)
	s := scrapeText(t, registry(t, m))
	require.Equal(t, []string{"a\uFFFD\"} 1\n# EOF\\"}, s.values("waitlist_peer_decided_total", "peer"))
	require.Equal(t, []string{"a\uFFFD\"} 1\n# EOF\\"}, s.values("waitlist_parked", "list"))
}

func TestNew_NegativeBoundPanicsNamingTheField(t *testing.T) {
	require.PanicsWithValue(t, "waitlistprom: Options.MaxPeers is negative: -1", func() {
		waitlistprom.New(waitlistprom.Options{MaxPeers: -1})
	})
	require.PanicsWithValue(t, "waitlistprom: Options.MaxLists is negative: -2", func() {
		waitlistprom.New(waitlistprom.Options{MaxLists: -2})
	})
}

func TestNew_RejectsBucketsThatWouldPanicAtTheFirstEnd(t *testing.T) {
	for want, buckets := range map[string][]float64{
		"1 at index 2": {.1, 1, 1, 10}, "1 at index 1": {math.Inf(1), 1}, "NaN at index 0": {math.NaN()},
	} {
		require.PanicsWithValue(t, "waitlistprom: Options.Buckets is not strictly increasing: "+want, func() {
			waitlistprom.New(waitlistprom.Options{Buckets: buckets})
		})
	}
	buckets := []float64{1, 2, math.Inf(1)}
	list := watched[int](waitlistprom.New(waitlistprom.Options{Buckets: buckets}), waitlist.Options{})
	clear(buckets)
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	require.NotPanics(t, func() { list.Ack(1, 1) }, "New copies the slice")
}

func TestForget_FreesTheNameInGaugesAndKeepsCounters(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{MaxLists: 2})
	var s scrape
	for i := range 10 {
		list := waitlist.New[int](m.Instrument(waitlist.Options{Name: fmt.Sprint(i), TrackPeers: true}))
		forget := waitlistprom.Watch(m, list)
		require.NoError(t, list.Add(1, waitlist.All(1), drop))
		list.Ack(1, 1)
		s = scrapeText(t, registry(t, m))
		forget()
	}
	for _, name := range []string{"waitlist_added_total", "waitlist_wait_duration_seconds"} {
		require.Equal(t, []string{"0", "1", "other"}, s.values(name, "list"), name)
		require.Equal(t, 8.0, s.value(name, "list", "other"), name)
	}
	for _, name := range []string{"waitlist_parked", "waitlist_oldest_age_seconds"} {
		require.Equal(t, []string{"8", "9"}, s.values(name, "list"), name)
	}
}

func TestPeers_SeriesStartAtZeroWhileThePeerIsHealthy(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	list := watched[int](m, waitlist.Options{})
	require.NoError(t, list.Add(1, waitlist.Majority(1, 2, 3), drop))
	list.Ack(1, 1)
	list.Ack(1, 2)
	s := scrapeText(t, registry(t, m))
	for _, peer := range []string{"1", "2", "3"} {
		require.Equal(t, 0.0, s.value("waitlist_peer_refused_total", "peer", peer))
		require.Equal(t, 0.0, s.value("waitlist_peer_missing_total", "peer", peer, "end", "timed_out"))
		require.Equal(t, 0.0, s.value("waitlist_peer_decided_total", "peer", peer, "end", "unreachable"))
	}
}
