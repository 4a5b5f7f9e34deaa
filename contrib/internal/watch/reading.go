package watch

import (
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
)

// reading is one list at one moment. It is large, so no list keeps one, and its memory is reused for
// the next list.
type reading struct {
	health.Report
	totals   totals
	names    []string // of Peers
	severity health.Severity
	done     bool // the list was done before it was read
}

var spareReadings = sync.Pool{New: func() any { return new(reading) }}

// refresh reads a list into r without the lock, and adds the growth of its totals to its group. If
// another reading was counted meanwhile, either may be the newer. refresh then counts nothing, so
// that no counter falls, and returns false. If the list has been retired, r is only marked as done.
func (c *Collector) refresh(w *watched, r *reading) bool {
	c.mu.Lock()
	readings, retired, clock := w.readings, w.retired, w.group.clock
	c.mu.Unlock()
	if retired {
		r.done = true
		return false
	}
	w.read(r, clock)

	c.mu.Lock()
	defer c.mu.Unlock()
	if w.readings != readings || w.retired {
		return false
	}
	for _, name := range r.names {
		c.peerLeases.admit(name)
	}
	w.group.addListLocked(&w.counted, &r.totals)
	w.group.addPeersLocked(w.counted.peers, r.totals.peers, &c.peerLeases)
	w.counted = r.totals
	w.readings++
	return true
}

func (w *watched) read(r *reading, clock waitlist.Clock) {
	r.done = w.isDone()
	stats, now := w.list.Stats(), clock.Now()
	w.monitor.Check(&r.Report, now, stats)
	r.totals = totals{stats: stats, hedges: r.Hedges}
	r.severity = r.Severity(0)
	if health.MayHaveEntries(stats) {
		r.severity.Oldest = w.list.oldestAge(now)
	}
	r.names = r.names[:0]
	for i := range r.Peers {
		p := &r.Peers[i]
		name := validLabel(w.peerName.of(p.Peer))
		r.names = append(r.names, name)
		if !hasCounters(p) {
			continue
		}
		label := w.group.series(name).label // also starts the series that OnEnd feeds
		if !r.Log {
			r.totals.peers = append(r.totals.peers, peerCounts{p.Peer, name, label, totalsOf(p, r.Hedges != nil)})
		}
	}
}

// hasCounters is false for a peer that is listed only for its pipeline.Run. Counters would outlast
// the Run, and the alerts would take them for a sign of TrackPeers.
func hasCounters(p *health.Peer) bool { return p.Conn == nil || p.Record != nil || p.Down != nil }
