package fanout

import "github.com/waitlist-go/waitlist"

// PeerDown marks a peer as down until [Group.PeerUp]. New calls skip it, and calls that are waiting for it count it as
// failed with reason. It returns the number of calls that this ends. Each group has to be told separately.
func (g *Group[P]) PeerDown(peer P, reason error) (ended int) {
	return g.list.PeerDown(g.roster.ID(peer), reason)
}

// PeerUp undoes [Group.PeerDown]. The peer starts afresh: its earlier failures, latency and stragglers no longer count.
// PeerUp does nothing for a peer that is not down.
func (g *Group[P]) PeerUp(peer P) {
	if id, ok := g.roster.Lookup(peer); ok {
		g.list.PeerUp(id)
	}
}

// Prune drops all that the group, its list and its roster hold for the peers that keep rejects, including that they are
// down. Call it whenever the topology changes. Calls in flight are unaffected, and a later PeerDown does not reach them:
// call that first if they should stop waiting for the peer.
//
// A later call that still names such a peer works, unless its Quorum has the peer's old id, and the next Prune removes
// what it left. Prune all groups that share a roster, with the same keep: a peer that one drops is new to the others.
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
	for id := range g.records.all {
		if _, named := g.roster.Name(waitlist.PeerID(id)); !named {
			g.records.drop(id)
		}
	}
}
