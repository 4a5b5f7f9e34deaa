package watch

import (
	"reflect"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// reading is one list at one scrape. It is immutable.
type reading struct {
	stats    waitlist.Stats
	peers    []health.Peer // sorted by id
	names    []string      // of peers
	labels   []string      // the names, as bounded by Names
	hedges   seam.Hedges
	fanout   bool
	severity health.Severity
	log      bool
	atRisk   bool
}

// refresh reads a list without the lock and adds the change to its group. If another
// reading was stored meanwhile, either may be the newer; refresh then discards its own, so
// that no counter falls, and returns false.
func (c *Collector) refresh(w *watched) bool {
	c.mu.Lock()
	last, clock := w.last, w.group.clock
	c.mu.Unlock()
	if last == nil {
		return false
	}
	next := w.read(clock)

	c.mu.Lock()
	defer c.mu.Unlock()
	if w.last != last {
		return false
	}
	w.last = next
	addChange(&w.group.stats, last.stats, next.stats)
	w.group.hedges.Sent += next.hedges.Sent - last.hedges.Sent
	w.group.hedges.Won += next.hedges.Won - last.hedges.Won
	w.group.hedges.Denied += next.hedges.Denied - last.hedges.Denied
	for _, name := range next.names {
		c.peerLeases.admit(name)
	}
	if !next.log {
		w.group.addPeersLocked(last.peers, next, &c.peerLeases)
	}
	return true
}

func (w *watched) read(clock waitlist.Clock) *reading {
	stats, now := w.stats(), clock.Now()
	report := w.monitor.Check(now, stats)
	r := &reading{
		stats: stats, peers: report.Peers, hedges: report.Hedges, severity: report.Severity(0), log: report.Log, fanout: report.Group,
		names: make([]string, len(report.Peers)), labels: make([]string, len(report.Peers)),
	}
	if health.MayHaveEntries(stats) {
		r.severity.Oldest = w.age(now)
	}
	confirmed := false
	for i, p := range r.peers {
		r.names[i] = validLabel(w.peerName.of(p.Peer))
		r.labels[i] = w.group.series(r.names[i]).label
		confirmed = confirmed || p.Confirmed
	}
	r.atRisk = confirmed && report.Risk() != health.Safe
	return r
}

// addPeersLocked adds how much each peer's totals have grown. Totals that fell were reset.
func (g *group) addPeersLocked(before []health.Peer, r *reading, leases *peerLeases) {
	for i, p := range r.peers {
		results := p.Traffic.Total()
		for ; len(before) > 0 && before[0].Peer <= p.Peer; before = before[1:] {
			if was := before[0]; was.Peer == p.Peer && was.Requests <= p.Requests && was.Answers <= p.Answers {
				p.Requests -= was.Requests
				p.Answers -= was.Answers
				results = results.Since(was.Traffic.Total())
			}
		}
		sum := g.peers[r.labels[i]]
		g.peers[r.labels[i]] = peerTotals{sum.requests + p.Requests, sum.responses + p.Answers}
		if label := leases.label(r.names[i]); p.Traffic != nil {
			g.results[label] = g.results[label].Plus(results)
		}
	}
}

// addChange adds to - from to sum, field by field.
func addChange(sum *waitlist.Stats, from, to waitlist.Stats) {
	s, f, t := reflect.ValueOf(sum).Elem(), reflect.ValueOf(from), reflect.ValueOf(to)
	for i := range s.NumField() {
		if field := s.Field(i); field.CanInt() {
			field.SetInt(field.Int() + t.Field(i).Int() - f.Field(i).Int())
		} else {
			field.SetUint(field.Uint() + t.Field(i).Uint() - f.Field(i).Uint())
		}
	}
}

// counters returns stats without its gauges.
func counters(stats waitlist.Stats) waitlist.Stats {
	stats.Parked, stats.Running, stats.Settling, stats.Retained = 0, 0, 0, 0
	return stats
}
