package debug

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// numbered returns a source whose keys are "<1>" to "<n>", oldest first.
func numbered(n int) *fake[string] {
	f := &fake[string]{stats: func() waitlist.Stats { return waitlist.Stats{Parked: n} }}
	for i := range n {
		f.parked = append(f.parked, waitlist.Parked[string]{Key: fmt.Sprintf("<%d>", i+1), Since: start})
	}
	return f
}

func TestSearch_CoversTheOldest25000AndSaysWhereItStopped(t *testing.T) {
	const stopped = "The search stopped after the 25,000 oldest requests. Newer ones may match."
	for name, c := range map[string]struct {
		parked   int
		query    string
		keys     []string
		lookedAt int
		stops    bool
	}{
		"just behind the n oldest":    {51, "text=<51>", []string{"<51>"}, 51, false},
		"the first n matches":         {1000, "text=17>&n=2", []string{"<17>", "<117>"}, 117, false},
		"the last that is searched":   {25_000, "text=<25000>", []string{"<25000>"}, 25_000, false},
		"no match in the whole list":  {25_000, "text=none", nil, 25_000, false},
		"a match beyond the limit":    {25_001, "text=<25001>", nil, 25_000, true},
		"no peer in a longer list":    {25_001, "peer=7", nil, 25_000, true},
		"too few matches":             {25_001, "text=<217>", []string{"<217>"}, 25_000, true},
		"enough matches":              {25_001, "text=<217>&n=1", []string{"<217>"}, 217, false},
		"a longer list and no filter": {25_001, "n=1", []string{"<1>"}, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := Handler(List("writes", numbered(c.parked)))
			l := getJSON(t, h, "&"+c.query).Lists[0]
			require.Equal(t, c.keys, l.keys())
			require.Equal(t, c.lookedAt, l.LookedAt)
			for _, format := range []string{"html", "text"} {
				if body := get(t, h, "?format="+format+"&"+c.query).Body.String(); c.stops {
					require.Contains(t, body, stopped, format)
				} else {
					require.NotContains(t, body, "search stopped", format)
				}
			}
			shown := len(getJSON(t, h, "&page=1&"+c.query).Lists) == 1
			require.Equal(t, c.keys != nil || c.stops, shown, "whether paged output shows the list")
		})
	}
}

func TestSearch_AddsNoFieldToTheJSON(t *testing.T) {
	h := Handler(List("writes", numbered(25_001)))
	var page struct{ Lists []map[string]any }
	require.NoError(t, json.Unmarshal(get(t, h, "?format=json&text=none").Body.Bytes(), &page))
	require.ElementsMatch(t,
		[]string{"name", "closed", "health", "stats", "rates_over_seconds", "ends", "looked_at", "peers", "oldest"},
		slices.Collect(maps.Keys(page.Lists[0])))
}

func TestSearch_CopiesMoreThanNRequestsOnlyIfTooFewMatch(t *testing.T) {
	for query, want := range map[string][]int{
		"":                    {50},
		"&text=<":             {50},
		"&text=<7>":           {50, 25_001},
		"&text=<7>&n=101":     {101}, // the list is shorter than n
		"&page=1":             {1, 50},
		"&page=1&text=writes": {1, 50},
		"&page=1&text=none":   {50, 25_001},
	} {
		f := numbered(100)
		getJSON(t, Handler(List("writes", f)), query)
		require.Equal(t, want, f.asked, query)
	}
}

func TestSearch_OnOneOfSeveralPagesEndsAtTheThirdMatch(t *testing.T) {
	r, f := new(Registry), numbered(100)
	for i := range pageSize + 1 {
		r.Add(List(fmt.Sprint("list-", i), f))
	}
	require.Equal(t, []string{"<7>", "<17>", "<27>"}, getJSON(t, r, "&text=7>").Lists[0].keys())
	require.Equal(t, 50, slices.Max(f.asked))
}

// redacted is a wrapper that hides the keys of a list. It inherits an All that does not.
type redacted struct{ *waitlist.WaitingList[string] }

func (r redacted) Oldest(n int) []waitlist.Parked[string] {
	oldest := r.WaitingList.Oldest(n)
	for i := range oldest {
		oldest[i].Key = "redacted"
	}
	return oldest
}

func TestSearch_FindsNoKeyThatAWrapperHides(t *testing.T) {
	list, _ := newWrites(t, waitlist.All(1), "first", "secret")
	l := getJSON(t, Handler(List("writes", redacted{list})), "&n=1&text=secret").Lists[0]
	require.Equal(t, 2, l.LookedAt)
	require.Empty(t, l.keys())
}

func TestSearch_TheFormOffersThePeersOfTheOldestAndOfTheMatches(t *testing.T) {
	list, clock := newWrites(t, waitlist.External())
	for i, key := range []string{"oldest", "skipped", "needle"} {
		require.NoError(t, list.Add(key, waitlist.All(waitlist.PeerID(i+1)), func(waitlist.Outcome[string]) {}))
		clock.Advance(time.Second)
	}
	body := get(t, Handler(List("writes", list)), "?n=1&text=needle").Body.String()
	require.Contains(t, body, "not acked by 1<")
	require.NotContains(t, body, "not acked by 2<")
	require.Contains(t, body, "not acked by 3<")
}

// countedError counts how often it is printed.
type countedError struct{ printed int }

func (e *countedError) Error() string { e.printed++; return "disk full" }

