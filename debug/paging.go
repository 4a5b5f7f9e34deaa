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

// paged reports whether that many lists are ranked, filtered and paged. Scripts that read a
// Handler's JSON rely on getting every list, in order.
func (p *page) paged(q query, lists int) bool {
	return p.alwaysPaged || q.Page > 0 || lists > pageSize && q.Format != formatJSON
}

// rank sorts lists worst first. Equals keep their order.
func rank(lists []*reading) {
	for i, r := range lists {
		var age time.Duration
		if health.MayHaveEntries(r.current) {
			for _, e := range r.oldest(1) {
				age = max(r.now().Sub(e.Since), 1) // even the youngest request ranks above none
			}
		}
		r.severity, r.position = r.report.Severity(age), i
	}
	slices.SortFunc(lists, func(a, b *reading) int {
		return cmp.Or(health.WorstFirst(a.severity, b.severity), a.position-b.position)
	})
}

// selectPage applies the filters and returns the lists of the requested page.
func (v *view) selectPage(lists []*reading) []*reading {
	lists = slices.DeleteFunc(lists, func(r *reading) bool { return !r.matches(v.Query) })
	v.Total = len(lists)
	v.Pages = max((v.Total+pageSize-1)/pageSize, 1)
	v.Page = min(max(v.Query.Page, 1), v.Pages)
	return lists[(v.Page-1)*pageSize : min(v.Page*pageSize, v.Total)]
}

// Turn returns a link to the page that many pages on, or "" if there is none.
func (v *view) Turn(pages int) string {
	if to := v.Page + pages; to >= 1 && to <= v.Pages {
		return v.Query.With("page", strconv.Itoa(to))
	}
	return ""
}

// within returns the query for the requests of one list of paged output: a text that the
// list's name satisfies does not filter them.
func (q query) within(r *reading) query {
	if q.Text != "" && contains(r.name, q.Text) {
		q.Text = ""
	}
	return q
}

// matches reports whether a list passes the filters.
func (r *reading) matches(q query) bool {
	q = q.within(r)
	unhealthy := func(p health.Peer) bool { return p.State != health.OK && r.peer(p.Peer).is(q.Peer) }
	if q.Text == "" && (q.Peer == "" || slices.ContainsFunc(r.report.Peers, unhealthy)) {
		return true
	}
	return health.MayHaveEntries(r.current) &&
		slices.ContainsFunc(r.oldest(q.N), func(e waitlist.Parked[any]) bool { return r.entryMatches(e, q) })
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
