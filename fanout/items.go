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
	open     int                 // undecided items
	failures []threshold.Failure // memory for the item that is being judged
	heard    []heard             // likewise; after the end, the caller reuses it
}

// failureSource says why a peer that has responded failed an item, if it did.
type failureSource interface {
	failureOf(replica) (waitlist.Class, error)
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
		m.peers[i].name, m.peers[i].id = p.name, uint64(m.group.roster.ID(p.name))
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

// countItemLocked counts a peer's response for one of its items, and reports whether that may have lost the item.
func (m *itemized[P, T]) countItemLocked(index, peer int, ok bool) (mayBeLost bool) {
	it := &m.items[index]
	if it.decided {
		return false
	}
	if !ok {
		it.troubled = true
	} else if cast(m.rules[it.rule], m.votesOf(index), m.memberOf(index, peer)) {
		m.decideLocked(index)
		return false
	}
	return it.troubled
}

// lostLocked is ballot.lost for an item. An item keeps only its votes. Its failures are collected from the peers when
// needed, so they take no memory.
func (m *itemized[P, T]) lostLocked(index int, source failureSource) (cause error, defeated bool) {
	replicas := m.replicasOf(index)
	b := ballot{rule: m.rules[m.items[index].rule], votes: m.votesOf(index), failures: m.failures[:0]}
	m.heard = m.appendHeard(m.heard[:0], replicas, m.counted)
	for _, h := range m.heard {
		if class, err := source.failureOf(replicas[h.member()]); err != nil {
			b.failures = append(b.failures, threshold.Failure{Member: int(h.member()), Class: int8(class), Reason: err})
		}
	}
	m.failures = b.failures
	if cause, defeated = b.lost(m.group.preferOutage); cause != nil {
		m.decideLocked(index)
	}
	return cause, defeated
}

func (m *itemized[P, T]) decideLocked(index int) {
	m.items[index].decided, m.items[index].counted = true, m.counted
	m.open--
}

// heard is a replica that has responded: its arrival in the high half, so that it sorts by that, and its member in the low.
type heard int64

func (h heard) member() int32 { return int32(h) }

// appendHeard appends the replicas that are among the flight's first n responses, in order of arrival.
func (m *itemized[P, T]) appendHeard(all []heard, replicas []replica, n int32) []heard {
	for member, r := range replicas {
		if p := &m.peers[r.peer]; p.status != pending && p.arrival < n {
			all = append(all, heard(p.arrival)<<32|heard(member))
		}
	}
	slices.Sort(all)
	return all
}
