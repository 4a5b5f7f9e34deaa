package fanout

import "github.com/waitlist-go/waitlist"

// enroll returns the id of a peer that a call names.
func (g *Group[P]) enroll(peer P) uint64 {
	id := g.roster.ID(peer)
	if _, known := g.names.Load(id); !known {
		g.names.Store(id, peer)
	}
	return uint64(id)
}

// PeerDown marks a peer as down until [Group.PeerUp]. New calls skip it, and calls that are waiting for it count it as
// failed with reason. It returns the number of calls that this ends. Each group has to be told separately.
func (g *Group[P]) PeerDown(peer P, reason error) (ended int) {
	current := g.roster.ID(peer)
	ended = g.list.PeerDown(current, reason)
	for id, name := range g.names.Range {
		if id != current && name == any(peer) { // its id before another group pruned the roster
			ended += g.list.PeerDown(id.(waitlist.PeerID), reason)
		}
	}
	return ended
}

// PeerUp undoes [Group.PeerDown]. The peer starts afresh: its earlier failures, latency and stragglers no longer count.
// PeerUp does nothing for a peer that is not down.
func (g *Group[P]) PeerUp(peer P) {
	if id, ok := g.roster.Lookup(peer); ok {
		g.list.PeerUp(id)
	}
}

// Prune forgets the peers for which keep returns false. Call it whenever the topology changes. It drops all that the group,
// its list and its roster hold for them, including that they are down.
//
// Calls in flight are unaffected. If they should stop waiting for a peer, call PeerDown first: after Prune it does not reach them.
//
// Prune moves no data. Copy a replica's data to its replacement before any call names the replacement, or a read can miss an
// acked write.
//
// A later call may still name a pruned peer, unless its Quorum has the peer's old id. The next Prune forgets the peer again.
// If groups share a roster, prune all of them with the same keep: a peer that one drops is new to the others.
func (g *Group[P]) Prune(keep func(P) bool) {
	for _, name := range g.roster.All() {
		if !keep(name) {
			g.roster.Forget(name)
		}
	}
	// Ids are not reused, so one without a name is dead, whichever group made the roster forget it.
	for _, p := range g.list.Peers() {
		if _, named := g.roster.Name(p.Peer); !named && p.Down != nil {
			g.list.PeerUp(p.Peer)
		}
	}
	for id := range g.names.Range {
		if _, named := g.roster.Name(id.(waitlist.PeerID)); !named {
			g.names.Delete(id)
		}
	}
	for id := range g.records.all {
		if _, named := g.roster.Name(waitlist.PeerID(id)); !named {
			g.records.drop(id)
		}
	}
}
