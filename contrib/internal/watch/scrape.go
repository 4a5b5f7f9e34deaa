package watch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist/internal/health"
)

// worstLists is how many lists are reported under their own names, whatever MaxLists is.
const worstLists = 10

// Series identifies one time series of a scraped metric.
type Series struct {
	Metric *Metric
	List   string
	Label  string // value of the metric's second label, if it has one
}

// Values returns the values of the metric's labels.
func (s Series) Values() []string { return []string{s.List, s.Label}[:len(s.Metric.Labels)] }

// Samples are the values of one scrape.
type Samples map[Series]float64

// Scrape reads every list. It also returns the sink of each group.
func (c *Collector) Scrape() (Samples, []Sink) {
	c.mu.Lock()
	lists := slices.Collect(maps.Values(c.lists))
	c.mu.Unlock()
	for _, w := range lists {
		c.refresh(w)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.reassignPeersLocked()
	samples := Samples{}
	var sinks []Sink
	for _, g := range c.groups {
		sinks = append(sinks, g.sink)
		samples.addGroup(g)
		if c.leases.byLabel[g.label] != nil {
			for peer := range g.peers {
				samples.raise(Series{peerDown, g.label, c.peerLeases.label(peer)}, 0) // PeerUp removes a peer from its list
			}
		}
	}
	for _, l := range c.leases.byLabel {
		if l.watched {
			samples.addGauges(l.label, &reading{}) // zeros, even if its lists are forgotten
		}
	}
	var troubled []*watched
	for _, w := range c.lists {
		samples.addGauges(w.lease.label, w.last)
		samples.addPeerGauges(w.lease.label, w.last, &c.peerLeases)
		if !w.last.severity.Healthy() {
			troubled = append(troubled, w)
		}
	}
	samples.addWorst(troubled)
	return samples, sinks
}

func (s Samples) addGroup(g *group) {
	st := g.stats
	if !g.watched {
		return // instrumented but not watched: zeros would be a lie
	}
	s[Series{running, g.label, ""}] = float64(st.Running) // a gauge, but alerts join it with ended
	count := func(m *Metric, label string, n uint64) { s[Series{m, g.label, label}] = float64(n) }
	count(added, "", st.Added)
	count(joined, "", st.Joined)
	count(rejected, "", st.Refused)
	count(reminders, "", st.Reminded)
	count(panics, "", st.CallbackPanics)
	count(ignored, "duplicate", st.AcksDuplicate)
	count(ignored, "not_member", st.AcksNotMember)
	count(ignored, "unknown", st.AcksUnknown)
	count(ignored, "beyond", st.AcksBeyond)
	for end, n := range st.Ends() {
		count(ended, EndLabel(end), n)
	}
	for peer, totals := range g.peers {
		count(peerRequests, peer, totals.requests)
		count(peerResponses, peer, totals.responses)
	}
	for peer, results := range g.results {
		count(peerSuccesses, peer, results.Successes)
		count(peerFailures, peer, results.Failures)
		if g.hadFanout {
			count(peerCanceled, peer, results.Canceled)
			s[Series{peerTime, g.label, peer}] = results.Seconds
		}
	}
	if g.hadFanout {
		count(hedgesSent, "", g.hedges.Sent)
		count(hedgesWon, "", g.hedges.Won)
		count(hedgesDenied, "", g.hedges.Denied)
	}
}

// addGauges merges one list into the gauges of its label.
func (s Samples) addGauges(list string, r *reading) {
	s[Series{parked, list, ""}] += float64(r.stats.Parked)
	s[Series{settling, list, ""}] += float64(r.stats.Settling)
	s[Series{retained, list, ""}] += float64(r.stats.Retained)
	s.raise(Series{oldest, list, ""}, r.severity.Oldest.Seconds())
	if r.log {
		s[Series{atRisk, list, ""}] += oneIf(r.atRisk)
	}
}

func (s Samples) addPeerGauges(list string, r *reading, leases *peerLeases) {
	for i, p := range r.peers {
		peer := leases.label(r.names[i])
		if r.log {
			s.raise(Series{peerLagging, list, peer}, oneIf(p.Confirmed))
		} else {
			s.raise(Series{peerDown, list, peer}, oneIf(p.State == health.Down))
		}
		if p.MatchKnown {
			s.raise(Series{peerLag, list, peer}, float64(p.Behind))
		}
		if t := p.Traffic; t != nil {
			s.raise(Series{peerSilent, list, peer}, oneIf(p.State == health.Silent && p.Confirmed && !t.Idle))
			if r.fanout {
				s.raise(Series{peerSlowed, list, peer}, oneIf(t.Slowed))
				s[Series{peerStragglers, list, peer}] += float64(t.Record.Stragglers)
			}
		}
	}
}

func (s Samples) addWorst(lists []*watched) {
	slices.SortFunc(lists, func(a, b *watched) int {
		return cmp.Or(health.WorstFirst(a.last.severity, b.last.severity), cmp.Compare(a.name, b.name))
	})
	names := map[string]bool{}
	for _, w := range lists {
		if names[w.name] = true; len(names) > worstLists {
			return
		}
		s.raise(Series{worstAge, w.lease.label, w.name}, w.last.severity.Oldest.Seconds())
		s.raise(Series{worstPeers, w.lease.label, w.name}, float64(w.last.severity.Unhealthy))
		s.raise(Series{worstFailures, w.lease.label, w.name}, w.last.severity.Failures)
	}
}

func (s Samples) raise(series Series, value float64) { s[series] = max(s[series], value) }

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
