package watch

import (
	"cmp"
	"reflect"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// reading is one list at one scrape. It is immutable.
type reading struct {
	*health.Report
	stats    waitlist.Stats
	names    []string // of Peers
	labels   []string // the names, as bounded by Names
	severity health.Severity
	atRisk   bool
}

var noReading = &reading{Report: new(health.Report)}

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
	if h, was := next.Hedges, cmp.Or(last.Hedges, new(seam.Hedges)); h != nil {
		w.group.hedges.Sent += h.Sent - was.Sent
		w.group.hedges.Won += h.Won - was.Won
		w.group.hedges.Denied += h.Denied - was.Denied
	}
	for _, name := range next.names {
		c.peerLeases.admit(name)
	}
	if !next.Log {
		w.group.addPeersLocked(last.Peers, next, &c.peerLeases)
	}
	return true
}

func (w *watched) read(clock waitlist.Clock) *reading {
	stats, now := w.stats(), clock.Now()
	report := w.monitor.Check(now, stats)
	r := &reading{Report: report, stats: stats, severity: report.Severity(0)}
	if health.MayHaveEntries(stats) {
		r.severity.Oldest = w.age(now)
	}
	for _, p := range r.Peers {
		name := validLabel(w.peerName.of(p.Peer))
		r.names, r.labels = append(r.names, name), append(r.labels, w.group.series(name).label)
	}
	r.atRisk = r.severity.Unhealthy > 0 && report.Risk() != health.Safe
	return r
}

// addPeersLocked adds how much each peer's totals have grown. Totals that fell were reset.
func (g *group) addPeersLocked(before []health.Peer, r *reading, leases *peerLeases) {
	for i, p := range r.Peers {
		var was health.Peer
		for ; len(before) > 0 && before[0].Peer <= p.Peer; before = before[1:] {
			if b := before[0]; b.Peer == p.Peer && !resetSince(b, p) {
				was = b
			}
		}
		sum := g.peers[r.labels[i]]
		g.peers[r.labels[i]] = peerTotals{sum.requests + p.Requests - was.Requests, sum.responses + p.Answers - was.Answers}
		if label := leases.label(r.names[i]); p.Record != nil {
			sum, old := g.results[label], resultsOf(was)
			for j, n := range resultsOf(p) {
				sum[j] += n - old[j]
			}
			g.results[label] = sum
		}
	}
}

func resultsOf(p health.Peer) results {
	if t := p.Record; t != nil {
		return results{float64(t.Successes), float64(t.Failures), float64(t.Canceled), t.SuccessTime}
	}
	return results{}
}

func resetSince(was, p health.Peer) bool {
	for i, n := range resultsOf(p) {
		if n < resultsOf(was)[i] {
			return true
		}
	}
	return p.Requests < was.Requests || p.Answers < was.Answers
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
