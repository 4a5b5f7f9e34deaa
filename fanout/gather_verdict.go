package fanout

import "github.com/waitlist-go/waitlist"

func (g *gather[P, T]) judgeLocked(l *leg[P, results[T]]) (done bool, err *Error) {
	done, err = g.countItemsLocked(l)
	if g.hedged != nil {
		g.hedged.updatePeerLocked(l)
		if !done {
			g.hedged.replaceLocked(l)
		}
	}
	return done, err
}

// countItemsLocked counts the status of a leg for each of its open items, and reports whether
// that decides the call.
func (g *gather[P, T]) countItemsLocked(l *leg[P, results[T]]) (done bool, err *Error) {
	var classes []waitlist.Class
	if l.status == succeeded { // otherwise the RPC may still be writing the classes
		classes = l.value.classes
	}
	for nth, index := range l.load.items {
		it, at := &g.items[index], l.load.replicas[nth]
		r := &g.replicas[at]
		if it.state != itemOpen || r.counted() {
			continue
		}
		it.count(r)
		if l.failure != nil {
			r.failed, r.class = true, l.class
		} else if classes != nil && l.value.items[nth].Err != nil {
			r.failed, r.class = true, classes[nth]
		}

		s, member := g.shapes[it.shape], at-it.first
		defeated := false // the failures of one class have made the item's quorum unreachable
		switch {
		case !r.failed:
			met := s.add(g.successes[it.row:], member, s.toMeet)
			if met {
				it.state = itemMet
				g.open--
				continue
			}
		case l.class == waitlist.Fatal:
			continue // a Fatal error of the whole RPC ends the call below, and so all open items
		case r.class == waitlist.Fatal:
			g.failLocked(index, rankFatal, func() *Error { return fatal(g.resultOf(r).Err) })
			continue
		case r.class > waitlist.Inconclusive: // an Inconclusive error cannot end an item early
			defeated = s.add(g.failuresOf(r.class)[it.row:], member, s.toDefeat)
		}

		// Judging visits all replicas of the item, so do it only when the quorum can be lost.
		if defeated || it.counted == it.size {
			g.judgeItemLocked(index)
		}
	}
	switch {
	case l.class == waitlist.Fatal:
		return true, fatal(l.failure)
	case g.open == 0:
		return true, g.summary()
	}
	return false, nil
}

// judgeItemLocked fails an item if its ballot is lost.
func (g *gather[P, T]) judgeItemLocked(index int) {
	b := g.ballotOf(&g.items[index])
	if loss, lost := b.lost(); lost {
		g.failLocked(index, rankOfLoss(&loss), func() *Error { return b.errorOf(loss) })
	}
}
