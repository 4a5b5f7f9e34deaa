package main

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// A logLeader leads with a WatermarkList. Writes are the entries of a log, and are
// parked under their index. A peer acks one index: it holds everything up to
// there. When a majority holds an index, the high watermark advances to it, and all
// writes up to it complete in order.
//
// An ack must not cover a gap. So a follower acks only up to its first gap, and the
// leader sends again what the follower is missing. An entry that timed out stays in
// the log and is repaired like any other. Its client was told that the result is
// unknown.
type logLeader struct {
	self    waitlist.PeerID
	store   *store
	quorum  waitlist.Quorum
	list    *waitlist.WatermarkList[uint64]
	cursors map[waitlist.PeerID]*cursor
	ledger  *ledger
	log     Log

	mu   sync.Mutex // orders appends, and guards down
	down []waitlist.PeerID
}

func newLogLeader(n *node, members []waitlist.PeerID, cfg config, led *ledger) (*logLeader, error) {
	l := &logLeader{
		self:   n.id,
		store:  n.store,
		quorum: waitlist.Majority(members...),
		list: waitlist.NewWatermarkList[uint64](0, waitlist.Options{
			Name: "writes", Timeout: cfg.timeout, Capacity: cmp.Or(cfg.capacity, parkLimit),
		}),
		cursors: make(map[waitlist.PeerID]*cursor),
		ledger:  led,
		log:     Log{Keep: cfg.keep},
	}
	for _, id := range members {
		if id != n.id {
			l.cursors[id] = l.log.NewCursor(n.faults.batch(), func() uint64 { return l.match(id) })
		}
	}
	l.list.Appended(0) // so that an ack of what is not in the log counts for nothing
	_, err := l.list.SetQuorum(l.quorum, nil)
	return l, err
}

func (l *logLeader) submit(from *clientConn, ops []op) {
	entries := l.append(from, ops)
	for _, c := range l.cursors {
		c.Notify()
	}
	if len(entries) > 0 {
		l.list.Ack(l.store.extend(entries), l.self) // runs callbacks, so not under mu
	}
}

// append parks each write before it enters the log, so a rejected one is stored nowhere. Add is safe under mu: it runs no
// callback for an index above the watermark.
func (l *logLeader) append(from *clientConn, ops []op) (entries []op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, unreachable := l.log.last(), l.quorum.Verdict(nil, l.down) == waitlist.Unreachable
	for _, o := range ops {
		if l.store.admits(o) != nil { // a follower cannot nack an entry, so validate it here
			from.answer(answer{id: o.id, why: tooLarge})
			continue
		}
		if unreachable {
			from.answer(answer{id: o.id, why: tooFewPeers})
			continue
		}
		err := l.list.Add(last+1, func(out waitlist.Outcome[uint64]) {
			l.ledger.ended(out)
			from.answer(answer{id: o.id, stored: out.Key, end: out.End})
		}, waitlist.InSession(&from.session), waitlist.Note(o.key))
		if err != nil {
			from.answer(answer{id: o.id, why: whyRefused(err)})
			continue
		}
		last++
		entries = append(entries, op{id: last, key: o.key, value: o.value})
	}
	l.list.Appended(last) // before a follower can see the entries and ack them
	l.log.Append(entries...)
	return entries
}

func (l *logLeader) linked(peer waitlist.PeerID) feed {
	l.setDown(peer, false)
	l.cursors[peer].rewind()
	return l.cursors[peer]
}

// lost refuses writes from now on if too few peers are left: they get no index,
// so certainly nobody stores them. What has an index waits on, since a peer that
// returns is sent it.
func (l *logLeader) lost(peer waitlist.PeerID, _ error) { l.setDown(peer, true) }

func (l *logLeader) setDown(peer waitlist.PeerID, down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = slices.DeleteFunc(l.down, func(id waitlist.PeerID) bool { return id == peer })
	if down {
		l.down = append(l.down, peer)
	}
}

func (l *logLeader) heard(peer waitlist.PeerID, k kind, body []byte) error {
	ids, err := decodeIDs(body)
	switch {
	case err != nil:
		return err
	case k != kindAppended || len(ids) != 1:
		return fmt.Errorf("%w: kind %d from a follower", errMalformed, k)
	case l.list.Ack(ids[0], peer) == waitlist.AckBeyond:
		return fmt.Errorf("%w: peer %d acks entries that do not exist", errMalformed, peer)
	}
	l.cursors[peer].Notify() // there may be room again
	return nil
}

func (l *logLeader) match(peer waitlist.PeerID) uint64 {
	index, _ := l.list.Match(peer)
	return index
}

func (l *logLeader) repair(peer waitlist.PeerID)             { l.cursors[peer].repair() }
func (l *logLeader) lag(peer waitlist.PeerID) int            { return int(l.log.last() - l.match(peer)) }
func (l *logLeader) hinted(waitlist.PeerID) (none hintCount) { return none }
func (l *logLeader) List() List                              { return l.list }
func (l *logLeader) page() http.Handler                      { return debug.Handler(debug.List("writes", l.list)) }
