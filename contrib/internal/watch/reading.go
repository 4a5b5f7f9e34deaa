package watch

import (
	"cmp"
	"maps"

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
	done     bool // the list was done before it was read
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
	w.group.addListLocked(last, next)
	for _, name := range next.names {
		c.peerLeases.admit(name)
	}
	if !next.Log {
		w.group.addPeersLocked(last.Peers, next, &c.peerLeases)
	}
	return true
}

func (w *watched) read(clock waitlist.Clock) *reading {
	done := w.isDone()
	stats, now := w.stats(), clock.Now()
	report := w.monitor.Check(now, stats)
	r := &reading{Report: report, stats: stats, severity: report.Severity(0), done: done}
	if health.MayHaveEntries(stats) {
		r.severity.Oldest = w.age(now)
	}
	for _, p := range r.Peers {
		name, label := validLabel(w.peerName.of(p.Peer)), ""
		if hasCounters(p) {
			label = w.group.series(name).label
		}
		r.names, r.labels = append(r.names, name), append(r.labels, label)
	}
	r.atRisk = report.HasUnhealthyMember() && report.Risk() != health.Safe
	return r
}

// hasCounters is false for a peer that is listed only for its pipeline.Run. Counters would outlast
// the Run, and the alerts would take them for a sign of TrackPeers.
func hasCounters(p health.Peer) bool { return p.Conn == nil || p.Record != nil || p.Down != nil }

// addListLocked adds how much a list's counters have grown.
func (g *group) addListLocked(last, next *reading) {
	from, to := &last.stats, &next.stats
	// Running is a gauge, but the alerts join it with the counter of ended requests.
	g.counters[running.of(g.label)] += float64(to.Running - from.Running)
	add := func(m *Metric, from, to uint64, label ...string) {
		g.counters[m.of(g.label, label...)] += float64(to) - float64(from)
	}
	add(added, from.Added, to.Added)
	add(joined, from.Joined, to.Joined)
	add(rejected, from.Refused, to.Refused)
	add(reminders, from.Reminded, to.Reminded)
	add(panics, from.CallbackPanics, to.CallbackPanics)
	add(ignored, from.AcksDuplicate, to.AcksDuplicate, "duplicate")
	add(ignored, from.AcksNotMember, to.AcksNotMember, "not_member")
	add(ignored, from.AcksUnknown, to.AcksUnknown, "unknown")
	add(ignored, from.AcksBeyond, to.AcksBeyond, "beyond")
	before := maps.Collect(from.Ends())
	for end, n := range to.Ends() {
		add(ended, before[end], n, EndLabel(end))
	}
	if from, to := cmp.Or(last.Hedges, new(seam.Hedges)), next.Hedges; to != nil {
		add(hedgesSent, from.Sent, to.Sent)
		add(hedgesWon, from.Won, to.Won)
		add(hedgesDenied, from.Denied, to.Denied)
	}
}

// peerTotals are the counters that come from a peer's totals. From leasedFrom on, peerLeases labels
// them.
var peerTotals = [...]*Metric{peerRequests, peerResponses, peerSuccesses, peerFailures, peerCanceled, peerTime}

const leasedFrom = 2

// totalsOf returns the values of those peerTotals that the peer has.
func (r *reading) totalsOf(p health.Peer) []float64 {
	totals := []float64{float64(p.Requests), float64(p.Answers)}
	if t := p.Record; t != nil {
		totals = append(totals, float64(t.Successes), float64(t.Failures))
		if r.Hedges != nil {
			totals = append(totals, float64(t.Canceled), t.SuccessTime)
		}
	}
	return totals
}

// addPeersLocked adds how much each peer's totals have grown. If any fell, all were reset.
func (g *group) addPeersLocked(before []health.Peer, r *reading, leases *peerLeases) {
	for i, p := range r.Peers {
		if !hasCounters(p) {
			continue
		}
		var was [len(peerTotals)]float64
		for ; len(before) > 0 && before[0].Peer <= p.Peer; before = before[1:] {
			if before[0].Peer == p.Peer {
				copy(was[:], r.totalsOf(before[0]))
			}
		}
		totals, label := r.totalsOf(p), r.labels[i]
		for j, n := range totals {
			if n < was[j] {
				clear(was[:])
			}
		}
		for j, n := range totals {
			if j == leasedFrom {
				label = leases.label(r.names[i])
			}
			g.counters[peerTotals[j].of(g.label, label)] += n - was[j]
		}
	}
}
