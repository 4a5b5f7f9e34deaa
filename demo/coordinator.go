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
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// defaultCapacity bounds parked and settling writes. A client that ignores its window is rejected instead of filling memory.
const defaultCapacity = 1 << 17

// A coordinator replicates with a WaitingList. Each write is parked under its own request id, and completes when a
// majority has acked it. It then settles: a peer that has not acked by the timeout gets the write later, as a hint.
type coordinator struct {
	self    waitlist.PeerID
	store   *cluster.Store
	timeout time.Duration
	quorum  waitlist.Quorum // built once, shared by all requests
	list    *waitlist.WaitingList[uint64]
	peers   map[waitlist.PeerID]*cluster.Peer
	metrics *scenario.Metrics
	lastID  atomic.Uint64
}

func newCoordinator(n *cluster.Node, members []waitlist.PeerID, cfg scenario.Config, metrics *scenario.Metrics) (*coordinator, error) {
	c := &coordinator{
		self:    n.ID,
		store:   n.Store,
		timeout: cfg.Timeout,
		quorum:  waitlist.Majority(members...),
		// No Executor is needed, because the callbacks only enqueue.
		list: waitlist.New[uint64](waitlist.Options{
			Name: "writes", Timeout: cfg.Timeout, Capacity: cmp.Or(cfg.Capacity, defaultCapacity), TrackPeers: true,
		}),
		peers:   make(map[waitlist.PeerID]*cluster.Peer),
		metrics: metrics,
	}
	for _, id := range members {
		if id != n.ID {
			c.peers[id] = cluster.NewPeer(n.Faults.Batch(), cfg.Keep, cmp.Or(cfg.HintBytes, cluster.HintBytes))
		}
	}
	return c, c.quorum.Err()
}

func (c *coordinator) Submit(from *cluster.ClientConn, ops []wire.Op) {
	// Park before sending, so that every ack finds its entry.
	parked := make([]wire.Op, 0, len(ops))
	for _, o := range ops {
		if cluster.Sendable(o) != nil {
			from.Reply(wire.Reply{ID: o.ID, Reason: wire.TooLarge})
			continue
		}
		// Two clients may use the same ids, so the leader gives its own.
		w := wire.Op{ID: c.lastID.Add(1), Key: o.Key, Value: o.Value}
		err := c.list.Add(w.ID, c.quorum, func(out waitlist.Outcome[uint64]) {
			c.metrics.Ended(out)
			from.Reply(wire.Reply{ID: o.ID, Stored: out.Key, End: out.End})
		},
			waitlist.InSession(&from.Session),
			waitlist.Note(w), // for the debug page
			waitlist.Message(w),
			waitlist.OnSettled(c.timeout, func(t waitlist.Tally) { c.settled(w, t) }))
		if err != nil {
			// No callback will run. Nothing was sent, so the client can safely retry.
			from.Reply(wire.Reply{ID: o.ID, Reason: rejectionFor(err)})
			continue
		}
		parked = append(parked, w)
	}
	c.replicate(parked)
}

func (c *coordinator) replicate(parked []wire.Op) {
	for id, p := range c.peers {
		if p.Down.Load() {
			continue // the list counts it as having nacked
		}
		// If the peer's queue is full, nack on its behalf rather than wait for the timeout.
		for _, o := range p.Outbox.Put(parked...) {
			c.list.Nack(o.ID, id, wire.ErrQueueFull)
		}
	}
	// The leader is one of the peers: it stores, and acks, like the others.
	stored := make([]uint64, 0, len(parked))
	for _, o := range parked {
		if err := c.store.Put(o); err != nil {
			c.list.Nack(o.ID, c.self, err)
			continue
		}
		stored = append(stored, o.ID)
	}
	c.list.AckBatch(stored, c.self)
}

// settled stores a hint for each peer that did not ack. It does so even after a failure, since the leader's store may
// hold the write.
func (c *coordinator) settled(w wire.Op, t waitlist.Tally) {
	c.metrics.Settled(t)
	if c.store.Validate(w) != nil {
		return
	}
	acked := slices.Collect(t.Acked())
	for id, p := range c.peers {
		if !slices.Contains(acked, id) {
			p.Hints.Write(w)
		}
	}
}

// rejectionFor translates an error of Add for the client.
func rejectionFor(err error) wire.Rejection {
	switch {
	case errors.Is(err, waitlist.ErrUnreachable):
		return wire.TooFewPeers
	case errors.Is(err, waitlist.ErrFull):
		return wire.ListFull
	}
	return wire.ListClosed // the list, or the client's session
}

// Connected resends the parked writes that the peer has not responded to. Those that have ended reach it as hints.
func (c *coordinator) Connected(id waitlist.PeerID) wire.Feed {
	p := c.peers[id]
	if p.Down.Load() {
		c.list.PeerUp(id)
		p.Down.Store(false) // a write that is parked and was not queued is found below
	}
	p.Outbox.Clear()
	for key, w := range c.list.Outstanding(id) {
		if c.list.Has(key) {
			p.Outbox.Put(w.(wire.Op)) // what does not fit gets a hint
		}
	}
	p.Hints.Rewind()
	return p
}

// Unreachable marks the peer as down. If too few are left, parked writes end at once and new ones are rejected.
func (c *coordinator) Unreachable(id waitlist.PeerID, reason error) {
	p := c.peers[id]
	if !p.Down.Load() {
		p.Down.Store(true)
		c.list.PeerDown(id, fmt.Errorf("peer %d is down: %w", id, reason))
		p.Outbox.Clear()
	}
}

func (c *coordinator) Receive(peer waitlist.PeerID, k wire.Kind, body []byte) error {
	ids, err := wire.DecodeIDs(body)
	switch {
	case err != nil:
		return err
	case k == wire.KindStored:
		c.list.AckBatch(ids, peer)
	case k == wire.KindHinted:
		c.peers[peer].Hints.Acked(ids)
	case k == wire.KindNack:
		for _, id := range ids {
			c.list.Nack(id, peer, cluster.ErrTooLong)
		}
	default:
		return fmt.Errorf("%w: kind %d from a follower", wire.ErrMalformed, k)
	}
	return nil
}

func (c *coordinator) Resend(peer waitlist.PeerID)  { c.peers[peer].Hints.Resend() }
func (c *coordinator) Lag(peer waitlist.PeerID) int { return c.peers[peer].Hints.Len() }
func (c *coordinator) Hinted(peer waitlist.PeerID) cluster.HintCount {
	return c.peers[peer].Hints.Counts()
}
func (c *coordinator) List() cluster.List { return c.list }
func (c *coordinator) Page() http.Handler { return debug.Handler(debug.List("writes", c.list)) }
