package oracle

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// What peers say to a WaitingList.

// answers is what the peers have said about one entry.
type answers struct {
	acked     []waitlist.PeerID
	refused   []said // with their reasons, in order of arrival; without those that have acked since
	responses []said
	classes   map[waitlist.PeerID]waitlist.Class // of each peer's latest counted nack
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

// verdict is what the answers so far and the peers that are down make of an entry, if classes are ignored.
func (o *oracle[K]) verdict(e *entry[K]) waitlist.Verdict {
	return e.rule.verdict(e.hasAcked, func(p waitlist.PeerID) bool { return o.refuses(e, p) })
}

func (o *oracle[K]) viewOfOwn(e *entry[K]) view {
	v := view{rule: e.rule.text, refused: slices.Clone(e.refused), responses: slices.Clone(e.responses)}
	v.conclude(e.how)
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
func (o *oracle[K]) answer(key K, peer waitlist.PeerID, payload any, reason error, class waitlist.Class) waitlist.AckResult {
	e := o.find(key)
	if e == nil {
		e = o.settlingAt(key)
	}
	switch {
	case e == nil:
		o.books.AcksUnknown++
		o.countResponse(key, peer)
		return waitlist.AckUnknown
	case !e.rule.has(peer):
		o.books.AcksNotMember++
		return waitlist.AckNotMember
	case e.hasAcked(peer) || reason != nil && e.hasRefused(peer):
		o.books.AcksDuplicate++
		return waitlist.AckDuplicate
	}
	o.countResponse(key, peer)
	if reason != nil {
		if e.classes == nil {
			e.classes = map[waitlist.PeerID]waitlist.Class{}
		}
		e.classes[peer] = class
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
		return waitlist.AckCounted
	case class == waitlist.Fatal:
		o.seen[seenFatal]++
		how := failed(reason)
		how.by, how.cause = &peer, reason
		o.end(e, how)
	default:
		o.judge(e, &peer)
	}
	if e.over {
		return waitlist.AckDecided
	}
	return waitlist.AckCounted
}

// classOf returns the class of a peer that has nacked or is down.
func (a *answers) classOf(p waitlist.PeerID) waitlist.Class {
	if a.hasRefused(p) {
		return a.classes[p]
	}
	return 0
}

// defeats reports whether the failures of one class alone make the quorum unreachable.
func (o *oracle[K]) defeats(e *entry[K], class waitlist.Class) bool {
	return class >= 0 && !e.rule.tree.met(func(p waitlist.PeerID) bool { return !o.refuses(e, p) || e.classOf(p) != class })
}

// cause returns the reason for which an entry with too many failures ends now, or nil if it waits for more responses.
func (o *oracle[K]) cause(e *entry[K], by *waitlist.PeerID) error {
	var deciding, defeating, last error
	v := o.view(e)
	for _, s := range v.refused {
		last = s.what.(error)
		if o.defeats(e, e.classOf(s.peer)) {
			defeating = last
		}
		if by != nil && s.peer == *by {
			deciding = last
		}
	}
	if defeating == nil && len(v.missing) > 0 {
		o.seen[seenMixed]++
		return nil
	}
	if by != nil && deciding == nil {
		o.seen[seenAckFail]++
	}
	return cmp.Or(deciding, defeating, last)
}

// judge ends an entry if its rule is decided, and returns how many waited.
func (o *oracle[K]) judge(e *entry[K], by *waitlist.PeerID) int {
	switch o.verdict(e) {
	case waitlist.Reached:
		return o.end(e, ways{end: waitlist.EndReached, by: by})
	case waitlist.Unreachable:
		if cause := o.cause(e, by); cause != nil {
			return o.end(e, ways{end: waitlist.EndUnreachable, match: []error{waitlist.ErrUnreachable}, by: by, cause: cause})
		}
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
		result := o.answer(key, peer, nil, nil, 0)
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
	for _, p := range rule.peers {
		if !e.rule.has(p) {
			o.countRequest(e.key, p)
		}
	}
	e.rule = rule
	stranger := func(s said) bool { return !rule.has(s.peer) }
	e.acked = slices.DeleteFunc(e.acked, func(p waitlist.PeerID) bool { return !rule.has(p) })
	e.refused = slices.DeleteFunc(e.refused, stranger)
	e.responses = slices.DeleteFunc(e.responses, stranger)
	o.judge(e, nil)
}
