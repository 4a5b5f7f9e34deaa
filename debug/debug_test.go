package debug

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestMain(m *testing.M) { kit.RunAndCheckLeaks(m) }

func TestHandler_ShowsWhatIsStuckSinceWhenAndWhoHasNotAnswered(t *testing.T) {
	roster := waitlist.NewRoster("fra", "ams", "lon")
	list, clock := newWrites(t, waitlist.All(1, 2, 3), "first", "second", "third")
	list.Ack("first", 1)
	list.Nack("first", 2, errors.New("disk full"))
	h := Handler(List("", list, Clock(clock)), Names(roster.Name))

	l := getJSON(t, h, "").Lists[0]
	require.Equal(t, "writes", l.Name, "the list's own name stands in for an empty one")
	require.Empty(t, l.Peers[2].Match)
	require.Equal(t, []string{"second", "third"}, l.keys(), "a nack under All has ended the first")

	list.Ack("second", 1)
	v := getJSON(t, h, "")
	l = v.Lists[0]
	require.Equal(t, 2, l.Stats.Parked)
	second := l.Oldest[0]
	require.Equal(t, []peer{{2, "ams"}, {3, "lon"}}, second.Missing)
	require.Equal(t, []peer{{1, "fra"}}, second.Acked)
	require.Empty(t, second.Refused)
	require.InDelta(t, 2, second.Age, 0)
	require.Equal(t, "2026-03-01T03:00:01Z", second.Since)
	require.Equal(t, "2026-03-01T03:00:11Z", second.Deadline)

	html := get(t, h, "").Body.String()
	for _, part := range []string{
		"<title>2 parked · waitlist</title>", "The oldest has waited 2.0 s. No response from ams, lon in 2 of 2.",
		"second", "8.0 s left", ">unreachable</td>",
	} {
		require.Contains(t, html, part)
	}
}

func TestHandler_ShowsRefusalsWithTheirReasons(t *testing.T) {
	list, clock := newWrites(t, waitlist.AtLeast(1, 1, 2), "k")
	list.Nack("k", 2, errors.New("disk <full>"))
	h := Handler(List("writes", list), Clock(clock))
	require.Equal(t, []refusal{{peer{ID: 2}, "disk <full>"}}, getJSON(t, h, "").Lists[0].Oldest[0].Refused)
	require.Contains(t, get(t, h, "").Body.String(), "disk &lt;full&gt;")
	require.Contains(t, get(t, h, "?format=text").Body.String(), "2 (disk <full>)")
}

func TestHandler_ShowsTheWorstOfAWideQuorumAndKeepsJSONWhole(t *testing.T) {
	const members = 10_000
	var peers []waitlist.PeerID
	for peer := range waitlist.PeerID(members) {
		peers = append(peers, peer+1)
	}
	name := func(peer waitlist.PeerID) string { return fmt.Sprint("agent-", peer) }
	clock := waitlist.NewFakeClock(start)
	log := waitlist.NewWatermarkList(0, waitlist.Options{Clock: clock, Timeout: time.Hour, PeerName: name})
	defer log.Close()
	_, err := log.SetQuorum(waitlist.AtLeast(9500, peers...), nil)
	require.NoError(t, err)
	page := Handler(List("log", log), Clock(clock))
	for index := range 20 {
		require.NoError(t, log.Add(index+1, func(waitlist.Outcome[int]) {}))
	}
	for _, peer := range peers[:9000] {
		log.Ack(20, peer)
	}
	clock.Advance(10 * time.Second)

	html, text := get(t, page, "").Body.String(), get(t, page, "?format=text").Body.String()
	require.Less(t, len(html), 100_000)
	require.Contains(t, html, "not acked by agent-9001")
	require.Less(t, len(text), 100_000)
	require.Regexp(t, `\n  agent-9001 +lagging `, text)
	require.Regexp(t, `\n  agent-9001 +#+ +20 `, text)
	require.Equal(t, 2, strings.Count(text, "and 9,500 more peers"))

	list := getJSON(t, page, "&n=1").Lists[0]
	require.Len(t, list.Health, members)
	require.Len(t, list.Peers, members)
	require.Len(t, list.Oldest[0].Acked, 9000)
	require.Equal(t, members, strings.Count(list.Oldest[0].Quorum, "agent-"))
}

