package debug

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

func TestSummary_AMajorityDoesNotHideAFailedPeer(t *testing.T) {
	clock := waitlist.NewFakeClock(start)
	list := waitlist.New[int](waitlist.Options{TrackPeers: true, Clock: clock})
	h := Handler(List("writes", list), Clock(clock), Names(waitlist.NewRoster("fra", "ams", "lon").Name))
	write := func(n int, responders ...waitlist.PeerID) {
		for key := range n {
			require.NoError(t, list.Add(key, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[int]) {}))
			for _, peer := range responders {
				list.Ack(key, peer)
			}
		}
		clock.Advance(10 * time.Second)
	}
	opening := func() string {
		line, _, _ := strings.Cut(get(t, h, "?format=text").Body.String(), "\n")
		return line
	}
	write(100, 1, 2, 3)
	require.Empty(t, getJSON(t, h, "").Unhealthy, "lon is always last, and healthy")

	write(50, 1, 2)
	require.Equal(t, "lon is silent in writes: no response to 50 requests", opening())
	require.EqualValues(t, 50, getJSON(t, h, "").Unhealthy[0].Unanswered)

	list.PeerDown(3, errors.New("<reset>\x1b"))
	require.Equal(t, `lon is down in writes: <reset>\x1b; no response to 50 requests`, opening())
	require.Contains(t, get(t, h, "").Body.String(), `&lt;reset&gt;\x1b`)

	list.PeerUp(3)
	write(10, 1, 2, 3)
	require.Empty(t, getJSON(t, h, "").Unhealthy)
}

func TestSummary_CountsAListOnceForTwoPeersOfOneName(t *testing.T) {
	var lists []Option
	for _, name := range []string{"writes", "reads"} {
		list := waitlist.New[int](waitlist.Options{PeerName: func(waitlist.PeerID) string { return "lon" }})
		list.PeerDown(1, nil)
		list.PeerDown(2, nil)
		lists = append(lists, List(name, list))
		require.Equal(t, len(lists), getJSON(t, Handler(lists...), "").Unhealthy[0].Lists)
	}
	require.NotContains(t, get(t, Handler(lists[0]), "?format=text").Body.String(), "other list")
	require.Contains(t, get(t, Handler(lists...), "?format=text").Body.String(), "and 1 other list")
}

func TestSummary_AnUnknownMatchIsNotANumber(t *testing.T) {
	clock := waitlist.NewFakeClock(start)
	log := waitlist.NewWatermarkList(0, waitlist.Options{Clock: clock})
	_, err := log.SetQuorum(waitlist.All(1, 2), map[waitlist.PeerID]int{1: 5000})
	require.NoError(t, err)
	h := Handler(List("log", log))
	clock.Advance(10 * time.Second)
	v := getJSON(t, h, "")
	require.Equal(t, healthView{peer: peer{ID: 2}, State: "lagging", Detail: "match unknown: no ack in this term"}, v.Unhealthy[0].healthView)
	require.Equal(t, []riskView{{"log", "stalled"}}, v.AtRisk)

	require.NoError(t, log.Close())
	<-log.Done()
	require.Empty(t, getJSON(t, h, "").Unhealthy, "a closed list expects nothing of its peers")
}

func TestHandler_ShowsRetainedEntries(t *testing.T) {
	h := Handler(List("writes", &fake[int]{stats: func() waitlist.Stats { return waitlist.Stats{Retained: 7} }}))
	require.Contains(t, get(t, h, "").Body.String(), `<dd class="retained">7</dd>`)
	require.Contains(t, get(t, h, "?format=text").Body.String(), "0 settling, 7 retained")
}
