package fanout

import (
	"sync/atomic"
	"time"
)

// This file decides which peers a new call skips as busy.
//
// The limits alone fail when a peer is dead and nobody has called PeerDown. A dead peer usually has
// room, so a call that skips a full peer counts on the dead peer instead. That call cannot succeed,
// but it takes up room on the remaining peers, and such calls crowd out the others. The rule is
// therefore: if a peer of a call is overloaded, the call also skips its unresponsive peers.
//
//	full          has reached MaxInFlight or MaxStragglers
//	overloaded    is full, and has recently served an RPC while it was full
//	unresponsive  has served nothing while a whole window of MaxInFlight RPCs was started
//
// A hung peer becomes full at any load, but serves nothing, so it is not overloaded.

const (
	// overloadLasts is how long an RPC that a full peer has served is evidence of an overload. It
	// outlasts a pause or a backlog in which the peer serves nothing in time. If the rule lapsed
	// then, the calls that cannot succeed would keep that backlog from ever clearing.
	overloadLasts = 10 * time.Second

	// minUnserved keeps a few lost hedges from making a peer unresponsive if MaxInFlight is tiny.
	minUnserved = 8

	// One of probeEvery calls that are sent ignores the rule, so that a recovery is noticed.
	probeEvery = 64
)

// progress is what the rule knows about one peer. It stays zero without MaxInFlight.
type progress struct {
	unserved       atomic.Int64 // RPCs that were started since the peer last served one
	servedWhenFull atomic.Pointer[time.Time]
}

// recordServed records that a peer has served an RPC, which must still count toward the limits.
func (g *Group[P]) recordServed(r *record) {
	r.unserved.Store(0)
	if g.full(r) != nil {
		now := g.clock.Now()
		r.servedWhenFull.Store(&now)
	}
}

// full returns the failure of a peer that has reached one of the group's limits, or nil.
func (g *Group[P]) full(r *record) error {
	switch {
	case r.stragglers.Load() >= g.maxStragglers:
		return ErrBusy
	case g.maxInFlight > 0 && r.inFlight.Load() >= g.maxInFlight:
		return errInFlight
	}
	return nil
}

func (g *Group[P]) overloaded(r *record) bool {
	served := r.servedWhenFull.Load()
	return served != nil && g.full(r) != nil && g.clock.Now().Sub(*served) < overloadLasts
}

// busy returns the failure of a peer that a new call must skip, or nil. overload reports whether
// any peer of that call is overloaded.
func (g *Group[P]) busy(r *record, overload bool) error {
	if err := g.full(r); err != nil || !overload {
		return err
	}
	unresponsive := r.unserved.Load() >= max(g.maxInFlight, minUnserved)
	probe := g.lastKey.Load()%probeEvery == 0 // a call that busy peers reject takes no key
	if unresponsive && !probe {
		return errUnresponsive
	}
	return nil
}