// newWide returns a list of 500 requests. Each has a quorum of its own, of the same 100 members.
func newWide(t *testing.T) *waitlist.WaitingList[string] {
	list, _ := newWrites(t, waitlist.External())
	members := make([]waitlist.PeerID, 100)
	for i := range members {
		members[i] = waitlist.PeerID(i + 1)
	}
	for i := range 500 {
		require.NoError(t, list.Add(fmt.Sprint(i), waitlist.Majority(members...), func(waitlist.Outcome[string]) {}))
	}
	return list
}

func TestSearch_NamesEachPeerOnce(t *testing.T) {
	named := 0
	name := func(id waitlist.PeerID) (string, bool) { named++; return fmt.Sprint("n", id), true }
	h := Handler(List("writes", newWide(t), Names(name)))
	require.Empty(t, getJSON(t, h, "&page=1&peer=typo").Lists) // so only the search names peers
	require.Equal(t, 100, named)
}

func TestSearch_PrintsTheReasonOfAPeerThatIsDownOnce(t *testing.T) {
	list, reason := newWide(t), new(countedError)
	list.PeerDown(7, reason)
	list.PeerDown(8, struct{ error }{reason}) // not a pointer, like context.DeadlineExceeded
	h := Handler(List("writes", list))
	printsFor := func(query string) int {
		reason.printed = 0
		require.Empty(t, getJSON(t, h, "&page=1"+query).Lists)
		return reason.printed
	}
	// The page also prints the reason for its summary, whatever the filter.
	require.Equal(t, printsFor("&peer=typo")+2, printsFor("&text=typo"))
}

func TestSearch_PreparesTheTextOnce(t *testing.T) {
	h := Handler(List("writes", numbered(1000)))
	allocations := func(text string) float64 {
		return testing.AllocsPerRun(5, func() { get(t, h, "?format=json&text="+strings.Repeat(text, 8000)) })
	}
	// Only the upper-case text has to be copied. The race detector makes pools allocate at random.
	require.Less(t, allocations("X")-allocations("x"), 100.0, "the text must not be copied for each request")
}

// errorList cannot be compared with ==.
type errorList []string

func (e errorList) Error() string { return strings.Join(e, ", ") }

func TestSearch_MatchesEachRequestByItsOwnPeersAndReasons(t *testing.T) {
	list, clock := newWrites(t, waitlist.External())
	for i, r := range []struct {
		members []waitlist.PeerID
		nack    error // of the first member
	}{
		{[]waitlist.PeerID{1, 2, 3}, errors.New("disk full")},
		{[]waitlist.PeerID{1, 2, 4}, errors.New("conflict")},
		{[]waitlist.PeerID{1, 2, 3}, errorList{"disk full"}},
		{[]waitlist.PeerID{1, 2, 5}, errorList{"conflict"}},
	} {
		key := fmt.Sprint("w", i)
		require.NoError(t, list.Add(key, waitlist.Majority(r.members...), func(waitlist.Outcome[string]) {}))
		list.Nack(key, r.members[0], r.nack)
		clock.Advance(time.Second)
	}
	calling := func(name string, ids ...waitlist.PeerID) Setting {
		return Names(func(id waitlist.PeerID) (string, bool) { return name, slices.Contains(ids, id) })
	}
	// The second list opens with the quorum that the first one ends with.
	last := &fake[string]{parked: list.Oldest(4)[3:]}
	h := Handler(List("a", list, calling("ams", 3, 4)), List("b", last, calling("ams", 5)))
	for query, want := range map[string][2][]string{
		"&peer=ams":  {{"w0", "w1", "w2"}, {"w3"}},
		"&peer=4":    {{"w1"}, nil},
		"&text=DISK": {{"w0", "w2"}, nil},
	} {
		lists := getJSON(t, h, query).Lists
		require.Equal(t, want, [2][]string{lists[0].keys(), lists[1].keys()}, query)
	}
}

// hookedKey calls a function when it is printed.
type hookedKey struct{ printed *func() }

func (k hookedKey) String() string { (*k.printed)(); return "key" }

func TestSearch_StopsWhenItsRequestEnds(t *testing.T) {
	for name, c := range map[string]struct {
		query    string
		cancelAt int   // the request's context ends when this many keys have been printed
		asked    []int // the calls of Oldest, for both lists
		status   int
	}{
		"before it begins":         {"text=none", 0, nil, 503},
		"among the n oldest":       {"text=none", 7, []int{50}, 503},
		"before the longer search": {"text=none", 50, []int{50}, 503},
		"in the longer search":     {"text=none", 70, []int{50, 25_001}, 503},
		"between two lists":        {"text=none", 150, []int{50, 25_001}, 503},
		"in paged output":          {"text=none&page=1", 7, []int{50}, 503},
		"a filter by peer":         {"peer=7", 0, nil, 503},
		"no filter":                {"n=1", 0, []int{1, 1}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			printed := 0
			hook := func() {
				if printed++; printed == c.cancelAt {
					cancel()
				}
			}
			if c.cancelAt == 0 {
				cancel()
			}
			f := &fake[hookedKey]{
				stats:  func() waitlist.Stats { return waitlist.Stats{Parked: 100} },
				parked: slices.Repeat([]waitlist.Parked[hookedKey]{{Key: hookedKey{&hook}}}, 100),
			}
			w := httptest.NewRecorder()
			Handler(List("a", f), List("b", f)).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/?"+c.query, nil))
			require.Equal(t, c.status, w.Code)
			require.Equal(t, c.asked, f.asked)
			if c.status == 503 {
				require.Equal(t, c.cancelAt, printed, "no request must be searched after the end")
				require.Equal(t, "the search was stopped: context canceled\n", w.Body.String())
			}
		})
	}
}
