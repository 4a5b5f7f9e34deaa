package oracle

import (
	"slices"

	"github.com/waitlist-go/waitlist"
)

// What peers say to a WaitingList.

// answers is what the peers have said about one entry.
type answers struct {
	acked     []waitlist.PeerID
	refused   []said // with their reasons, in order of arrival; without those that have acked since
	responses []said
}

type said struct {
	peer waitlist.PeerID
	what any
}

func (a *answers) hasAcked(p waitlist.PeerID) bool { return slices.Contains(a.acked, p) }

// hasRefused tells whether a peer has refused by its own word.
func (a *answers) hasRefused(p waitlist.PeerID) bool {
	return slices.ContainsFunc(a.refused, func(s said) bool { return s.peer == p })
}

// refuses tells whether a peer counts as having refused an entry.
func (o *oracle[K]) refuses(e *entry[K], p waitlist.PeerID) bool {
	return !e.hasAcked(p) && (e.hasRefused(p) || o.down[p] != nil)
}

// verdict is what the answers so far and the peers that are down make of an entry.
func (o *oracle[K]) verdict(e *entry[K]) waitlist.Verdict {
	return e.rule.verdict(e.hasAcked, func(p waitlist.PeerID) bool { return o.refuses(e, p) })
}

func (o *oracle[K]) viewOfOwn(e *entry[K]) view {
	v := view{rule: e.rule.text, refused: slices.Clone(e.refused), own: len(e.refused), responses: slices.Clone(e.responses)}
	if e.by != nil {
		v.decider, v.decided = *e.by, true
	}
	for _, p := range e.rule.peers {
		switch {
		case e.hasAcked(p):
			v.acked = append(v.acked, p)
		case e.hasRefused(p):
		case o.down[p] != nil:
			v.refused = append(v.refused, said{p, o.down[p]})
		default:
			v.missing = append(v.missing, p)
		}
	}
	return v
}

func (o *oracle[K]) find(key K) *entry[K]       { return findIn(o.parked, key) }
func (o *oracle[K]) settlingAt(key K) *entry[K] { return findIn(o.settling, key) }

func findIn[K comparable](entries []*entry[K], key K) *entry[K] {
	for _, e := range entries {
		if e.key == key {
			return e
		}
	}
	return nil
}

// answer enters an ack (reason is nil), or a nack, to what is parked or settling under a key.
func (o *oracle[K]) answer(key K, peer waitlist.PeerID, payload any, reason error) waitlist.AckResult {
	e := o.find(key)
	if e == nil {
		e = o.settlingAt(key)
	}
	switch {
	case e == nil:
		o.books.AcksUnknown++
		return waitlist.AckUnknown
	case !e.rule.has(peer):
		o.books.AcksNotMember++
		return waitlist.AckNotMember
	case e.hasAcked(peer) || reason != nil && e.hasRefused(peer):
		o.books.AcksDuplicate++
		return waitlist.AckDuplicate
	}
	if reason != nil {
		e.refused = append(e.refused, said{peer, reason})
	} else {
		e.acked = append(e.acked, peer)
		e.refused = slices.DeleteFunc(e.refused, func(s said) bool { return s.peer == peer })
		if payload != nil {
			e.responses = append(e.responses, said{peer, payload})
		}
	}
	switch {
	case e.over:
		o.settleIfAnswered(e)
	case o.judge(e, &peer) > 0:
		return waitlist.AckDecided
	}
	return waitlist.AckCounted
}

// judge ends an entry if its rule is decided, and returns how many waited.
func (o *oracle[K]) judge(e *entry[K], by *waitlist.PeerID) int {
	switch o.verdict(e) {
	case waitlist.Reached:
		return o.end(e, ways{end: waitlist.EndReached, by: by})
	case waitlist.Unreachable:
		return o.end(e, ways{end: waitlist.EndUnreachable, match: []error{waitlist.ErrUnreachable}, by: by})
	}
	return 0
}

func (o *oracle[K]) answerMany(keys []K, peer waitlist.PeerID) (ended int) {
	over := map[K]bool{}
	for _, key := range keys {
		if over[key] {
			o.books.AcksDuplicate++
			continue
		}
		waiting, settling := o.waiters(), len(o.settling)
		result := o.answer(key, peer, nil, nil)
		if result == waitlist.AckDecided {
			ended += waiting - o.waiters()
		}
		over[key] = result == waitlist.AckDecided || result == waitlist.AckCounted && len(o.settling) < settling
	}
	return ended
}

func (o *oracle[K]) peerDown(peer waitlist.PeerID, reason error) (ended int) {
	o.down[peer] = orNone(reason)
	for _, e := range slices.Clone(o.parked) {
		if e.rule.has(peer) {
			ended += o.judge(e, &peer)
		}
	}
	for _, e := range slices.Clone(o.settling) {
		o.settleIfAnswered(e)
	}
	return ended
}

// setRule gives an entry another rule.
func (o *oracle[K]) setRule(e *entry[K], rule *ruling) {
	e.rule = rule
	stranger := func(s said) bool { return !rule.has(s.peer) }
	e.acked = slices.DeleteFunc(e.acked, func(p waitlist.PeerID) bool { return !rule.has(p) })
	e.refused = slices.DeleteFunc(e.refused, stranger)
	e.responses = slices.DeleteFunc(e.responses, stranger)
	o.judge(e, nil)
}
