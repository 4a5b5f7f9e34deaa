package watch

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/health"
)

// gauges is the sum of the lists of one label, in one scrape. Finding a series by its labels is
// slow, so a scrape does that for each sum, and not for each list.
type gauges struct {
	parked, settling, retained int
	oldest, uncommitted        time.Duration
	logs, atRisk               int
	peers                      map[peerKind]*peerSum
}

// peerKind is all that decides which series a peer of a list has, and the values of those that are
// 0 or 1. Thousands of logs on a few hosts have only a few kinds.
type peerKind struct {
	name               string
	state              health.State
	inLog, inFanout    bool
	connected, tracked bool // it has a Conn; it has a Record
	outsider           bool
	matchKnown         bool
	slowed             bool
}

// peerSum is the other values of all peers of one kind.
type peerSum struct {
	behind     uint64
	stragglers int
}

func newGauges() *gauges { return &gauges{peers: map[peerKind]*peerSum{}} }

func (g *gauges) add(r *reading) {
	stats := &r.totals.stats
	g.parked += stats.Parked
	g.settling += stats.Settling
	g.retained += stats.Retained
	g.oldest = max(g.oldest, r.severity.Oldest)
	g.uncommitted = max(g.uncommitted, r.UncommittedAge)
	if r.Log {
		g.logs++
	}
	if r.HasUnhealthyMember() && r.Risk() != health.Safe {
		g.atRisk++
	}
	for i := range r.Peers {
		p := &r.Peers[i]
		kind := peerKind{
			name: r.names[i], state: p.State,
			inLog: r.Log, inFanout: r.Hedges != nil,
			connected: p.Conn != nil, tracked: p.Record != nil,
			outsider: p.Outsider, matchKnown: p.MatchKnown, slowed: p.Slowed,
		}
		sum := g.peers[kind]
		if sum == nil {
			sum = new(peerSum)
			g.peers[kind] = sum
		}
		sum.behind = max(sum.behind, p.Behind)
		if kind.tracked {
			sum.stragglers += p.Record.Stragglers
		}
	}
}

// addGauges adds the gauges of one label.
func (s Samples) addGauges(list string, g *gauges, leases *peerLeases) {
	s[parked.of(list)] = float64(g.parked)
	s[settling.of(list)] = float64(g.settling)
	s[retained.of(list)] = float64(g.retained)
	s[oldest.of(list)] = g.oldest.Seconds()
	if g.logs > 0 {
		s[atRisk.of(list)] = float64(g.atRisk)
		s[uncommitted.of(list)] = g.uncommitted.Seconds()
	}
	for kind, sum := range g.peers {
		s.addPeerGauges(list, leases.label(kind.name), kind, sum)
	}
}

// addPeerGauges merges the peers of one kind into the gauges of their labels.
func (s Samples) addPeerGauges(list, peer string, p peerKind, sum *peerSum) {
	s.addState(list, peer, p.state)
	if p.inLog || p.connected {
		s.raise(peerLagging.of(list, peer), oneIf(p.state == health.Lagging))
	}
	if p.inLog {
		s.raise(peerInQuorum.of(list, peer), oneIf(!p.outsider))
	} else {
		s.raise(peerDown.of(list, peer), oneIf(p.state == health.Down))
	}
	if p.matchKnown {
		s.raise(peerLag.of(list, peer), float64(sum.behind))
	}
	if p.tracked || p.connected {
		s.raise(peerSilent.of(list, peer), oneIf(p.state == health.Silent))
	}
	if p.tracked && p.inFanout {
		s.raise(peerSlowed.of(list, peer), oneIf(p.slowed))
		s[peerStragglers.of(list, peer)] += float64(sum.stragglers)
	}
}

// addState merges a state into a label, which lists and peers may share. It is ok only if all of
// them are.
func (s Samples) addState(list, peer string, state health.State) {
	ok := 1.0
	for each := health.OK + 1; each <= health.Down; each++ {
		series := peerState.of(list, peer, each.String())
		s.raise(series, oneIf(each == state))
		ok = min(ok, 1-s[series])
	}
	s[peerState.of(list, peer, health.OK.String())] = ok
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
