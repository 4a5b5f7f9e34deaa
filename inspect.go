//go:build waitlistproof

package waitlist

import (
	"errors"
	"fmt"
	"slices"

	"github.com/waitlist-go/waitlist/internal/store"
)

// The methods in this file exist only with the build tag waitlistproof, for tests.

// CheckInvariants returns the first invariant that does not hold. The list must not be in use.
func (l *WaitingList[K]) CheckInvariants() error {
	return l.engine.check(func(s *shard[K], key K, e *entry[K]) bool {
		home, hash := l.locate(key)
		_, found := s.entries.Find(key, hash)
		return key != key || home == s && found == e // a NaN is never found
	})
}

// CheckInvariants returns the first invariant that does not hold. The list must not be in use.
func (w *WatermarkList[I]) CheckInvariants() error {
	s := w.lock()
	stuck := !w.completions.draining && !w.completions.backlog.Empty()
	err := errors.Join(w.progress.check(), w.feeds.checkLocked())
	s.mu.Unlock()
	if stuck {
		return errors.New("a backlog without a drainer")
	}
	if err != nil {
		return err
	}
	return w.engine.check(func(_ *shard[I], index I, _ *entry[I]) bool { return index > w.progress.watermark() })
}

func (p *progress[I]) check() error {
	if p.rule == nil {
		return nil
	}
	for i, m := range p.match {
		if m.known && p.beyondLog(m.index) {
			return fmt.Errorf("peer %d holds %v, beyond the end of the log", p.rule.Members[i], m.index)
		}
	}
	recounted := *p
	recounted.recount()
	if got, want := p.marks.Committed(), recounted.marks.Committed(); got != want {
		return fmt.Errorf("the commit index is at distance %d, but the matches give %d", got, want)
	}
	if recounted.commit(p.marks.Committed()) {
		return errors.New("the watermark is below the commit index")
	}
	return nil
}

func (fs *feeds[I]) checkLocked() error {
	if fs == nil {
		return nil
	}
	for _, f := range fs.failed {
		samePeer := func(other *feed[I]) bool { return other.peer == f.peer }
		if !f.isMemberLocked() || slices.ContainsFunc(fs.open, samePeer) {
			return fmt.Errorf("the failed feed of peer %d is kept, although the peer has left or has a new one", f.peer)
		}
	}
	return nil
}

func (eng *engine[K]) check(belongs func(*shard[K], K, *entry[K]) bool) (err error) {
	inUse, undrained := 0, int32(0)
	eng.eachShard(func(s *shard[K]) {
		err = errors.Join(err, s.entries.Check())
		var want counters
		messages := 0
		for ref := range s.entries.All() {
			key, e := s.entries.At(ref)
			requests, problem := s.checkEntryLocked(ref, e)
			if !belongs(s, key, e) {
				problem = "does not belong here"
			}
			if problem != "" {
				err = errors.Join(err, fmt.Errorf("entry %v %s", key, problem))
			}
			if e.extra != nil && e.extra.message.seq != 0 {
				messages++
			}
			want.parked += requests
			want.countState(e.state(), 1)
			if e.parked() || e.extra.owner == nil {
				inUse += max(1, requests)
			}
		}
		if want.parked != s.parked || want.settling != s.settling || want.retained != s.retained || s.returned.Load() > s.calls {
			err = errors.Join(err, fmt.Errorf("counters are %+v, but the entries give %+v", s.counters, want))
		}
		err = errors.Join(err, s.checkMessagesLocked(messages))
		if s.entries.Len() > 0 || !s.closed.Load() {
			undrained++
		}
	})
	if eng.opts.Capacity == 0 {
		inUse = 0
	}
	if got := eng.inUse.Load(); got != int64(inUse) {
		err = errors.Join(err, fmt.Errorf("capacity in use is %d, want %d", got, inUse))
	}
	if got := eng.closing.undrained.Load(); got != undrained {
		err = errors.Join(err, fmt.Errorf("%d shards count as undrained, want %d", got, undrained))
	}
	return err
}

func (s *shard[K]) checkMessagesLocked(want int) error {
	n := 0
	for newer, x := (*extra[K])(nil), s.newestMessage; x != nil; newer, x = x, x.message.older {
		n++
		if x.message.newer != newer || newer != nil && x.message.seq >= newer.message.seq || s.entries.Value(x.ref).extra != x {
			return fmt.Errorf("message %d is badly linked", x.message.seq)
		}
	}
	if n != want {
		return fmt.Errorf("%d messages are linked, but the entries have %d", n, want)
	}
	return nil
}

func (s *shard[K]) checkEntryLocked(ref store.Ref, e *entry[K]) (requests int, problem string) {
	if e.done != nil {
		requests++
	}
	for w := range e.eachWaiter {
		if w.backstop < s.entries.Due(ref) {
			return 0, "is due after a backstop"
		}
		requests++
		if w.ref != ref || w.shard != s || w.next.prev != w {
			return 0, "has a badly linked waiter"
		}
		for m := &w.sessions; m != nil && m.session != nil; m = m.also {
			if m.member != member(w) {
				return 0, "has a waiter that is not in its session"
			}
		}
	}
	switch x, due := e.extra, s.entries.Due(ref); {
	case (requests > 0) != (e.state() == attended):
		problem = fmt.Sprintf("has %d requests in state %d", requests, e.state())
	case due < s.soonest.Load():
		problem = "is due before its shard"
	case x != nil && (x.ref != ref || x.due() != due):
		problem = "disagrees with its extra"
	}
	return requests, problem
}

// CheckInvariants returns the first invariant that does not hold. The session's lists must not be
// in use.
func (s *Session) CheckInvariants() error {
	n := 0
	for last, m := (*membership)(nil), s.first; m != nil; last, m = m, m.next {
		n++
		if m.prev != last || m.session != s || m.member == nil {
			return fmt.Errorf("session: member %d is badly linked", n)
		}
	}
	if n != s.len {
		return fmt.Errorf("session: holds %d, but counts %d", n, s.len)
	}
	return nil
}

// Poison moves entries and wipes their old memory, so that a stale reference fails. The list may be
// in use.
func (l *WaitingList[K]) Poison() { l.engine.poison() }

// Poison moves entries and wipes their old memory, so that a stale reference fails. The list may be
// in use.
func (w *WatermarkList[I]) Poison() { w.engine.poison() }

func (eng *engine[K]) poison() {
	eng.eachShard(func(s *shard[K]) { s.entries.Shuffle((*entry[K]).moved) })
}
