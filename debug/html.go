package debug

import (
	"cmp"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
)

//go:embed page.css
var styleFile string

// style is the style sheet with LF line endings, even if the checkout has CRLF. A browser hashes
// that form when it checks contentPolicy.
var style = strings.ReplaceAll(styleFile, "\r\n", "\n")

//go:embed page.html
var markup string

var htmlPage = template.Must(template.New("page").Funcs(template.FuncMap{
	"style":    func() template.CSS { return template.CSS(style) },
	"visible":  visible,
	"count":    func(n int) string { return grouped(n) },
	"total":    func(n uint64) string { return grouped(n) },
	"rate":     rate,
	"percent":  percent,
	"duration": duration,
	"few":      few,
	"beyond":   func(n, most int) int { return max(n-most, 0) },
	"width":    func(share float64) string { return strconv.FormatFloat(100*share, 'f', 1, 64) },
}).Parse(markup))

// contentPolicy allows the page's own style and nothing else. If some text were not
// escaped, the browser would still run no script and load nothing.
var contentPolicy = func() string {
	sum := sha256.Sum256([]byte(style))
	return "default-src 'none'; style-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) +
		"'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'self'"
}()

// Sizes and Refreshes return the choices that the form offers, including the current value.
func (q query) Sizes() []int     { return sortedSet(20, 50, 200, maxOldest, q.N) }
func (q query) Refreshes() []int { return sortedSet(0, 2, 5, 30, q.Refresh) }

func sortedSet(all ...int) []int {
	slices.Sort(all)
	return slices.Compact(all)
}

// Empty explains a page without lists.
func (v *view) Empty() string {
	if v.Query.filtered() {
		return "No list matches the filter."
	}
	return "The page has no lists."
}

// Rows is how many peers a table of the list shows.
func (l listView) Rows() int {
	if l.Brief {
		return briefRows
	}
	return 24
}

// Clock returns the time at which the page was made, formatted for people.
func (v *view) Clock() string {
	return strings.Replace(v.Time[:len(time.DateTime)], "T", " ", 1) + " UTC"
}

// Settles says in words how many requests are settling, "" if none is.
func (l listView) Settles() string {
	if l.Stats.Settling == 0 {
		return ""
	}
	return "Settling: " + plural(l.Stats.Settling, "request") + " ended before all peers had responded."
}

// SearchStopped says where the search of a long list stopped, or returns "" if it met no limit.
func (l listView) SearchStopped() string {
	if !l.stopped {
		return ""
	}
	return "The search stopped after the " + grouped(l.LookedAt) + " oldest requests. Newer ones may match."
}

// UncommittedAge returns the age of a log's oldest uncommitted entry, or "" while that is short.
func (l listView) UncommittedAge() string { return durationOrNone(l.Uncommitted) }

// Headline says in words what is stuck, since when, and which peers have not responded.
func (l listView) Headline() string {
	switch {
	case l.LookedAt == 0 && l.Closed:
		return "The list is closed and empty."
	case l.LookedAt == 0:
		return "Nothing is parked."
	case len(l.Oldest) == 0:
		return fmt.Sprintf("None of the %s looked at matches the filter.", plural(l.LookedAt, "request"))
	}
	said := fmt.Sprintf("The oldest has waited %s.", duration(l.Oldest[0].age))
	if l.Query.filtered() {
		said = fmt.Sprintf("%s of %s looked at match. The oldest has waited %s.",
			grouped(len(l.Oldest)), grouped(l.LookedAt), duration(l.Oldest[0].age))
	}
	said += l.blame()
	if overdue := slices.DeleteFunc(slices.Clone(l.Oldest), func(e entryView) bool { return e.Spent() < 1 }); len(overdue) > 0 {
		said += fmt.Sprintf(" %s past the deadline.", plural(len(overdue), "request"))
	}
	return said
}

