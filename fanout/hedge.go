package fanout

import (
	"slices"

	"github.com/waitlist-go/waitlist"
)

// holdBack marks as spare all peers but the shortest prefix that can meet the quorum, and returns them.
func (c *call[P, T]) holdBack() set {
	spare := c.ballot.newSet()
	for i := range c.peers {
		if p := &c.peers[i]; p.status == pending {
			p.spare = true
			spare.put(p.member)
		}
	}
	c.pickSparesLocked(false, func(i int) { spare.drop(c.peers[i].member) })
	return spare
}

// pickSparesLocked takes spare peers in order until those taken so far can meet the quorum. With another, it goes on
// until the new ones add a way to meet it.
func (c *call[P, T]) pickSparesLocked(another bool, pick func(peer int)) {
	b := &c.ballot
	var space [2]uint64
	n := b.rule.Words()
	both := slices.Grow(space[:0], 2*n)[:2*n]
	awaited, newcomers := set(both[:n]), set(both[n:])
	for i := range c.peers {
		if p := &c.peers[i]; p.status == pending && !p.spare {
			awaited.put(p.member)
		}
	}
	var passOver set
	if len(b.failures) > 0 {
		passOver = b.doomed(0)
	}
	// If those outside failed zones are not enough, the call is lost, and has to hear the rest to pick its error.
	for _, skip := range [...]set{passOver, nil} {
		for i := range c.peers {
			p := &c.peers[i]
			if !p.spare || p.status != pending || skip.has(p.member) {
				continue
			}
			if met, helped := b.prospects(awaited, newcomers); met && (helped || !another) {
				return
			}
			p.spare = false
			awaited.put(p.member)
			newcomers.put(p.member)
			pick(i)
		}
		another = false
	}
}

// callSparesLocked calls the peers that pickSparesLocked takes, and reports whether there were any.
func (c *call[P, T]) callSparesLocked(another bool) (called bool) {
	c.pickSparesLocked(another, func(i int) {
		called = true
		c.peers[i].rpc = running
		c.running++
		c.group.engine.Await(c.key, c.peers[i].id, true)
		go c.run(i)
	})
	return called
}

func (c *call[P, T]) armHedgeLocked() {
	if c.hedge > 0 && c.hedge != waitlist.Forever {
		c.hedgeTimer = c.group.clock.AfterFunc(c.hedge, c.onHedge)
	}
}

func (c *call[P, T]) onHedge() {
	if !c.undecided() || c.checkDeadlines() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.undecided() && c.callSparesLocked(true) {
		c.hedgeTimer.Reset(c.hedge)
	}
}
