// Package debug serves a page of what is parked in the waiting lists of a
// process: what is stuck, since when, and who has not answered.
//
//	http.Handle("/debug/waitlist", debug.Handler(debug.List("writes", writes)))
//
// The page shows data: keys, notes, the names of peers and the reasons they gave. It
// asks nobody for a password. Put it behind the same guard as net/http/pprof.
//
// # What it shows
//
// For each list the page shows how many requests are parked, running and settling, and
// which peers have not answered the oldest of those that are parked. It shows how requests
// ended and at what rate, and the oldest requests themselves. A request that is settling has
// ended, but not all of its peers have answered (see [waitlist.OnSettled]). The page does not
// know which: log the tally that OnSettled's function is given. It works without JavaScript and loads
// nothing from elsewhere. It follows the reader's preference for light or dark, and
// fits a phone.
//
// # Query parameters
//
//	format=html, json, text  default: see below
//	n=50                     how many of the oldest to look at, in each list: 1 to 1000
//	peer=NAME                only requests that this peer has not acked; a name or an id
//	text=TEXT                only requests whose key, note or reason contains TEXT, in any case
//	list=NAME                only this list
//	refresh=5                reload every 5 seconds: 1 to 3600; 0: never
//
// A value that makes no sense is answered with status 400 and a sentence, a list that
// does not exist with 404, a query over 8 KiB with 414. Filters look at the n oldest requests and no further.
//
// Without format, an Accept header that names text/html, application/json or text/plain
// decides, by its q values. If it names none of them, curl, Wget and HTTPie get plain
// text and everybody else HTML. A GET and a HEAD are answered, any other method is
// refused with status 405.
//
// The JSON holds the same as the page: "lists" with "stats" (the fields of
// [waitlist.Stats]), "ends", "peers" and "oldest". Times are in RFC 3339, spans in
// seconds. Requests are as [waitlist.Parked.MarshalJSON] writes them, but with the age
// and with the names of peers. The plain text has no fixed form.
//
// # Rates
//
// The handler keeps no goroutine. Each load of the page compares the counters of a list
// with those of an earlier load, about ten seconds ago and at least one. The first load
// compares with the call of [Handler]. The page says how long ago that was. At most a
// dozen copies of [waitlist.Stats] are kept per list.
//
// # Costs
//
// A load calls Stats and Oldest(n) once for each list that it shows. Oldest looks at
// everything parked and copies n entries. The page changes nothing in a list.
//
// Keys, notes and reasons have the texts of [waitlist.Parked.MarshalJSON], so they look as
// they do in logs. They are printed while the requests may be in use. So what a key or a
// note points to must not change while the entry is parked.
package debug

import (
	"cmp"
	"net/http"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Source is what the page asks of a list. Both *[waitlist.WaitingList] and
// *[waitlist.WatermarkList] are one.
//
// If a source also has the methods Done, Watermark or Match of those lists, the page
// shows whether the list is closed, the watermark, and up to where each peer has acked.
type Source[K comparable] interface {
	Name() string
	Stats() waitlist.Stats
	Oldest(n int) []waitlist.Parked[K]
}

// Option is an argument of [Handler]: a list, made by [List], or a [Setting].
type Option interface{ apply(*page) }

// Setting changes how lists are shown: [Names], [Clock]. Given to [Handler] it is for
// all lists of the page; given to [List] it is for that one and wins.
type Setting struct{ set func(*settings) }

func (s Setting) apply(p *page) { p.settings = append(p.settings, s) }

// settings of one list.
type settings struct {
	name func(waitlist.PeerID) string // "": it has none
	now  func() time.Time
}

// Names gives peers their names. It is made for [waitlist.Roster]:
//
//	debug.Names(roster.Name)
//
// Any function will do that reports whether an id has a name. It is called while a page
// is made, by several goroutines at once. Peers without a name are shown by their id.
func Names[P any](name func(waitlist.PeerID) (P, bool)) Setting {
	return Setting{func(s *settings) {
		s.name = func(id waitlist.PeerID) string {
			if p, ok := name(id); ok {
				return text(p)
			}
			return ""
		}
	}}
}

// Clock sets the clock by which the page tells ages and the time left. Give it the clock
// that the list has. Nil means the system clock, as in [waitlist.Options], and is the
// default. Rates always follow the system clock.
func Clock(c waitlist.Clock) Setting {
	now := time.Now
	if c != nil {
		now = c.Now
	}
	return Setting{func(s *settings) { s.now = now }}
}

// List adds a list to the page, under a name; if name is empty, under the list's own. It
// panics if list is nil.
func List[K comparable](name string, list Source[K], settings ...Setting) Option {
	if list == nil {
		panic("debug: List was given no list")
	}
	if name == "" {
		name = cmp.Or(list.Name(), "unnamed list")
	}
	s := &source{name: name, settings: settings, stats: list.Stats}
	s.oldest = func(n int) []parked {
		var all []parked
		for _, p := range list.Oldest(n) {
			all = append(all, parked{p.Since, p.Deadline, p.Tally, p.MarshalJSON})
		}
		return all
	}
	if l, ok := list.(interface{ Done() <-chan struct{} }); ok {
		s.done = l.Done
	}
	if l, ok := list.(interface{ Watermark() K }); ok {
		s.watermark = func() string { return text(l.Watermark()) }
	}
	if l, ok := list.(interface {
		Match(waitlist.PeerID) (K, bool)
	}); ok {
		s.match = func(peer waitlist.PeerID) string {
			if index, known := l.Match(peer); known {
				return text(index)
			}
			return ""
		}
	}
	return s
}

// Handler returns the page of the given lists, in their order. It is ready at once, may
// serve any number of requests at a time, and needs no closing.
func Handler(options ...Option) http.Handler {
	p := &page{}
	for _, o := range options {
		o.apply(p)
	}
	for _, s := range p.sources {
		s.init(p.settings)
	}
	return p
}
