package debug

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

func TestHandler_SaysSoIfNobodySweeps(t *testing.T) {
	clock := waitlist.NewFakeClock(start)
	list := waitlist.New[string](waitlist.Options{Timeout: 4 * time.Second, ManualSweep: true, Clock: clock})
	defer func() { require.NoError(t, list.Close()) }()
	for i := range 4 {
		require.NoError(t, list.Add(fmt.Sprint("key", i), waitlist.External(), func(waitlist.Outcome[string]) {}))
		clock.Advance(2 * time.Second)
	}
	require.NoError(t, list.Add("for ever", waitlist.External(), func(waitlist.Outcome[string]) {}, waitlist.Timeout(waitlist.Forever)))
	h := Handler(List("writes", list), Clock(clock))
	html := get(t, h, "").Body.String()
	require.Contains(t, html, "3 requests past the deadline.")
	require.Contains(t, html, "4.0 s over")
	require.Contains(t, html, "2.0 s left")
	require.Contains(t, html, ">none</span>")
	require.Contains(t, get(t, h, "?format=text").Body.String(), "##########  4.0 s over")
}

func TestEntryView_UrgencyGrowsTowardsTheDeadline(t *testing.T) {
	for age, want := range map[time.Duration]string{
		0: "early", 7499: "early", 7500: "late", 9999: "late", 10_000: "over", 99_999: "over",
	} {
		require.Equal(t, want, entryView{age: age, timeout: 10_000}.Urgency())
	}
	require.Equal(t, "early", entryView{age: time.Hour}.Urgency(), "without a deadline")
}

func TestListView_NamesThePeersThatAreMissingMostOften(t *testing.T) {
	p := func(name string, missing, refused int) peerView {
		return peerView{peer: peer{Name: name}, Missing: missing, Refused: refused, shown: 10}
	}
	for _, c := range []struct {
		peers []peerView
		want  string
	}{
		{nil, ""},
		{[]peerView{p("a", 0, 0)}, ""},
		{[]peerView{p("a", 10, 0), p("b", 2, 0)}, " No response from a in 10 of 10."},
		{[]peerView{p("a", 10, 0), p("b", 10, 0), p("c", 10, 0)}, " No response from a, b, c in 10 of 10."},
		{[]peerView{p("a", 4, 0), p("b", 4, 0), p("c", 1, 3)}, " No response from a, b in 4 of 10. c nacked 3."},
		{[]peerView{p("a", 4, 0), p("b", 4, 0), p("c", 4, 0), p("d", 4, 0)}, " No response from 4 peers in 4 of 10."},
		{[]peerView{p("a", 4, 0), p("b", 1, 0)}, " No response from a in 4 of 10."},
		{[]peerView{p("", 10, 0)}, " No response from Peer 0 in 10 of 10."},
		{[]peerView{p("a", 0, 7), p("b", 0, 2)}, " a nacked 7."},
	} {
		require.Equal(t, c.want, listView{Peers: c.peers, Oldest: make([]entryView, 10)}.blame())
	}
}

func TestHandler_AbbreviatesAQuorumOfManyMembers(t *testing.T) {
	var members []waitlist.PeerID
	for id := range waitlist.PeerID(100) {
		members = append(members, id)
	}
	list, clock := newWrites(t, waitlist.All(members...), "k")
	h := Handler(List("writes", list), Clock(clock))
	require.Len(t, getJSON(t, h, "").Lists[0].Oldest[0].Missing, 100, "JSON has them all")
	html := get(t, h, "").Body.String()
	require.Contains(t, html, `<a class="peer" href="?peer=11">11</a> and 88 more`)
	require.Contains(t, html, "and 76 more</p>")
	require.Contains(t, html, "No response from 100 peers in 1 of 1.")
}

func TestHandler_ManyListsBeginWithATableOfThem(t *testing.T) {
	one, clock := newWrites(t, waitlist.AtLeast(1, 1, 2), "k")
	one.Nack("k", 1, errors.New("no"))
	h := Handler(List("one", one), Clock(clock))
	require.NotContains(t, get(t, h, "").Body.String(), "<nav")
	h = Handler(List("one", one), List("two", &fake[int]{}), Clock(clock))
	require.Contains(t, get(t, h, "").Body.String(), `<td><a href="#list-1">two</a></td>`)
	require.Contains(t, get(t, h, "").Body.String(), "<title>1 parked")
}

func TestHandler_ShowsSettlingRunningAndJoinedCounts(t *testing.T) {
	list, clock := newWrites(t, waitlist.External())
	quorum := waitlist.Majority(1, 2, 3)
	nothing := func(waitlist.Outcome[string]) {}
	h := Handler(List("writes", list), Clock(clock))
	require.NoError(t, list.Add("settles", quorum, nothing, waitlist.OnSettled(time.Minute, func(waitlist.Tally) {})))
	list.Ack("settles", 1)
	require.NoError(t, list.Add("shared", quorum, func(waitlist.Outcome[string]) {
		body := get(t, h, "?format=text").Body.String()
		require.Contains(t, body, "writes: 0 parked, 2 running, 1 settling")
		require.Contains(t, body, "Added 3  Joined 1\n")
	}))
	require.NoError(t, list.Join("shared", nothing))
	list.Ack("settles", 2)

	l := getJSON(t, h, "").Lists[0]
	require.Equal(t, []string{"shared"}, l.keys(), "a settling entry must not be listed, and a joined entry only once")
	require.Equal(t, 2, l.Stats.Parked)
	require.Equal(t, 1, l.Stats.Settling)
	require.Contains(t, get(t, h, "").Body.String(), `<span class="quiet">1 of 2</span>`)
	list.Ack("shared", 1)
	list.Ack("shared", 2)
}

// One silent peer of three delays no write. Only the settling entries show that something is wrong.
func TestHandler_ShowsEntriesThatASilentPeerKeepsSettling(t *testing.T) {
	list, clock := newWrites(t, waitlist.External())
	h := Handler(List("writes", list), Clock(clock))
	for i, want := range []string{
		"Settling: 1 request ended before all peers had responded.",
		"Settling: 2 requests ended before all peers had responded.",
	} {
		key := strconv.Itoa(i)
		require.NoError(t, list.Add(key, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[string]) {},
			waitlist.OnSettled(time.Minute, func(waitlist.Tally) {})))
		list.Ack(key, 1)
		list.Ack(key, 2)
		require.Contains(t, get(t, h, "").Body.String(), want)
		require.Contains(t, get(t, h, "?format=text").Body.String(), want)
	}
	list.Ack("0", 3)
	list.Ack("1", 3)
	require.NotContains(t, get(t, h, "").Body.String(), "Settling:")
}

func TestHandler_ShowsADownPeerAsRefused(t *testing.T) {
	list, clock := newWrites(t, waitlist.AtLeast(1, 1, 2), "k")
	list.PeerDown(2, errors.New("connection reset"))
	h := Handler(List("writes", list), Clock(clock))
	require.Equal(t, []refusal{{peer{ID: 2}, "connection reset"}}, getJSON(t, h, "").Lists[0].Oldest[0].Refused)
	list.PeerUp(2)
	require.Empty(t, getJSON(t, h, "").Lists[0].Oldest[0].Refused)
}
