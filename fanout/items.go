package fanout

import (
	"slices"
	"strconv"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// checkEvery is how many items are placed between two looks at the context.
const checkEvery = 512

// itemized is what Batch and Gather share: a flight of many items, each with its own replicas and quorum.
type itemized[P comparable, T any] struct {
	flight[P, T]

	// Guarded by mu, except for where the items go.
	placement
	open    int // undecided items
	scratch itemBallot
}

// failureSource says why a peer that has responded failed an item, if it did.
type failureSource interface {
	failureOf(item int, member int32) (waitlist.Class, error)
}

// place asks for the replicas of n items, and sets up the peers. It calls reject with the error of each item that cannot be
// sent, and stops if that returns an error.
func (m *itemized[P, T]) place(n int, replicas func(int) ([]P, int, error), zones zoning[P], reject func(*Error) *Error) *Error {
	switch {
	case replicas == nil:
		return invalidOption("replicas is nil")
	case n < 0:
		return invalidOption("n is negative: " + strconv.Itoa(n))
	}
	pl := newPlacer(n, zones)
	for i := range n {
		if i%checkEvery == 0 {
			if err := m.admit(); err != nil {
				return err
			}
		}
		var invalid *Error
		if names, need, err := replicas(i); err != nil {
			invalid = newError(0, err)
		} else if invalid = pl.add(names, need); invalid == nil {
			m.open++
			continue
		}
		if err := reject(invalid.at(i)); err != nil {
			return err
		}
		pl.addRejected()
	}
	if err := m.admit(); err != nil {
		return err
	}
	m.placement, m.peers = pl.finish(), make([]peer[P, T], len(pl.peers))
	for i, p := range pl.peers {
		m.peers[i].name, m.peers[i].id = p.name, m.group.enroll(p.name)
	}
	return nil
}

// startAll calls the peers that have items.
func (m *itemized[P, T]) startAll() *Error {
	ids := make([]uint64, 0, len(m.peers))
	for i := range m.peers {
		p := &m.peers[i]
		if p.spare = p.status == pending && len(m.itemsOf(i)) == 0; !p.spare {
			ids = append(ids, p.id)
		}
	}
	return m.start(countRule(len(ids), ids), nil) // the list only shows this rule
}

func (m *itemized[P, T]) startedLocked() {}

// countItemLocked counts a response for an item, and reports whether judgeItemLocked has to follow.
func (m *itemized[P, T]) countItemLocked(index int, ok bool) (judge bool) {
	switch it := &m.items[index]; {
	case it.decided():
	case !ok || it.missing == 0:
		it.missing = 0
		return true
	default:
		if it.missing--; it.missing == 0 {
			it.counted = m.counted
			m.open--
		}
	}
	return false
}

// judgeItemLocked decides an item if its ballot is met or lost, and returns what ballot.lost says.
func (m *itemized[P, T]) judgeItemLocked(index int, source failureSource) (err *Error, defeated bool) {
	met := m.replay(&m.scratch, index, source)
	if !met && len(m.scratch.failures) > 0 {
		if loss, lost := m.scratch.lost(); lost {
			err, defeated = m.scratch.errorOf(loss, m.group.preferOutage), loss.Defeated
		}
	}
	if met || err != nil {
		m.decideLocked(index)
	}
	return err, defeated
}

func (m *itemized[P, T]) decideLocked(index int) {
	m.items[index].counted = m.counted
	m.open--
}

// itemBallot is the ballot of one item, and the responses that went into it. Its memory is reused for the next item.
type itemBallot struct {
	ballot
	heard []heard
}

// replay rebuilds the ballot of an item from the peers' responses, so that items need not keep one each.
func (m *itemized[P, T]) replay(b *itemBallot, index int, source failureSource) (met bool) {
	b.reset(m.rules[m.items[index].rule])
	b.heard = m.appendHeard(b.heard[:0], index)
	for _, h := range b.heard {
		if class, err := source.failureOf(index, h.member()); err != nil {
			b.fail(threshold.Failure{Member: int(h.member()), Class: int8(class), Reason: err})
		} else {
			met = b.vote(h.member(), noFaction)
		}
	}
	return met
}

// heard is a replica that has responded: its arrival in the high half, so that it sorts by that, and its member in the low.
type heard int64

func (h heard) member() int32 { return int32(h) }

// appendHeard appends the replicas whose responses count for an item, in order of arrival.
func (m *itemized[P, T]) appendHeard(all []heard, index int) []heard {
	n := m.items[index].counted
	for member, peer := range m.replicasOf(index) {
		if p := &m.peers[peer]; p.status != pending && p.arrival < n {
			all = append(all, heard(p.arrival)<<32|heard(member))
		}
	}
	if len(all) == 2 { // the usual majority, for which Sort costs 3% of a Gather
		all[0], all[1] = min(all[0], all[1]), max(all[0], all[1])
	} else {
		slices.Sort(all)
	}
	return all
}