func TestHandler_ShowsTheWatermarkAndMatchIndexes(t *testing.T) {
	clock := waitlist.NewFakeClock(start)
	list := waitlist.NewWatermarkList[int64](100, waitlist.Options{Clock: clock})
	defer func() { require.NoError(t, list.Close()) }()
	_, err := list.SetQuorum(waitlist.Majority(1, 2, 3), nil)
	require.NoError(t, err)
	for index := range int64(3) {
		require.NoError(t, list.Add(103-index, func(waitlist.Outcome[int64]) {}))
		clock.Advance(time.Second)
	}
	list.Ack(102, 1)
	h := Handler(List("log", list), Clock(clock))

	l := getJSON(t, h, "").Lists[0]
	require.Equal(t, "100", l.Watermark)
	require.Equal(t, []string{"103", "102", "101"}, l.keys(), "by age, not by index")
	require.Equal(t, []peerView{
		{peer: peer{ID: 2}, Missing: 3, Asked: 3},
		{peer: peer{ID: 3}, Missing: 3, Asked: 3},
		{peer: peer{ID: 1}, Missing: 1, Asked: 3, Match: "102"},
	}, l.Peers)
	require.Contains(t, get(t, h, "").Body.String(), "watermark 100")
}

func TestHandler_SaysIfItHasNoListsOrAListIsEmptyOrClosed(t *testing.T) {
	h := Handler()
	require.Contains(t, get(t, h, "").Body.String(), "The page has no lists.")
	require.Contains(t, get(t, h, "?format=text").Body.String(), "The page has no lists.")
	require.Empty(t, getJSON(t, h, "").Lists)

	list, clock := newWrites(t, waitlist.External())
	h = Handler(List("writes", list), Clock(clock))
	require.Contains(t, get(t, h, "").Body.String(), "Nothing is parked.")
	require.False(t, getJSON(t, h, "").Lists[0].Closed)

	require.NoError(t, list.Close())
	<-list.Done()
	require.True(t, getJSON(t, h, "").Lists[0].Closed)
	require.Contains(t, get(t, h, "").Body.String(), "The list is closed and empty.")
	require.Contains(t, get(t, h, "?format=text").Body.String(), "closed")
}

func TestHandler_ReadingChangesNothing(t *testing.T) {
	list, clock := newWrites(t, waitlist.Majority(1, 2, 3), "a", "b")
	list.Ack("a", 1)
	clock.Advance(time.Second)
	before := list.Stats()
	parked := list.Oldest(10)
	h := Handler(List("writes", list), Clock(clock))
	for _, query := range []string{"", "?format=json", "?format=text", "?peer=1&text=a&refresh=1"} {
		get(t, h, query)
	}
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch, http.MethodOptions} {
		w := ask(t, h, method, "", nil)
		require.Equal(t, http.StatusMethodNotAllowed, w.Code, method)
		require.Equal(t, "GET, HEAD", w.Header().Get("Allow"))
	}
	require.Equal(t, before, list.Stats())
	require.Equal(t, parked, list.Oldest(10))
}

func TestHandler_CostsOneStatsAndOneOldestPerLoad(t *testing.T) {
	read := 0
	f := &fake[int]{stats: func() waitlist.Stats { read++; return waitlist.Stats{Parked: 1 << 30} }}
	h := Handler(List("fake", f))
	require.Equal(t, 1, read, "the page view that the first rates compare with")
	get(t, h, "?peer=7&text=x")
	require.Equal(t, []int{50}, f.asked)
	require.Equal(t, 2, read)
	get(t, h, "?n=1000")
	require.Equal(t, []int{50, 1000}, f.asked)
	get(t, h, "?n=1001")
	ask(t, h, http.MethodPost, "", nil)
	require.Equal(t, 3, read, "what is refused costs nothing")
}

func TestHandler_HeadHasTheHeadersOfGet(t *testing.T) {
	list, clock := newWrites(t, waitlist.External(), "k")
	h := Handler(List("writes", list), Clock(clock))
	for _, f := range []string{"html", "json", "text"} {
		head := ask(t, h, http.MethodHead, "?format="+f, nil)
		require.Equal(t, http.StatusOK, head.Code)
		require.Zero(t, head.Body.Len())
		length, err := strconv.Atoi(head.Header().Get("Content-Length"))
		require.NoError(t, err)
		require.Positive(t, length)
		require.Equal(t, get(t, h, "?format="+f).Header().Get("Content-Type"), head.Header().Get("Content-Type"))
	}
}

