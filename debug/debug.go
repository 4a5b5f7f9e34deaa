package debug

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// Source is a list that the page can show. Both *[waitlist.WaitingList] and
// *[waitlist.WatermarkList] implement it.
//
// To wrap a list, embed the list in the wrapper. If a wrapper only forwards methods, the page shows
// less detail:
//
//   - Peers are shown only if the wrapper has a PeerHealth or Peers method. The wrapper of a log
//     needs the methods Quorum, Watermark and Match instead.
//   - The health of a peer is judged by what changes from one page view to the next.
//   - If the wrapper has Peers but not PeerHealth, the failures of peers are not counted.
//   - If the wrapper has no Done method, the list is never shown as closed.
//   - The age of a log's uncommitted entries is not shown.
//
// Do not wrap the list of a fanout group, because a wrapper hides the group's peer names, latencies
// and hedges.
type Source[K comparable] interface {
	Name() string
	Stats() waitlist.Stats
	Oldest(n int) []waitlist.Parked[K]
}

// Option is an argument of [Handler] or [Registry.Add]: a [List] or a [Setting].
type Option interface{ apply(*page) }

// Setting changes how lists are shown; see [Names] and [Clock]. A setting that is passed to
// [Handler] or [Registry.Add] applies to all lists. A setting that is passed to [List] applies to
// that list only, and takes precedence there.
type Setting struct {
	set func(*settings)
}

func (s Setting) apply(p *page) { p.settings = append(p.settings, s) }

// Names returns a setting that makes the page call name for the names of peers, in place of the
// list's [waitlist.Options].PeerName. For example:
//
//	debug.Names(roster.Name)
//
// The name function must be safe for concurrent use. A peer that has no name is shown by its id.
//
// A fanout group assigns its own ids. The list of a group therefore keeps the group's names, unless
// Names is passed to the [List] call for that list.
func Names[P any](name func(waitlist.PeerID) (P, bool)) Setting {
	return Setting{func(s *settings) {
		s.peerName = func(id waitlist.PeerID) (string, bool) {
			if p, ok := name(id); ok {
				return safetext.Name(p), true
			}
			return "", false
		}
	}}
}

// Clock returns a setting that makes the page use c to measure the age of a request and the time
// that it has left. Pass the clock that the list itself uses. Nil, the default, means the system
// clock. Rates are always measured on the system clock.
func Clock(c waitlist.Clock) Setting {
	now := time.Now
	if c != nil {
		now = c.Now
	}
	return Setting{func(s *settings) { s.now = now }}
}

// List returns an option that shows list on the page under the given name. If name is empty, the
// list's own name is used. List panics if list is nil.
func List[K comparable](name string, list Source[K], settings ...Setting) Option {
	if list == nil {
		panic("debug: List was given no list")
	}
	if name == "" {
		name = cmp.Or(list.Name(), "unnamed list")
	}
	return &listOption[K]{name, list, slices.Clone(settings)}
}

// Handler returns an HTTP handler that serves the page for a fixed set of lists. The handler is
// safe for concurrent use, and does not need to be closed.
//
// Lists appear in the order given. If there are more than 20 lists, the HTML and text formats are
// paged, with the worst lists first. The JSON format always has every list, in the order given,
// unless the query asks for a page.
func Handler(options ...Option) http.Handler {
	p := &page{}
	for _, o := range options {
		o.apply(p)
	}
	p.start()
	return p
}
