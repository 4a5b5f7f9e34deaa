package waitlist

import (
	"context"
	"iter"

	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/window"
)

// WatermarkList parks requests by log index, any number per index, until the high watermark reaches them.
// [WatermarkList.Advance] moves the watermark directly, and [WatermarkList.Ack] moves it to the commit index of a
// quorum. The list does not know whose entry is at an index, so a leader parks its proposals in the [Session] of its
// term.
//
// A list that counts acks must also be told where the log ends, with [WatermarkList.Appended]. docs/logs.md in the
// repository follows a leader from its start to its step down.
//
// Requests complete in order of index, and then of arrival, even if several goroutines move the watermark. One of them
// at a time runs the callbacks. After running 256 for other callers, it hands the rest to a temporary goroutine. A
// callback that blocks delays all later ones. Other ends, such as timeouts, have no order.
//
// Create one with [NewWatermarkList], and do not copy it.
type WatermarkList[I Integer] struct {
	engine engine[I]

	// Guarded by the lock of the only shard.
	progress    progress[I]
	completions completions[I]
	heads       *window.Heads // nil until the debug page or an adapter watches the list
	feeds       *feeds[I]     // nil until then, or until package pipeline uses the list
}

// NewWatermarkList returns an empty list whose watermark is start. It panics if an option is negative.
func NewWatermarkList[I Integer](start I, opts Options) *WatermarkList[I] {
	opts.check()
	w := &WatermarkList[I]{progress: progress[I]{start: start}}
	w.engine.init(opts, 1)
	return w
}

func (w *WatermarkList[I]) lock() *shard[I] {
	s := w.engine.checked().shards[0]
	s.mu.Lock()
	return s
}

// Add parks a request until the watermark reaches index or something else ends it, and then calls done exactly once. If
// the index has been reached, it does so at once, in no order with other callbacks. Otherwise Add runs no callback, so
// a leader can assign the index, Add and append under one lock.
//
// Errors are as for [WaitingList.Add], except that a reached index succeeds even if the timeout is not positive. If the
// entry is already in the log, it may commit even though Add failed.
func (w *WatermarkList[I]) Add(index I, done Callback[I], opts ...AddOption) error {
	l := w.engine.checked()
	if done == nil {
		return l.reject(rejectedNil)
	}
	var r request[I]
	r.key, r.done = index, done
	err := l.prepare(&r, opts, forWatermark)
	if err == nil {
		err = w.enter(&r)
	}
	if err != nil {
		return l.reject(err)
	}
	if r.created {
		l.timer.Arm(r.due)
	}
	return nil
}

// Wait blocks until the watermark reaches index, and returns the outcome and its Err. Rejections and ctx work as in
// [WaitingList.Wait]. Waits are woken before any callback runs.
func (w *WatermarkList[I]) Wait(ctx context.Context, index I, opts ...AddOption) (out Outcome[I], err error) {
	l := w.engine.checked()
	var r request[I]
	r.key = index
	if ctx.Err() != nil {
		err = &rejection{contextError(ctx)}
	} else if err = l.prepareWait(ctx, &r, opts, forWatermark); err == nil {
		if err = w.enter(&r); r.created {
			l.await(ctx, &r, nil)
		}
	}
	l.finishWait(&out, &r, err)
	return out, out.Err
}

// enter parks a request, completes it at once, or rejects it.
func (w *WatermarkList[I]) enter(r *request[I]) error {
	s, p := w.lock(), &w.progress
	if w.engine.holders == nil { // on first use, since a broker's lists are mostly idle
		w.engine.holders = p.holders
		s.entries.OrderBy(p.distance)
	}
	err := s.admitLocked(r)
	switch {
	case err != nil:
	case r.key <= p.watermark():
		var tally Tally
		s.watermarkTallyLocked(&tally, r.key, verdict{end: EndReached})
		s.completeAndUnlock(r, EndReached, nil, &tally)
		return nil
	case r.timeout <= 0:
		err = rejectedTimeout
	default:
		err = s.parkLocked(r)
	}
	s.mu.Unlock()
	return err
}