func TestHandler_IsNotCachedSniffedOrScripted(t *testing.T) {
	h := Handler(List("fake", &fake[int]{}))
	header := get(t, h, "").Header()
	require.Equal(t, "no-store", header.Get("Cache-Control"))
	require.Equal(t, "nosniff", header.Get("X-Content-Type-Options"))
	require.Contains(t, header.Get("Content-Security-Policy"), "default-src 'none'")
	require.NotContains(t, header.Get("Content-Security-Policy"), "unsafe")
	require.NotContains(t, strings.ToLower(get(t, h, "").Body.String()), "<script")
}

func TestHandler_ServesManyAtOnceUnderTraffic(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer func() { require.NoError(t, list.Close()) }()
	h := Handler(List("writes", list))
	var readers, writers sync.WaitGroup
	stop := make(chan struct{})
	for w := range 2 {
		writers.Go(func() {
			for i := w; ; i += 2 {
				select {
				case <-stop:
					return
				default:
				}
				_ = list.Add(i, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[int]) {})
				list.Nack(i, 1, errors.New("no"))
				list.Ack(i-20, 2)
				list.Ack(i-20, 3)
			}
		})
	}
	for _, f := range []string{"html", "json", "text"} {
		readers.Go(func() {
			for range kit.Rounds(40) {
				if w := get(t, h, "?n=5&format="+f); w.Code != http.StatusOK {
					t.Errorf("status %d: %s", w.Code, w.Body)
				}
			}
		})
	}
	readers.Wait()
	close(stop)
	writers.Wait()
}

func TestList_PanicsOnANilList(t *testing.T) {
	require.PanicsWithValue(t, "debug: List was given no list", func() { List[int]("x", nil) })
}

func TestSettings_OfAListWinOverThoseOfThePage(t *testing.T) {
	one, clock := newWrites(t, waitlist.Majority(1, 2, 3), "k")
	named := func(name string) Setting {
		return Names(func(waitlist.PeerID) (string, bool) { return name, true })
	}
	later := waitlist.NewFakeClock(start.Add(time.Minute))
	h := Handler(List("own", one, named("own"), Clock(later)), List("shared", one), Clock(clock), named("shared"), Setting{})
	v := getJSON(t, h, "")
	require.Equal(t, "own", v.Lists[0].Peers[0].Name)
	require.InDelta(t, 60, v.Lists[0].Oldest[0].Age, 0)
	require.Equal(t, "shared", v.Lists[1].Peers[0].Name)
	require.InDelta(t, 1, v.Lists[1].Oldest[0].Age, 0)
}

func TestList_OfSeveralHandlersHasTheSettingsOfEach(t *testing.T) {
	one, clock := newWrites(t, waitlist.Majority(1, 2, 3), "k")
	writes := List("writes", one)
	public := Handler(writes, Clock(clock))
	Handler(writes, Names(func(waitlist.PeerID) (string, bool) { return "secret", true }))
	require.Empty(t, getJSON(t, public, "").Lists[0].Peers[0].Name)
}

func TestClock_NilIsTheSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.New[string](waitlist.Options{})
		defer func() { require.NoError(t, list.Close()) }()
		require.NoError(t, list.Add("k", waitlist.External(), func(waitlist.Outcome[string]) {}))
		time.Sleep(3 * time.Second)
		e := getJSON(t, Handler(List("writes", list, Clock(nil))), "").Lists[0].Oldest[0]
		require.InDelta(t, 3, e.Age, 0)
		require.NotEmpty(t, e.Deadline)
	})
}

func TestHandler_AClockBehindTheListNeverGivesANegativeAge(t *testing.T) {
	list, _ := newWrites(t, waitlist.External(), "k")
	h := Handler(List("writes", list), Clock(waitlist.NewFakeClock(start.Add(-time.Hour))))
	require.Zero(t, getJSON(t, h, "").Lists[0].Oldest[0].Age)
	require.Contains(t, get(t, h, "").Body.String(), "0 ms")
}