// blame names the peers that are missing most often, and the peer that has nacked most often.
func (l listView) blame() (said string) {
	if len(l.Peers) == 0 {
		return ""
	}
	most := l.Peers[0].Missing
	var worst []string
	for _, p := range l.Peers {
		if p.Missing == most {
			worst = append(worst, p.called())
		}
	}
	if len(worst) > 3 {
		worst = []string{plural(len(worst), "peer")}
	}
	if most > 0 {
		said = fmt.Sprintf(" No response from %s in %d of %d.", strings.Join(worst, ", "), most, len(l.Oldest))
	}
	refuser := slices.MaxFunc(l.Peers, func(a, b peerView) int { return cmp.Compare(a.Refused, b.Refused) })
	if refuser.Refused > 0 {
		said += fmt.Sprintf(" %s nacked %d.", refuser.called(), refuser.Refused)
	}
	return said
}

// called returns the name of a peer for use in a sentence.
func (p peer) called() string {
	if p.Name == "" {
		return "Peer " + p.Label()
	}
	return p.Label()
}

// few returns the first elements of the slice all, up to most, so that a long list of members fits
// on a line.
func few(all any, most int) any {
	v := reflect.ValueOf(all)
	return v.Slice(0, min(v.Len(), most)).Interface()
}

// Window returns the interval over which the rates are measured, or "" if there are no rates.
func (l listView) Window() string { return durationOrNone(l.Over) }

func durationOrNone(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return duration(time.Duration(seconds * float64(time.Second)))
}

// counter is one of the counters of Stats that are not ends.
type counter struct {
	Name  string
	Value uint64
}

// Counters are the other counters of Stats that are not 0.
func (l listView) Counters() []counter {
	all := []counter{
		{"Added", l.Stats.Added}, {"Joined", l.Stats.Joined}, {"Rejected", l.Stats.Refused},
		{"AcksDuplicate", l.Stats.AcksDuplicate}, {"AcksNotMember", l.Stats.AcksNotMember},
		{"AcksUnknown", l.Stats.AcksUnknown}, {"AcksBeyond", l.Stats.AcksBeyond},
		{"Reminded", l.Stats.Reminded}, {"CallbackPanics", l.Stats.CallbackPanics},
	}
	return slices.DeleteFunc(all, func(c counter) bool { return c.Value == 0 })
}

// Kind groups the ends by what they mean to an operator.
func (e endView) Kind() string {
	switch e.kind {
	case waitlist.EndReached, waitlist.EndCompleted:
		return "good"
	case 0, waitlist.EndTimedOut, waitlist.EndUnreachable, waitlist.EndFailed, waitlist.EndSendFailed:
		return "bad"
	}
	return "other"
}

// Of formats n as a part of the requests shown, such as "3 of 50 requests".
func (p peerView) Of(n int) string {
	return fmt.Sprintf("%s of %s", grouped(n), plural(p.shown, "request"))
}

// MissingShare and RefusedShare are the lengths of a peer's bar.
func (p peerView) MissingShare() float64 { return share(p.Missing, p.shown) }
func (p peerView) RefusedShare() float64 { return share(p.Refused, p.shown) }

// Waited is how long a request has waited.
func (e entryView) Waited() string { return duration(e.age) }

// Expires reports whether a request has a deadline.
func (e entryView) Expires() bool { return e.timeout > 0 }

// Spent returns the fraction of its timeout that a request has used up, from 0 to 1.
func (e entryView) Spent() float64 { return share(e.age, e.timeout) }

// Left says how long a request has before its deadline.
func (e entryView) Left() string {
	switch left := e.timeout - e.age; {
	case e.timeout == 0:
		return "none"
	case left < 0:
		return duration(-left) + " over"
	default:
		return duration(left) + " left"
	}
}

// Urgency grows as the deadline comes closer.
func (e entryView) Urgency() string {
	switch spent := e.Spent(); {
	case spent >= 1:
		return "over"
	case spent >= 0.75:
		return "late"
	}
	return "early"
}

func plural[N int | uint64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return grouped(n) + " " + thing + "s"
}