// Advance raises the watermark, and returns the number of requests that this ends as [EndReached]. A lower index does
// nothing. The callbacks run before Advance returns, unless there is an [Options].Executor or another call is already
// running completions.
func (w *WatermarkList[I]) Advance(to I) (completed int) {
	s, p := w.lock(), &w.progress
	p.mark = max(p.mark, p.distance(to))
	w.feeds.committedLocked()
	return w.completions.completeAndUnlock(s, p.watermark(), 0)
}

// Ack records that peer holds everything up to index. If that raises the commit index of the quorum, the watermark
// follows. The result is the first that applies of [AckNotMember], [AckBeyond], [AckDuplicate], [AckDecided] (the
// watermark moved) and [AckCounted]. Call [WatermarkList.Appended] first, or a stale ack can commit beyond the log.
//
// Ack never lowers a peer's index, so give a peer that has lost data a new id, and swap the ids in one
// [WatermarkList.SetQuorum]. Removing the old id first would shrink the quorum, so an entry could commit on too few peers.
//
// A swap in one step is only for a member that has lost its data, and so never votes under its old id again. Otherwise an
// old and a new majority may not overlap: add the new member, and remove the old one after that change has committed.
func (w *WatermarkList[I]) Ack(index I, peer PeerID) AckResult {
	return w.ackAndUnlock(w.lock(), index, peer)
}

func (w *WatermarkList[I]) ackAndUnlock(s *shard[I], index I, peer PeerID) AckResult {
	result, by := w.progress.ack(index, peer)
	if p := &w.progress; w.heads != nil && (result == AckCounted || result == AckDecided) && w.heads.Lacks(max(p.mark, p.distance(index))) {
		defer w.date(peer) // after the unlock, since it reads the clock
	}
	switch result {
	case AckDecided:
		w.feeds.committedLocked()
		w.completions.completeAndUnlock(s, w.progress.watermark(), by)
		return result
	case AckNotMember:
		s.notMembers++
	case AckBeyond:
		s.beyond++
	case AckDuplicate:
		s.duplicates++
	}
	s.mu.Unlock()
	return result
}

// SetQuorum sets the quorum under which acks move the watermark, and returns the number of requests that this
// completes. Members that stay keep their acks. Without a quorum, or under [External], only Advance moves the
// watermark.
//
// match gives the indexes that new members hold. If one is below the watermark or beyond the end of the log, the error
// matches [ErrBehind], and nothing has changed. Peers that leave are forgotten, and other peers in match are ignored.
//
// A new member that is not in match may hold nothing yet. In Raft that is safe, since such a member cannot win an
// election. Where any member may become the leader, as in Kafka's in-sync set, put every new member in match.
func (w *WatermarkList[I]) SetQuorum(q Quorum, match map[PeerID]I) (completed int, err error) {
	rule, err := q.compiled()
	s := w.lock()
	if err == nil {
		err = w.progress.setRule(rule, match, w.engine.names)
	}
	if err != nil {
		s.mu.Unlock()
		return 0, err
	}
	w.feeds.quorumChangedLocked()
	if w.heads != nil {
		defer w.date(q.Members()...)
	}
	return w.completions.completeAndUnlock(s, w.progress.watermark(), 0), nil
}

// Appended records where the log ends, so that a stale or faulty ack cannot commit entries that do not exist. Call it
// before the first ack, and again after [WatermarkList.BeginTerm]: until then any ack counts. Then call it after each
// append, before you send. If you miss one of those calls, acks of the new entries get [AckBeyond], and their requests
// time out.
//
// Earlier acks are cut back to the end, which is never below the watermark. Advance and Add are not limited.
// [WatermarkList.Truncate] lowers the end.
func (w *WatermarkList[I]) Appended(last I) {
	defer w.lock().mu.Unlock()
	p := &w.progress
	if last = max(last, p.watermark()); !p.bounded || last < p.last {
		if p.bounded {
			w.heads.Clear()
			w.feeds.cutLocked()
		}
		p.cut(last)
	}
	p.last, p.bounded = last, true
	w.feeds.appendedLocked()
}

