package debug

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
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
