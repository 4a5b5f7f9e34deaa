package main

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A logLeader replicates with a WatermarkList. Writes are parked under their log index. Acks are cumulative, and when a
// majority holds an index, all writes up to it complete in order.
//
// A follower acks only up to its first gap, and the leader resends the rest. An entry that timed out stays in the log
// and may still commit.
type logLeader struct {
	self    waitlist.PeerID
	store   *cluster.Store
	quorum  waitlist.Quorum
	list    *waitlist.WatermarkList[uint64]
	cursors map[waitlist.PeerID]*cluster.Cursor
	metrics *scenario.Metrics
	log     cluster.Log

	mu   sync.Mutex // orders appends, and guards down
	down []waitlist.PeerID
}

func newLogLeader(n *cluster.Node, members []waitlist.PeerID, cfg scenario.Config, metrics *scenario.Metrics) (*logLeader, error) {
	l := &logLeader{
		self:   n.ID,
		store:  n.Store,
		quorum: waitlist.Majority(members...),
		list: waitlist.NewWatermarkList[uint64](0, waitlist.Options{
			Name: "writes", Timeout: cfg.Timeout, Capacity: cmp.Or(cfg.Capacity, defaultCapacity),
		}),
		cursors: make(map[waitlist.PeerID]*cluster.Cursor),
		metrics: metrics,
		log:     cluster.Log{Keep: cfg.Keep},
	}
	for _, id := range members {
		if id != n.ID {
			l.cursors[id] = l.log.NewCursor(n.Faults.Batch(), func() uint64 { return l.match(id) })
		}
	}
	l.list.Appended(0) // so that an ack of what is not in the log counts for nothing
	_, err := l.list.SetQuorum(l.quorum, nil)
	return l, err
}

func (l *logLeader) Submit(from *cluster.ClientConn, ops []wire.Op) {
	entries := l.append(from, ops)
	for _, c := range l.cursors {
		c.Notify()
	}
	if len(entries) > 0 {
		l.list.Ack(l.store.Extend(entries), l.self) // runs callbacks, so not under mu
	}
}

// append parks each write before it enters the log, so a rejected one is stored nowhere. Add is safe under mu: it runs no
// callback for an index above the watermark.
func (l *logLeader) append(from *cluster.ClientConn, ops []wire.Op) (entries []wire.Op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, unreachable := l.log.Last(), l.quorum.Verdict(nil, l.down) == waitlist.Unreachable
	for _, o := range ops {
		if l.store.Validate(o) != nil { // a follower cannot nack an entry, so validate it here
			from.Reply(wire.Reply{ID: o.ID, Reason: wire.TooLarge})
			continue
		}
		if unreachable {
			from.Reply(wire.Reply{ID: o.ID, Reason: wire.TooFewPeers})
			continue
		}
		err := l.list.Add(last+1, func(out waitlist.Outcome[uint64]) {
			l.metrics.Ended(out)
			from.Reply(wire.Reply{ID: o.ID, Stored: out.Key, End: out.End})
		}, waitlist.InSession(&from.Session), waitlist.Note(o.Key))
		if err != nil {
			from.Reply(wire.Reply{ID: o.ID, Reason: rejectionFor(err)})
			continue
		}
		last++
		entries = append(entries, wire.Op{ID: last, Key: o.Key, Value: o.Value})
	}
	l.list.Appended(last) // before a follower can see the entries and ack them
	l.log.Append(entries...)
	return entries
}

func (l *logLeader) Connected(peer waitlist.PeerID) wire.Feed {
	l.setDown(peer, false)
	l.cursors[peer].Rewind()
	return l.cursors[peer]
}

// Unreachable makes append reject writes while a majority is down. Parked ones keep waiting, since a follower may return.
func (l *logLeader) Unreachable(peer waitlist.PeerID, _ error) { l.setDown(peer, true) }

func (l *logLeader) setDown(peer waitlist.PeerID, down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = slices.DeleteFunc(l.down, func(id waitlist.PeerID) bool { return id == peer })
	if down {
		l.down = append(l.down, peer)
	}
}

func (l *logLeader) Receive(peer waitlist.PeerID, k wire.Kind, body []byte) error {
	ids, err := wire.DecodeIDs(body)
	switch {
	case err != nil:
		return err
	case k != wire.KindAppended || len(ids) != 1:
		return fmt.Errorf("%w: kind %d from a follower", wire.ErrMalformed, k)
	case l.list.Ack(ids[0], peer) == waitlist.AckBeyond:
		return fmt.Errorf("%w: peer %d acks entries that do not exist", wire.ErrMalformed, peer)
	}
	l.cursors[peer].Notify() // there may be room again
	return nil
}

func (l *logLeader) match(peer waitlist.PeerID) uint64 {
	index, _ := l.list.Match(peer)
	return index
}

func (l *logLeader) Resend(peer waitlist.PeerID)                     { l.cursors[peer].Resend() }
func (l *logLeader) Lag(peer waitlist.PeerID) int                    { return int(l.log.Last() - l.match(peer)) }
func (l *logLeader) Hinted(waitlist.PeerID) (none cluster.HintCount) { return none }
func (l *logLeader) List() cluster.List                              { return l.list }
func (l *logLeader) Page() http.Handler                              { return debug.Handler(debug.List("writes", l.list)) }
