package debug

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func (v view) names() (names []string) {
	for _, l := range v.Lists {
		names = append(names, l.Name)
	}
	return names
}

// broker returns a clock and n partitions, each with some fresh requests. Peer 3 lags in
// every third one. The partition numbered stuck has had a request parked for 5 s.
func broker(t testing.TB, n, stuck, parked int) []Option {
	clock := waitlist.NewFakeClock(start)
	logs := make([]*waitlist.WatermarkList[int], n)
	options := []Option{Clock(clock)}
	for i := range logs {
		logs[i] = waitlist.NewWatermarkList(0, waitlist.Options{Clock: clock, ManualSweep: true})
		match := map[waitlist.PeerID]int{1: 9000, 2: 9000, 3: 9000}
		if i%3 == 0 {
			match[3] = 10
		}
		_, err := logs[i].SetQuorum(waitlist.Majority(1, 2, 3), match)
		require.NoError(t, err)
		options = append(options, List(fmt.Sprint("orders-", i), logs[i]))
	}
	Handler(options...) // a log dates its indexes once it is watched
	clock.Advance(5 * time.Second)
	require.NoError(t, logs[stuck].Add(9001, func(waitlist.Outcome[int]) {}, waitlist.Note("needle")))
	clock.Advance(5 * time.Second)
	for _, at := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
		log := logs[at]
		clock.Advance(time.Microsecond)
		for i := range parked {
			require.NoError(t, log.Add(9002+i, func(waitlist.Outcome[int]) {}))
		}
	}
	return options
}

func register(options ...Option) *Registry {
	r := new(Registry)
	for _, o := range options {
		r.Add(o)
	}
	return r
}

func TestRegistry_AddsAndRemovesListsAndSettings(t *testing.T) {
	var r Registry
	require.Empty(t, getJSON(t, &r, "").Lists)
	list, _ := newWrites(t, waitlist.All(1), "k")
	remove := r.Add(List("a", list))
	unname := r.Add(Names(waitlist.NewRoster("fra").Name))
	require.Equal(t, "fra", getJSON(t, &r, "").Lists[0].Peers[0].Name)
	unname()
	require.Empty(t, getJSON(t, &r, "").Lists[0].Peers[0].Name)

	remove()
	require.Equal(t, http.StatusNotFound, get(t, &r, "?list=a").Code)
	r.Add(List("a", list))
	remove()
	require.Equal(t, []string{"a"}, getJSON(t, &r, "").names(), "an old remove leaves the name's next user alone")
	require.PanicsWithValue(t, "debug: Registry.Add was given no list", func() { r.Add(nil) })
}

func TestRegistry_ChangesWhileItServes(t *testing.T) {
	var r Registry
	r.Add(List("reentrant", &fake[int]{stats: func() waitlist.Stats {
		r.Add(List("inner", &fake[int]{}))()
		return waitlist.Stats{}
	}}))
	var wg sync.WaitGroup
	wg.Go(func() {
		for range 500 {
			r.Add(List("brief", &fake[int]{}))()
		}
	})
	for range 20 {
		require.Contains(t, getJSON(t, &r, "").names(), "reentrant")
	}
	wg.Wait()
	require.Equal(t, []string{"reentrant"}, getJSON(t, &r, "").names())
}

func TestPaging_ShowsEveryListOnceWorstFirst(t *testing.T) {
	r := register(broker(t, 45, 37, 0)...)
	var names []string
	for page := range 3 {
		v := getJSON(t, r, "&page="+strconv.Itoa(page+1))
		require.Equal(t, []int{page + 1, 3, 45}, []int{v.Page, v.Pages, v.Total})
		require.Equal(t, 15, v.Unhealthy[0].Lists, "the summary covers all pages")
		names = append(names, v.names()...)
	}
	require.Equal(t, []string{"orders-37", "orders-0", "orders-3"}, names[:3])
	require.ElementsMatch(t, getJSON(t, Handler(broker(t, 45, 37, 0)...), "").names(), names)
	require.Equal(t, 3, getJSON(t, r, "&page=99").Page)
	require.Equal(t, http.StatusBadRequest, get(t, r, "?page=0").Code)
}

