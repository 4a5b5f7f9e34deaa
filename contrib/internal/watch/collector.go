// Package watch is the part of the metrics adapters that does not depend on a metrics
// system. It defines the metrics, sums lists of the same name, and bounds label values.
package watch

import (
	"strings"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
)

// List is what an adapter reads of a list.
type List[K comparable] interface {
	Name() string
	Stats() waitlist.Stats
	Oldest(n int) []waitlist.Parked[K]
}

// Config configures a [Collector].
type Config struct {
	MaxLists, MaxPeers int
	PeerName           func(waitlist.PeerID) string // may be nil
	NewSink            func(list string) Sink       // called with the collector's lock held
}

// Collector holds the watched lists, in one group for each value of the label list.
//
// Up to MaxLists names have a group, and the rest share [Other]. A group whose last list
// was forgotten is idle: it keeps its series until a new name needs its place.
type Collector struct {
	config     Config
	peerLabels *Names
	recorders  sync.Map // label to *recorder: the keys of groups, for OnEnd to read without mu

	mu      sync.Mutex // never held while a list, a clock or PeerName is called
	lists   map[any]*watched
	groups  map[string]*group
	forgets uint64
}

// group is the lists that share a label.
type group struct {
	*recorder
	label string

	// Guarded by the collector's lock.
	clock     waitlist.Clock
	lists     int
	idleSince uint64 // the collector's forgets when it became idle; 0: not idle

	stats    waitlist.Stats        // sum of the latest reading of every list that it ever had
	reported waitlist.Stats        // stats at the last scrape
	peers    map[string]peerTotals // by label; unlike a list's totals, they survive PeerUp
}

type peerTotals struct{ requests, responses uint64 }

// watched is one list, with the type of its keys erased.
type watched struct {
	name     string // its own, even if its group is Other
	group    *group
	peerName namer
	stats    func() waitlist.Stats
	age      func(now time.Time) time.Duration // of the oldest request
	monitor  *health.Monitor

	last *reading // guarded by the collector's lock; nil once it is forgotten
}

// NewCollector returns a collector without lists.
func NewCollector(config Config) *Collector {
	return &Collector{config: config, peerLabels: NewNames(config.MaxPeers), lists: map[any]*watched{}, groups: map[string]*group{}}
}

// Instrument returns opts with an OnEnd that records each end and then calls the OnEnd that
// opts had. Ages of lists of this name are measured by the Clock of opts.
func (c *Collector) Instrument(opts waitlist.Options) waitlist.Options {
	name, next := validLabel(opts.Name), opts.OnEnd
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.admitLocked(name); opts.Clock != nil {
		g.clock = opts.Clock
	}
	opts.OnEnd = func(e waitlist.Ended) {
		if next != nil {
			defer next(e)
		}
		c.recorder(name).record(e) // looked up each time: options may outlive their group
	}
	return opts
}

func (c *Collector) recorder(name string) *recorder {
	for _, label := range [...]string{name, Other} {
		if r, ok := c.recorders.Load(label); ok {
			return r.(*recorder)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groupLocked(Other).recorder
}

// Watch adds a list until forget is called. Watching it twice counts it once.
func Watch[K comparable](c *Collector, list List[K]) (forget func()) {
	w := &watched{
		name: validLabel(list.Name()), peerName: c.config.PeerName,
		stats: list.Stats, monitor: health.NewMonitor[K](list), last: &reading{},
		age: func(now time.Time) time.Duration {
			for _, p := range list.Oldest(1) {
				return max(now.Sub(p.Since), 0)
			}
			return 0
		},
	}
	if w.peerName == nil {
		w.peerName = orDecimal(health.GroupNames(list))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists[list] == nil {
		c.lists[list], w.group = w, c.admitLocked(w.name)
		w.group.lists++
		if w.group.lists == 1 {
			w.group.setNames(w.peerName)
		} else if c.config.PeerName == nil {
			w.group.setNames(nil) // OnEnd cannot tell whose roster an id is from
		}
	}
	return func() { c.forget(list) }
}

// forget removes a list's gauges from its group and leaves its final counters.
func (c *Collector) forget(list any) {
	c.mu.Lock()
	w := c.lists[list]
	delete(c.lists, list)
	c.mu.Unlock()
	if w == nil {
		return
	}
	for !c.refresh(w) { // only scrapes that have already begun can get in the way
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	g := w.group
	addChange(&g.stats, w.last.stats, counters(w.last.stats))
	w.last = nil
	c.forgets++
	if g.lists--; g.lists == 0 {
		g.idleSince = c.forgets
	}
}

// admitLocked returns the group for a new list.
func (c *Collector) admitLocked(name string) *group {
	named := len(c.groups)
	if c.groups[Other] != nil {
		named--
	}
	if c.groups[name] == nil && named >= c.config.MaxLists && !c.evictLocked() {
		name = Other
	}
	g := c.groupLocked(name)
	g.idleSince = 0
	return g
}

func (c *Collector) groupLocked(label string) *group {
	g := c.groups[label]
	if g == nil {
		label = strings.Clone(label) // the caller's may be part of something larger
		g = &group{
			label: label, recorder: newRecorder(c.config.NewSink(label), c.peerLabels, c.config.PeerName),
			clock: waitlist.SystemClock(), peers: map[string]peerTotals{},
		}
		c.groups[label] = g
		c.recorders.Store(label, g.recorder)
	}
	return g
}

// evictLocked removes the group that has been idle longest, if any. Other inherits only
// what no scrape has reported: a lifetime of failures at once would set off alerts.
func (c *Collector) evictLocked() bool {
	var victim *group
	for _, g := range c.groups {
		if g.label != Other && g.idleSince > 0 && (victim == nil || g.idleSince < victim.idleSince) {
			victim = g
		}
	}
	if victim == nil {
		return false
	}
	delete(c.groups, victim.label)
	c.recorders.Delete(victim.label)
	if reported := counters(victim.reported); reported != victim.stats {
		addChange(&c.groupLocked(Other).stats, reported, victim.stats)
	}
	return true
}
