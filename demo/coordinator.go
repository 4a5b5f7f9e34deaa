package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// parkLimit bounds what one leader holds, parked and settling. Clients keep far
// below it with their windows; one that does not is refused instead of filling
// the memory.
const parkLimit = 1 << 17

// A coordinator leads with a WaitingList. Each write is parked under its own
// correlation id, and each peer acks each write. A write completes as soon as its
// quorum is reached, whatever came before it.
//
// After its end a write settles: the list goes on listening until every peer has
// answered or the write's time is over. For each peer that has not acked by then
// the leader writes one hint, and the peer gets the write from there.
type coordinator struct {
	self    waitlist.PeerID
	store   *store
	timeout time.Duration
	quorum  waitlist.Quorum // built once, shared by all requests
	list    *waitlist.WaitingList[uint64]
	peers   map[waitlist.PeerID]*peer
	ledger  *ledger
	lastID  atomic.Uint64
}

func newCoordinator(n *node, members []waitlist.PeerID, cfg config, led *ledger) (*coordinator, error) {
	c := &coordinator{
		self:    n.id,
		store:   n.store,
		timeout: cfg.timeout,
		quorum:  waitlist.Majority(members...),
		// No Executor: callbacks run where the entry ends, which is fine as
		// long as none of them blocks. These only put into queues.
		list:   waitlist.New[uint64](waitlist.Options{Name: "writes", Timeout: cfg.timeout, Capacity: cmp.Or(cfg.capacity, parkLimit), TrackPeers: true}),
		peers:  make(map[waitlist.PeerID]*peer),
		ledger: led,
	}
	for _, id := range members {
		if id != n.id {
			c.peers[id] = newPeer(n.faults.batch(), cfg.keep, cmp.Or(cfg.hintBytes, hintBytes))
		}
	}
	return c, c.quorum.Err()
}

func (c *coordinator) submit(from *clientConn, ops []op) {
	// First park, then send: an ack may be back before this loop has ended, and
	// must find its entry.
	parked := make([]op, 0, len(ops))
	for _, o := range ops {
		if sendable(o) != nil {
			from.answer(answer{id: o.id, why: tooLarge})
			continue
		}
		// Two clients may use the same ids, so the leader gives its own.
		w := op{id: c.lastID.Add(1), key: o.key, value: o.value}
		err := c.list.Add(w.id, c.quorum, func(out waitlist.Outcome[uint64]) {
			c.ledger.ended(out)
			from.answer(answer{id: o.id, stored: out.Key, end: out.End})
		},
			waitlist.InSession(&from.session),
			waitlist.Note(w), // for the page, and for linked
			waitlist.OnSettled(c.timeout, func(t waitlist.Tally) { c.settled(w, t) }))
		if err != nil {
			// There will be no callback. Nothing was sent either, so this answer
			// is certain: the client may write again without harm.
			from.answer(answer{id: o.id, why: whyRefused(err)})
			continue
		}
		parked = append(parked, w)
	}
	c.replicate(parked)
}

func (c *coordinator) replicate(parked []op) {
	for id, p := range c.peers {
		if p.down.Load() {
			continue // the list counts its refusal, and it gets a hint
		}
		// What does not fit into a peer's queue will not reach it in time. Saying
		// so at once is better than a timeout if the others are no majority.
		for _, o := range p.box.put(parked...) {
			c.list.Nack(o.id, id, errQueueFull)
		}
	}
	// The leader is one of the peers: it stores, and acks, like the others.
	stored := make([]uint64, 0, len(parked))
	for _, o := range parked {
		if err := c.store.put(o); err != nil {
			c.list.Nack(o.id, c.self, err)
			continue
		}
		stored = append(stored, o.id)
	}
	c.list.AckBatch(stored, c.self)
}

// settled is called once for each write that was parked, after its callback, when
// no more answers will come. It writes a hint for each peer that did not ack,
// unless no store takes the write. Whether this node has acked does not matter: its
// own ack may be late, too, and then it holds what the others lack.
func (c *coordinator) settled(w op, t waitlist.Tally) {
	c.ledger.settled(t)
	if c.store.admits(w) != nil {
		return
	}
	acked := slices.Collect(t.Acked())
	for id, p := range c.peers {
		if !slices.Contains(acked, id) {
			p.hints.write(w)
		}
	}
}

// whyRefused says what an error of Add is to a client.
func whyRefused(err error) refusal {
	switch {
	case errors.Is(err, waitlist.ErrUnreachable):
		return tooFewPeers
	case errors.Is(err, waitlist.ErrFull):
		return listFull
	}
	return listClosed // the list, or the client's session
}

// linked tells the list that the peer is back. Then it sends the peer all parked
// writes that it has not answered: they were never sent, or may have got lost with
// the last connection. Writes that have ended meanwhile the peer gets as hints.
func (c *coordinator) linked(id waitlist.PeerID) feed {
	p := c.peers[id]
	if p.down.Load() {
		c.list.PeerUp(id)
		p.down.Store(false) // a write that is parked and was not queued is found below
	}
	p.box.clear()
	for parked := range c.list.All() {
		if w, ok := parked.Note.(op); ok && slices.Contains(slices.Collect(parked.Tally.Missing()), id) {
			p.box.put(w) // what does not fit gets a hint
		}
	}
	p.hints.rewind()
	return p
}

// lost refuses, in the peer's name and until it is linked again, what it has not
// answered. If too few peers are left, that ends what is parked, and new writes
// are refused before they are sent. What was queued for the peer is dropped: it
// gets hints instead.
func (c *coordinator) lost(id waitlist.PeerID, reason error) {
	p := c.peers[id]
	if !p.down.Load() {
		p.down.Store(true)
		c.list.PeerDown(id, fmt.Errorf("peer %d is down: %w", id, reason))
		p.box.clear()
	}
}

func (c *coordinator) heard(peer waitlist.PeerID, k kind, body []byte) error {
	ids, err := decodeIDs(body)
	switch {
	case err != nil:
		return err
	case k == kindStored:
		c.list.AckBatch(ids, peer)
	case k == kindHinted:
		c.peers[peer].hints.acked(ids)
	case k == kindRefused:
		// A refusal is for good, which is what makes it a nack.
		for _, id := range ids {
			c.list.Nack(id, peer, fmt.Errorf("peer %d: %w", peer, errTooLong))
		}
	default:
		return fmt.Errorf("%w: kind %d from a follower", errMalformed, k)
	}
	return nil
}

func (c *coordinator) repair(peer waitlist.PeerID)           { c.peers[peer].hints.repair() }
func (c *coordinator) lag(peer waitlist.PeerID) int          { return c.peers[peer].hints.left() }
func (c *coordinator) hinted(peer waitlist.PeerID) hintCount { return c.peers[peer].hints.counts() }
func (c *coordinator) List() List                            { return c.list }
func (c *coordinator) page() http.Handler                    { return debug.Handler(debug.List("writes", c.list)) }
