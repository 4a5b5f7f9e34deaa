package debug

import (
	"strconv"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// source is one list of one page.
type source struct {
	anyList
	name      string
	defaults  settings
	overrides []Setting // these override the page's settings; the last one wins

	// History, each with its own lock.
	pageViews pageViews
	monitor   *health.Monitor
}

// anyList is a list with the type of its keys erased. listOption implements it.
type anyList interface {
	stats() waitlist.Stats
	oldest(n int) (count int, entry func(i int) waitlist.Parked[any])
	closed() bool
	watermark() string            // "": it has none
	match(waitlist.PeerID) string // "": unknown
}

type settings struct {
	peerName func(waitlist.PeerID) (string, bool) // may be nil
	now      func() time.Time
}

type listOption[K comparable] struct {
	name     string
	list     Source[K]
	settings []Setting
}

// apply adds a new source, so pages that share the option do not share history.
func (o *listOption[K]) apply(p *page) {
	s := &source{anyList: o, name: o.name, defaults: settings{now: time.Now}, monitor: health.NewMonitor[K](o.list)}
	if name := seam.PeerName(o.list); name != nil {
		s.defaults.peerName = func(id waitlist.PeerID) (string, bool) {
			if text := name(uint64(id)); text != strconv.FormatUint(uint64(id), 10) {
				return text, true
			}
			return "", false
		}
	}
	if names := health.GroupNames(o.list); names != nil {
		s.overrides = []Setting{Names(names)} // a group's ids are not those of the page's roster
	}
	s.overrides = append(s.overrides, o.settings...)
	p.sources = append(p.sources, s)
}

func (o *listOption[K]) stats() waitlist.Stats { return o.list.Stats() }

func (o *listOption[K]) watermark() string {
	if l, ok := o.list.(interface{ Watermark() K }); ok {
		return safetext.Of(l.Watermark())
	}
	return ""
}

func (o *listOption[K]) match(peer waitlist.PeerID) string {
	if l, ok := o.list.(interface {
		Match(waitlist.PeerID) (K, bool)
	}); ok {
		if index, known := l.Match(peer); known {
			return safetext.Of(index)
		}
	}
	return ""
}

// oldest returns the number of oldest requests, up to n, and a function that converts one of them.
// Converting on demand saves a search of all lists from copying every request.
func (o *listOption[K]) oldest(n int) (int, func(int) waitlist.Parked[any]) {
	oldest := o.list.Oldest(n)
	return len(oldest), func(i int) waitlist.Parked[any] {
		p := &oldest[i]
		return waitlist.Parked[any]{Key: p.Key, Note: p.Note, Since: p.Since, Deadline: p.Deadline, Tally: p.Tally}
	}
}

// closed reports whether the list is closed and its last callback has returned.
func (o *listOption[K]) closed() bool {
	l, ok := o.list.(interface{ Done() <-chan struct{} })
	if !ok {
		return false
	}
	select {
	case <-l.Done():
		return true
	default:
		return false
	}
}

// reading is a source as one page view sees it. It is cheap enough to take of every list.
type reading struct {
	*source
	settings
	current waitlist.Stats
	report  health.Report

	// For paged output.
	severity health.Severity
	matches  bool // it passes the filters
	position int  // in the order added
}

// read takes a reading under the page's settings.
func (s *source) read(shared []Setting) *reading {
	r := new(reading)
	s.readInto(r, shared)
	return r
}

// readInto is like read, but reuses the memory of r.
func (s *source) readInto(r *reading, shared []Setting) {
	r.source, r.settings = s, s.defaults
	for _, layer := range [][]Setting{shared, s.overrides} {
		for _, setting := range layer {
			if setting.set != nil {
				setting.set(&r.settings)
			}
		}
	}
	r.current = s.stats()
	s.monitor.Check(&r.report, r.now(), r.current)
}

// peer returns a peer with its name. If the name function panics, the peer has no name.
func (s settings) peer(id waitlist.PeerID) (p peer) {
	p.ID = id
	if s.peerName != nil {
		guard.Each(guard.Ignore, func() { p.Name, _ = s.peerName(id) })
	}
	return p
}