// BeginTerm forgets all acks and the end of the log. From now on acks move the watermark only to first or beyond,
// because a new leader counts replicas only for its own entries (Raft, section 5.4.2).
//
// The list cannot tell the acks of different terms apart, so give each term a new list. To keep one instead, check a
// message's term and call Ack under the same lock as BeginTerm. Callbacks then run under that lock too.
//
// Advance is not restricted. The last call counts, even with a lower first.
func (w *WatermarkList[I]) BeginTerm(first I) {
	defer w.lock().mu.Unlock()
	if w.progress.bounded {
		w.feeds.cutLocked()
	}
	w.progress.beginTerm(first)
	w.heads.Clear()
}

// Truncate ends every request at from and above as [EndTruncated], forgets the acks for those indexes, and returns how
// many it ended. Call it when another leader's entries replace that part of the log. If from is not above the
// watermark, it returns [ErrBelowWatermark]. The outcomes have the tallies from before the cut.
func (w *WatermarkList[I]) Truncate(from I, cause error) (ended int, err error) {
	cause = caused(ErrTruncated, cause)
	s, p := w.lock(), &w.progress
	if from <= p.watermark() {
		s.mu.Unlock()
		return 0, ErrBelowWatermark
	}
	b := batch[I]{engine: &w.engine, err: cause}
	if s.entries.Len() > 0 {
		s.entries.From(p.distance(from), func(ref store.Ref) { s.endLocked(&b, ref, verdict{end: EndTruncated}) })
	}
	if p.bounded && from <= p.last {
		w.feeds.cutLocked()
	}
	p.cut(from - 1)
	w.heads.Clear()
	s.unlock()
	return b.finish(), nil
}

// FailAll ends every parked request as [EndFailed] with err, and returns how many. The callbacks of requests that have
// already been reached may still run after it returns: see [Session.End].
func (w *WatermarkList[I]) FailAll(err error) (ended int) {
	return w.engine.checked().endAll(EndFailed, asCause(err))
}

// Watermark returns the highest index that has been reached.
func (w *WatermarkList[I]) Watermark() I {
	defer w.lock().mu.Unlock()
	return w.progress.watermark()
}

// Match returns the index up to which peer is known to hold everything, in this term.
func (w *WatermarkList[I]) Match(peer PeerID) (I, bool) {
	defer w.lock().mu.Unlock()
	if i := w.progress.member(peer); i >= 0 {
		return w.progress.match[i].index, w.progress.match[i].known
	}
	return 0, false
}

// Quorum returns the quorum in force, or the zero Quorum.
func (w *WatermarkList[I]) Quorum() Quorum {
	defer w.lock().mu.Unlock()
	return Quorum{rule: w.progress.rule}
}

// All is like [WaitingList.All].
func (w *WatermarkList[I]) All() iter.Seq[Parked[I]] { return w.engine.checked().all }

// Oldest is like [WaitingList.Oldest].
func (w *WatermarkList[I]) Oldest(n int) []Parked[I] { return w.engine.checked().oldest(n) }

// Len returns the number of parked requests.
func (w *WatermarkList[I]) Len() int { return w.engine.checked().len() }

// Stats returns the list's counters.
func (w *WatermarkList[I]) Stats() Stats { return w.engine.checked().stats() }

// Name returns [Options].Name.
func (w *WatermarkList[I]) Name() string { return w.engine.checked().opts.Name }

// Sweep is like [WaitingList.Sweep].
func (w *WatermarkList[I]) Sweep() (expired int) { return w.engine.checked().sweepNow() }

// Shutdown is like [WaitingList.Shutdown].
func (w *WatermarkList[I]) Shutdown(ctx context.Context) error {
	return w.engine.checked().shutdown(ctx)
}

// Close is like [WaitingList.Close].
func (w *WatermarkList[I]) Close() error { return w.engine.checked().close() }

// Done is like [WaitingList.Done].
func (w *WatermarkList[I]) Done() <-chan struct{} { return w.engine.checked().done() }