// The others have requests that wait for a silent peer, and all have a long healthy past.
func TestPaging_AListThatFailsEveryCallComesFirst(t *testing.T) {
	clock := waitlist.NewFakeClock(start)
	r, lists := register(Clock(clock)), make([]*waitlist.WaitingList[int], quick.FullOrShort(48, 3))
	for i := range lists {
		lists[i] = waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Hour, TrackPeers: true, Shards: 1})
		r.Add(List(strconv.Itoa(i), lists[i]))
	}
	for key := range 200 {
		for i, l := range lists {
			require.NoError(t, l.Add(key, waitlist.All(1), func(waitlist.Outcome[int]) {}))
			if key < 140 {
				l.Ack(key, 1)
			} else if i == len(lists)-1 {
				l.NackAs(key, 1, io.EOF, 1)
			}
		}
		clock.Advance(time.Second)
	}
	for range 2 { // a reload finds no new call
		require.Equal(t, strconv.Itoa(len(lists)-1), getJSON(t, r, "").names()[0])
	}
}

func TestPaging_LogsThatCannotCommitComeFirstAndShowTheirAge(t *testing.T) {
	r, clock := register(broker(t, 30, 17, 1)...), waitlist.NewFakeClock(start)
	for _, name := range []string{"z-oldest", "a-newer"} { // no request is parked in either
		log := waitlist.NewWatermarkList(0, waitlist.Options{Clock: clock})
		r.Add(List(name, log, Clock(clock)))
		log.Appended(1)
		_, err := log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
		require.NoError(t, err)
		clock.Advance(45 * time.Second)
	}
	v := getJSON(t, r, "")
	require.Equal(t, []string{"z-oldest", "a-newer", "orders-17"}, v.names()[:3])
	require.Equal(t, []float64{90, 45, 0}, []float64{v.Lists[0].Uncommitted, v.Lists[1].Uncommitted, v.Lists[2].Uncommitted})
	for _, format := range []string{"format=text", "format=html"} {
		require.Contains(t, get(t, r, format).Body.String(), "an entry uncommitted for 1 m 30 s", format)
	}
}

func TestPaging_FiltersDropLists(t *testing.T) {
	r := register(broker(t, 8, 4, 0)...)
	for query, want := range map[string][]string{
		"text=needle":          {"orders-4"},
		"text=9001":            {"orders-4"},
		"text=ORDERS-7":        {"orders-7"},
		"peer=3":               {"orders-4", "orders-0", "orders-3", "orders-6"},
		"peer=2":               {"orders-4"},
		"peer=3&text=orders-6": {"orders-6"},
		"peer=9":               nil,
	} {
		require.Equal(t, want, getJSON(t, r, "&"+query).names(), query)
	}
	require.Len(t, getJSON(t, r, "&text=orders-4").Lists[0].Oldest, 1, "a list found by name keeps its requests")
	require.Contains(t, get(t, r, "?peer=9").Body.String(), "No list matches the filter.")
}

func TestPaging_BusyListsMakeASmallPage(t *testing.T) {
	r := register(broker(t, 60, 37, 50)...)
	for _, f := range []string{"html", "json", "text"} {
		require.Less(t, get(t, r, "?n=1000&format="+f).Body.Len(), 200_000, f)
	}
	require.Len(t, getJSON(t, r, "&list=orders-5").Lists[0].Oldest, 50)
}

func TestHandler_PaginatesTextByDefaultButJSONOnlyOnRequest(t *testing.T) {
	h := Handler(broker(t, 45, 37, 0)...)
	require.Contains(t, get(t, h, "?format=text").Body.String(), "45 lists, worst first: page=1 of 3\n\norders-37:")
	require.Equal(t, "orders-37", getJSON(t, h, "").names()[37])
	require.Equal(t, "orders-37", getJSON(t, h, "&page=1").names()[0])
}

// BenchmarkPage loads the page of a broker. One page's worth of lists is the baseline.
func BenchmarkPage(b *testing.B) {
	for _, lists := range []int{pageSize, 10_000} {
		r := register(broker(b, lists, lists*7/9, briefRows)...)
		for _, query := range []string{"format=html", "format=json", "text=needle"} {
			b.Run(fmt.Sprintf("lists=%d/%s", lists, query), func(b *testing.B) {
				var size int
				for b.Loop() {
					w := httptest.NewRecorder()
					r.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?"+query, nil))
					size = w.Body.Len()
				}
				b.ReportMetric(float64(size)/1000, "KB/page")
			})
		}
	}
}
