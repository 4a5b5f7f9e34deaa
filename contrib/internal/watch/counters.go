package watch

import (
	"cmp"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// totals is what a list has counted in its life. The counters of its group grow as these do.
type totals struct {
	stats  waitlist.Stats
	hedges *seam.Hedges // nil unless the list belongs to a fanout group
	peers  []peerCounts // sorted by id; a log has none
}

// peerCounts is the totals of one peer.
type peerCounts struct {
	id     waitlist.PeerID
	name   string
	label  string    // the name, as bounded by Names
	values []float64 // of those peerTotals that the peer has
}

// addListLocked adds how much a list's totals have grown.
func (g *group) addListLocked(last, next *totals) {
	if last.stats != next.stats || !g.started {
		g.addStatsLocked(&last.stats, &next.stats)
		g.started = true
	}
	if to := next.hedges; to != nil {
		from := cmp.Or(last.hedges, new(seam.Hedges))
		g.growLocked(hedgesSent, from.Sent, to.Sent)
		g.growLocked(hedgesWon, from.Won, to.Won)
		g.growLocked(hedgesDenied, from.Denied, to.Denied)
	}
}

func (g *group) addStatsLocked(from, to *waitlist.Stats) {
	add := func(m *Metric, from, to uint64, label ...string) {
		if from != to || !g.started { // few counters change, and finding a series is slow
			g.growLocked(m, from, to, label...)
		}
	}
	// Running is a gauge, but the alerts join it with the counter of ended requests.
	add(running, uint64(from.Running), uint64(to.Running))
	add(added, from.Added, to.Added)
	add(joined, from.Joined, to.Joined)
	add(rejected, from.Refused, to.Refused)
	add(reminders, from.Reminded, to.Reminded)
	add(panics, from.CallbackPanics, to.CallbackPanics)
	add(ignored, from.AcksDuplicate, to.AcksDuplicate, "duplicate")
	add(ignored, from.AcksNotMember, to.AcksNotMember, "not_member")
	add(ignored, from.AcksUnknown, to.AcksUnknown, "unknown")
	add(ignored, from.AcksBeyond, to.AcksBeyond, "beyond")
	before := make([]uint64, 0, 16) // by End, minus 1
	for _, n := range from.Ends() {
		before = append(before, n)
	}
	for end, n := range to.Ends() {
		add(ended, before[end-1], n, EndLabel(end))
	}
}

func (g *group) growLocked(m *Metric, from, to uint64, label ...string) {
	g.counters[m.of(g.label, label...)] += float64(to) - float64(from)
}

// peerTotals are the counters that come from a peer's totals. From leasedFrom on, peerLeases labels
// them.
var peerTotals = [...]*Metric{peerRequests, peerResponses, peerSuccesses, peerFailures, peerCanceled, peerTime}

const leasedFrom = 2

// totalsOf returns the values of those peerTotals that the peer has.
func totalsOf(p *health.Peer, inFanout bool) []float64 {
	values := append(make([]float64, 0, len(peerTotals)), float64(p.Requests), float64(p.Answers))
	if t := p.Record; t != nil {
		values = append(values, float64(t.Successes), float64(t.Failures))
		if inFanout {
			values = append(values, float64(t.Canceled), t.SuccessTime)
		}
	}
	return values
}

// addPeersLocked adds how much each peer's totals have grown. If any fell, all were reset.
func (g *group) addPeersLocked(before, after []peerCounts, leases *peerLeases) {
	for _, p := range after {
		var was [len(peerTotals)]float64
		for ; len(before) > 0 && before[0].id <= p.id; before = before[1:] {
			if before[0].id == p.id {
				copy(was[:], before[0].values)
			}
		}
		for j, n := range p.values {
			if n < was[j] {
				clear(was[:])
			}
		}
		label := p.label
		for j, n := range p.values {
			if j == leasedFrom {
				label = leases.label(p.name)
			}
			g.counters[peerTotals[j].of(g.label, label)] += n - was[j]
		}
	}
}
