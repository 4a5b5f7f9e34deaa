package fanout

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// hedgedItems plans the RPCs of a Gather with Hedge or Adaptive. Each item chooses its peers as a Call does, through spares.
// The choices are drafted by peer, and each draft becomes one RPC.
//
// Every RPC is an element of flight.later. An element of flight.peers is never called: it stands for the peer itself, whose
// index is its member, and its load is all the items that name it.
type hedgedItems[P comparable, T any] struct {
	*itemized[P, T]
	hedging hedging
	plans   []peerPlan // by peer
	trial   bool       // see adaptive.Rank
	spares  spares     // of one item at a time
}

type peerPlan struct {
	draft   load
	probe   bool // the draft is one
	cost    time.Duration
	avoided bool // for some item
	unheard int  // RPCs
}

// holdBack drafts the first RPCs, and returns the peers that have one.
func (m *itemized[P, T]) holdBack(delay time.Duration) (called set) {
	h := &hedgedItems[P, T]{itemized: m, plans: make([]peerPlan, len(m.peers))}
	h.hedging, m.hedged, m.flight.hedging = hedging{planner: h, delay: delay}, h, &h.hedging
	idle := newSet(len(m.peers))
	for i := range m.peers {
		p := &m.peers[i]
		if p.member = int32(i); !p.spare && !p.skipped {
			h.hedging.order = append(h.hedging.order, adaptive.Candidate{Peer: p.member, Member: p.member})
			p.spare = true
			idle.put(p.member)
		}
	}
	if m.adaptive {
		m.rank()
	}
	called = h.plan(func(s *spares, it *item) set {
		for _, c := range s.order {
			h.plans[c.Peer].avoided = h.plans[c.Peer].avoided || c.Avoided
		}
		return s.first(m.adaptive || len(m.shapes[it.shape].zoneOf) > 0)
	})
	if m.adaptive {
		for i, c := range h.hedging.order {
			h.hedging.order[i].Avoided = h.plans[c.Peer].avoided
		}
		m.addProbes(called, idle.remove(called))
	}
	for i := range m.peers {
		if p, plan := &m.peers[i], &h.plans[i]; p.probe { // one item shows how the peer is doing
			plan.draft.add(p.load.items[0], p.load.replicas[0])
			plan.probe, p.probe = true, false
		}
	}
	return called
}

func (h *hedgedItems[P, T]) rankQuorums(trial bool) {
	h.trial = trial
	for _, c := range h.hedging.order {
		h.plans[c.Peer].cost = c.Cost
	}
}

// sparesOf returns the choices of an item. They are valid until the next call.
func (h *hedgedItems[P, T]) sparesOf(it *item) *spares {
	s := &h.spares
	s.ballot, s.order = h.ballotOf(it), s.order[:0]
	s.spare, s.awaited = zeros(s.spare, len(s.votes)), zeros(s.awaited, len(s.votes))
	for member, r := range h.replicasOf(it) {
		p := h.at(r.rpc)
		if !p.skipped {
			s.order = append(s.order, adaptive.Candidate{Peer: p.member, Member: int32(member), Cost: h.plans[p.member].cost})
		}
		if r.arrival == 0 && p.rpc == notCalled {
			s.spare.put(int32(member))
		} else if r.arrival == 0 {
			s.awaited.put(int32(member))
		}
	}
	if s.groupZones(h.shapes[it.shape].zoneOf, func(c adaptive.Candidate) int32 { return c.Member }); h.adaptive {
		adaptive.Rank(s.order, s.rule, h.trial)
	}
	return s
}

// plan drafts the members that pick returns for each open item, and returns their peers, or nil if there are none.
func (h *hedgedItems[P, T]) plan(pick func(*spares, *item) set) (peers set) {
	for index := range h.items {
		if it := &h.items[index]; it.state == itemOpen {
			h.draft(index, pick(h.sparesOf(it), it))
		}
	}
	for i := range h.plans {
		if len(h.plans[i].draft.items) > 0 {
			if peers == nil {
				peers = newSet(len(h.plans))
			}
			peers.put(int32(i))
		}
	}
	return peers
}

func (h *hedgedItems[P, T]) draft(index int, members set) {
	it := &h.items[index]
	for member, r := range h.replicasOf(it) {
		if members.has(int32(member)) {
			h.plans[r.rpc].draft.add(index, it.first+int32(member))
		}
	}
}

func (h *hedgedItems[P, T]) planHedgeLocked() set {
	return h.plan(func(s *spares, _ *item) set { return s.backups(s.awaited) })
}

func (h *hedgedItems[P, T]) dropPlanLocked() {
	for i := range h.plans {
		h.plans[i].draft = load{}
	}
}

func (h *hedgedItems[P, T]) sendPlanLocked(_ set, why Attempt) {
	for i := range h.plans {
		plan, of := &h.plans[i], &h.peers[i]
		if len(plan.draft.items) == 0 {
			continue
		}
		draft := plan.draft
		p := &peer[P, results[T]]{name: of.name, id: of.id, record: of.record, member: of.member, load: &draft, probe: plan.probe}
		for nth, at := range draft.replicas {
			h.replicas[at].rpc, h.replicas[at].nth = int32(len(h.peers)+len(h.later)), int32(nth)
		}
		h.later = append(h.later, p)
		plan.draft, plan.probe = load{}, false
		if plan.unheard++; why != AttemptFirst {
			p.calledAt = h.elapsed()
			h.group.engine.Await(h.key, p.id, true)
		}
		if p.probe {
			h.enqueueLocked(p, AttemptProbe)
		} else {
			h.enqueueLocked(p, why)
		}
	}
}

// replaceLocked follows a response that has not decided the call. It sends the open items that failed to their next peers.
func (h *hedgedItems[P, T]) replaceLocked(p *peer[P, results[T]]) {
	if plan := &h.plans[p.member]; !p.spare {
		if plan.unheard--; plan.unheard == 0 {
			h.group.engine.Await(h.key, p.id, false)
		}
	}
	for nth, index := range p.load.items {
		it, at := &h.items[index], p.load.replicas[nth]
		if r := &h.replicas[at]; it.state == itemOpen && r.failed && h.at(r.rpc) == p {
			h.draft(index, h.sparesOf(it).replacements(at-it.first, !p.spare && !p.probe))
		}
	}
	h.sendPlanLocked(nil, AttemptReplacement)
}

// recordLocked shows the list the last response of each peer. That waits for the verdict, because the list does not pass
// on the PeerDown of a peer that has responded.
func (h *hedgedItems[P, T]) recordLocked() {
	recorded := newSet(len(h.peers))
	for _, p := range slices.Backward(h.later) {
		if p.status != pending && !recorded.has(p.member) {
			recorded.put(p.member)
			h.group.engine.Record(h.key, p.id, p.failure)
		}
	}
}

// markUsedLocked marks the RPCs that are part of some item's quorum.
func (h *hedgedItems[P, T]) markUsedLocked() {
	for _, p := range h.later {
		for nth, index := range p.load.items {
			it := &h.items[index]
			p.used = p.used || h.used(it, p.load.replicas[nth]-it.first)
		}
	}
}
