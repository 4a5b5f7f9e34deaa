package fanout

import (
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// A peer of a Batch returns one error for all its items, so its refusal may be about another item.
// The peer has still seen the good items. A Batch therefore picks its error by this rule:
//
//  1. From best to worst, a response is a success, a refusal (from the highest class to the
//     lowest), or an outage. An Inconclusive error is as bad as an outage.
//  2. An item ranks as its need-th best response (rankIf).
//  3. The batch fails with the error of its worst item. Within a class, it prefers an item that
//     this class alone has lost, because only that item's Cause is of this class (rankOf, lossOf).
//  4. An item is decided once no missing response can change its rank (judgeItemLocked). The batch
//     ends once no open item can become worse than the worst decided item (errorIsFinalLocked).
//
// So if the batch fails with a refusal, each item has as many peers as it needs that have
// succeeded, or have refused with that class or a higher one.

func (b *batch[P]) judgeLocked(l *leg[P, results[struct{}]]) (done bool, err *Error) {
	if endsAtOnce := b.countItemsLocked(l); endsAtOnce {
		return true, b.worst
	}
	if l.class == waitlist.Fatal {
		return true, fatal(l.failure)
	}
	// After an outage or a rejection, DecideAll waits until all items are decided.
	if b.isRefused() && b.errorIsFinalLocked() {
		b.open = 0 // or endedLocked would report an open item as undecided
	}
	if b.open == 0 {
		return true, b.summary()
	}
	return false, nil
}

// isRefused reports whether the worst decided item ranks with a class above 0.
func (b *batch[P]) isRefused() bool { return b.worst != nil && b.worstRank > rankRejected }

// countItemsLocked counts the status of a leg for each of its open items. Without DecideAll, it
// stops at the first item that is lost to outages.
func (b *batch[P]) countItemsLocked(l *leg[P, results[struct{}]]) (endsAtOnce bool) {
	for nth, index := range l.load.items {
		it, r := &b.items[index], &b.replicas[l.load.replicas[nth]]
		if it.state != itemOpen {
			continue
		}
		it.count(r)
		if l.failure == nil {
			b.successes[it.row]++
		} else {
			r.failed, r.class = true, l.class
			if l.class > waitlist.Inconclusive {
				b.failuresOf(l.class)[it.row]++
			}
		}

		s, successes := b.shapes[it.shape], b.successes[it.row]
		switch lost := it.counted-successes >= s.toDefeat[0]; {
		case successes == s.toMeet[0]:
			it.state = itemMet
			b.open--
		case lost && l.class != waitlist.Fatal: // a Fatal error ends the call, and so all open items
			b.judgeItemLocked(index)
			if b.failFast && b.worst != nil && !b.isRefused() {
				return true
			}
		}
	}
	return false
}

// judgeItemLocked fails an item if no missing response can change its rank.
func (b *batch[P]) judgeItemLocked(index int) {
	it := &b.items[index]
	if worst, best := b.possibleRanks(it); worst == best {
		b.failLocked(index, worst, func() *Error { return b.lossOf(it, classOfRank(worst)) })
	}
}

// errorIsFinalLocked reports whether no open item can become worse than the worst decided item. An
// item that has passed this test always will, so the test resumes at the item that failed it last.
func (b *batch[P]) errorIsFinalLocked() bool {
	for ; b.awaited < len(b.items); b.awaited++ {
		visit(1)
		if it := &b.items[b.awaited]; it.state == itemOpen {
			if worst, _ := b.possibleRanks(it); worst < b.worstRank {
				return false
			}
		}
	}
	return true
}

// possibleRanks returns the worst and the best rank that an open item can still get.
func (b *batch[P]) possibleRanks(it *item) (worst, best int) {
	var missing int32
	if it.counted < it.size {
		// An Inconclusive error cannot end an item early, so until then it counts as missing.
		missing = it.size - b.successes[it.row]
		for class := range b.failures {
			missing -= b.failureCount(it, class)
		}
	}
	return b.rankIf(it, 0, missing), b.rankIf(it, missing, 0)
}

// rankIf returns the rank that an item would have after this many further successes and failures.
//
// A further failure cannot lower the class of the item's need-th best response, because a response
// that is not counted here is already as bad as an outage. The worst that it can do is to have that
// same class, so that this class alone loses the item.
func (b *batch[P]) rankIf(it *item, successes, failures int32) int {
	s := b.shapes[it.shape]
	needed := s.toMeet[0] - b.successes[it.row] - successes
	if needed <= 0 {
		return rankMet
	}
	class := max(len(b.failures)-1, 0)
	for ; class > 0 && b.failureCount(it, class) < needed; class-- {
		needed -= b.failureCount(it, class)
	}
	return rankOf(waitlist.Class(class), b.failureCount(it, class)+failures >= s.toDefeat[0])
}

// lossOf returns the error of a decided item that ranks with this class.
func (b *batch[P]) lossOf(it *item, class waitlist.Class) *Error {
	ballot := b.ballotOf(it)
	// The refusals of higher classes count like successes, and no missing response matters.
	ballot.failures = slices.DeleteFunc(ballot.failures, func(f threshold.Failure) bool { return f.Class > int8(class) })
	everyone := ballot.newSet()
	ballot.rule.Voters(everyone)
	loss, _ := ballot.rule.Judge(everyone, ballot.failures)
	return ballot.errorOf(loss)
}
