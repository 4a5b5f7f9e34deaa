package debug

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

const (
	pageSize  = 20 // lists
	briefRows = 3  // rows in each table of a list, if there are several pages
)

// paged reports whether the output for this query and number of lists is ranked, filtered and
// paged. A Handler's JSON is not paged by default, because scripts rely on getting every list, in
// order.
func (p *page) paged(q query, lists int) bool {
	return p.alwaysPaged || q.Page > 0 || lists > pageSize && q.Format != formatJSON
}

// worstFirst orders lists by severity. Lists of equal severity keep their order.
func worstFirst(a, b *reading) int {
	return cmp.Or(health.WorstFirst(a.severity, b.severity), a.position-b.position)
}

// selectPage applies the filters and returns the lists of the requested page.
func (v *view) selectPage(lists []*reading) []*reading {
	lists = slices.DeleteFunc(lists, func(r *reading) bool { return !r.matches })
	v.Total = len(lists)
	v.Pages = max((v.Total+pageSize-1)/pageSize, 1)
	v.Page = min(max(v.Query.Page, 1), v.Pages)
	slices.SortFunc(lists, worstFirst)
	return first(lists[(v.Page-1)*pageSize:], pageSize)
}

// Turn returns a link to the page whose number is v.Page + pages, or "" if there is no such page.
func (v *view) Turn(pages int) string {
	if to := v.Page + pages; to >= 1 && to <= v.Pages {
		return v.Query.With("page", strconv.Itoa(to))
	}
	return ""
}

// within returns the query that filters the requests of one list in paged output. If the list's
// name matches the text filter, that filter is not applied to the list's requests.
func (q query) within(r *reading) query {
	if q.Text != "" && contains(r.name, q.Text) {
		q.Text = ""
	}
	return q
}

// examine sets severity and matches, with at most one call of Oldest.
func (r *reading) examine(q query) {
	q = q.within(r)
	unhealthy := func(p health.Peer) bool { return p.State != health.OK && r.peer(p.Peer).is(q.Peer) }
	r.matches = q.Text == "" && (q.Peer == "" || slices.ContainsFunc(r.report.Peers, unhealthy))
	if r.matches {
		q.N = 1 // only the age is needed
	}
	var age time.Duration
	if health.MayHaveEntries(r.current) {
		count, entry := r.oldest(q.N)
		if count > 0 {
			age = max(r.now().Sub(entry(0).Since), 1) // even the youngest request ranks above none
		}
		for i := 0; i < count && !r.matches; i++ {
			r.matches = r.entryMatches(entry(i), q)
		}
	}
	r.severity = r.report.Severity(age)
}

// entryMatches reports whether a request passes the filters.
func (r *reading) entryMatches(e waitlist.Parked[any], q query) bool {
	return (q.Peer == "" || r.awaits(e.Tally, q.Peer)) && (q.Text == "" || mentions(e, q.Text))
}

// awaits reports whether a member, given by name or id, has not acked.
func (r *reading) awaits(t waitlist.Tally, wanted string) bool {
	for id := range t.Missing() {
		if r.peer(id).is(wanted) {
			return true
		}
	}
	for id := range t.Refused() {
		if r.peer(id).is(wanted) {
			return true
		}
	}
	return false
}

func mentions(e waitlist.Parked[any], text string) bool {
	for _, reason := range e.Tally.Refused() {
		if contains(safetext.Of(reason), text) {
			return true
		}
	}
	return contains(safetext.Of(e.Key), text) || e.Note != nil && contains(safetext.Of(e.Note), text)
}

// contains searches s, both as it is and as the page shows it, ignoring case.
func contains(s, text string) bool {
	text = strings.ToLower(text)
	shown := visible(s)
	return strings.Contains(strings.ToLower(s), text) || shown != s && strings.Contains(strings.ToLower(shown), text)
}
