package debug

import (
	"cmp"
	"net/http"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// Source is a list that the page can show. Both *[waitlist.WaitingList] and
// *[waitlist.WatermarkList] implement it.
//
// To wrap a list, embed it. A wrapper that only forwards methods loses detail:
//
//   - Peers are shown only if it has PeerHealth or Peers, or for a log Quorum, Watermark and Match.
//   - They are judged by what changes from one load to the next.
//   - With Peers but no PeerHealth, their failures are not counted.
//   - Without Done, it is never shown as closed.
//
// Do not wrap the list of a fanout group, since that hides the group's names, latencies and hedges.
type Source[K comparable] interface {
	Name() string
	Stats() waitlist.Stats
	Oldest(n int) []waitlist.Parked[K]
}

// Option is an argument of [Handler] or [Registry.Add]: a [List] or a [Setting].
type Option interface{ apply(*page) }

// Setting changes how lists are shown; see [Names] and [Clock]. Passed to [Handler] or
// [Registry.Add], it applies to all lists. Passed to [List], it overrides that for one list.
type Setting struct {
	set func(*settings)
}

func (s Setting) apply(p *page) { p.settings = append(p.settings, s) }

// Names sets how peers are named, in place of the list's [waitlist.Options].PeerName:
//
//	debug.Names(roster.Name)
//
// name must be safe for concurrent use. Peers without a name are shown by id. A fanout group
// assigns its own ids, so its list keeps the group's names unless Names is passed to its [List].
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

// Clock sets the clock that measures ages and time left.
// Pass the list's own clock. Nil, the default, means the system clock. Rates always use the
// system clock.
func Clock(c waitlist.Clock) Setting {
	now := time.Now
	if c != nil {
		now = c.Now
	}
	return Setting{func(s *settings) { s.now = now }}
}

// List shows a list under the given name, or under its own if name is empty. It panics if
// list is nil.
func List[K comparable](name string, list Source[K], settings ...Setting) Option {
	if list == nil {
		panic("debug: List was given no list")
	}
	if name == "" {
		name = cmp.Or(list.Name(), "unnamed list")
	}
	return &listOption[K]{name, list, settings}
}

// Handler returns the page for a fixed set of lists. It is safe for concurrent use and
// needs no closing.
//
// Lists appear in the order given. With more than 20, HTML and text are paged, worst first.
// JSON always has every list, in order, unless the query asks for a page.
func Handler(options ...Option) http.Handler {
	p := &page{}
	for _, o := range options {
		o.apply(p)
	}
	p.start()
	return p
}
