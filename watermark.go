package waitlist

import (
	"context"
	"iter"

	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/window"
)

// Integer is the constraint for log indexes and offsets.
type Integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// WatermarkList parks requests by log index, any number per index, until the high watermark reaches them.
// [WatermarkList.Advance] moves the watermark directly, and [WatermarkList.Ack] moves it to the commit index of a quorum.
// Use it for Raft's commit and apply, Kafka's acks=all, and follower reads.
//
// Requests complete in order of index, and then of registration, even if several goroutines or callbacks move the
// watermark. One goroutine at a time runs the callbacks, with no lock held; other callers queue their completions and
// return. After its own completions and 256 queued ones, that goroutine leaves the backlog to a temporary goroutine of
// the list. A callback that blocks delays all later ones, so set [Options].Executor for those. Other ends, such as
// timeouts, have no order, with completions or among themselves.
//
// The list does not know whose entry is at an index, so a leader parks its proposals in the [Session] of its term.
//
// All methods are safe for concurrent use, and callbacks may call them. A list has one lock. Create a list with
// [NewWatermarkList], and do not copy it.
type WatermarkList[I Integer] struct {
	engine engine[I]

	// Guarded by the lock of the only shard.
	progress    progress[I]
	completions completions[I]
	heads       *window.Heads // nil until the debug page or an adapter watches the list
}

// NewWatermarkList returns an empty list whose watermark is start, so all indexes up to start count as reached. It panics
// if an option is negative. A new list is small and holds no goroutine or timer.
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
// the index has been reached, done is called, or given to the [Options].Executor, before Add returns, in no order with
// other callbacks. Add is O(1) for an index no lower than those parked, and O(log n) otherwise.
//
// An error means that nothing was parked and done will not be called. It matches [ErrNotParked] and the first of these
// that applies: [ErrNilCallback], [ErrInvalidOption], [ErrClosed], [ErrSessionEnded] (and the session's cause),
// [ErrTimeout] (no time left, and the index is not reached), [ErrFull]. If the log entry has not been appended, reject the
// client's request. If it has, it may still commit: report an unknown result, and ack the entry as usual.
//
// A leader should assign the index, call Add and append to its log under one lock of its own. That is safe: Add never
// calls done for an index above the watermark.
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

// Wait blocks until the watermark reaches index, something else ends the request, or ctx ends. It returns the outcome and
// its Err. Waits are woken before any callback runs.
//
// If ctx has ended, or for any reason that [WatermarkList.Add] lists, nothing is parked. The outcome's End is then 0 and
// the error matches [ErrNotParked]. Cancellation and the deadline of ctx work as in [WaitingList.Wait].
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
	if s.holders == nil { // on first use, since a broker's lists are mostly idle
		s.holders = p.holders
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

// Advance raises the watermark to an index, completes what it reaches as [EndReached], and returns the number of requests
// completed. A lower index does nothing. The callbacks run in order before Advance returns, unless there is an
// [Options].Executor, or another goroutine or an outer call on this one is already running completions.
func (w *WatermarkList[I]) Advance(to I) (completed int) {
	s, p := w.lock(), &w.progress
	p.mark = max(p.mark, p.distance(to))
	return w.completions.completeAndUnlock(s, p.watermark(), 0)
}

// Ack records that peer holds everything up to index. If that raises the commit index of the quorum, the watermark
// follows, as in [WatermarkList.Advance]. The result is the first of these that applies:
//
//   - [AckNotMember]: peer is not in the quorum, or there is no quorum.
//   - [AckBeyond]: the log ends before index; see [WatermarkList.Appended].
//   - [AckDuplicate]: peer was known to hold the index.
//   - [AckDecided]: this ack moved the watermark, even if nothing was parked.
//   - [AckCounted]: any other ack, including a first one below the watermark.
//
// A peer's index never falls, so give a peer that has lost data a new id, and swap the ids in one
// [WatermarkList.SetQuorum]. Removing it first would let the smaller quorum commit what too few peers hold.
func (w *WatermarkList[I]) Ack(index I, peer PeerID) AckResult {
	s := w.lock()
	result, by := w.progress.ack(index, peer)
	if w.heads != nil && w.heads.Lacks(max(w.progress.mark, w.progress.distance(index))) {
		defer w.date(peer)
	}
	switch result {
	case AckDecided:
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

// SetQuorum sets the quorum under which acks move the watermark, and returns the number of requests completed. It takes
// effect at once: shrinking an in-sync set completes the requests that the removed member held up. Members that stay keep
// their acks, and peers that leave are forgotten.
//
// match gives the index up to which new members hold everything; other peers in it are ignored. If such an index is below
// the watermark or beyond the end of the log, nothing changes, and the error matches [ErrBehind] and names the peer. A new
// member that is not in match is not checked, which is right for Raft but not for an in-sync set.
//
// Before the first SetQuorum, and under [External], only [WatermarkList.Advance] moves the watermark. An invalid quorum
// changes nothing, and the error matches [ErrInvalidQuorum].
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
	if w.heads != nil {
		defer w.date(q.Members()...)
	}
	return w.completions.completeAndUnlock(s, w.progress.watermark(), 0), nil
}

// Appended records where the log ends, so that a faulty peer cannot move the watermark too far: an ack beyond the end is
// [AckBeyond] and is ignored. Call it before you send what you have appended. Advance and Add are not limited.
//
// Earlier acks beyond the end are cut back to it. The end is never below the watermark. [WatermarkList.Truncate] lowers it,
// and [WatermarkList.BeginTerm] lifts the limit until the next Appended.
func (w *WatermarkList[I]) Appended(last I) {
	defer w.lock().mu.Unlock()
	p := &w.progress
	if last = max(last, p.watermark()); !p.bounded || last < p.last {
		p.cut(last)
	}
	p.last, p.bounded = last, true
}

// BeginTerm starts the term of a new leader whose first own entry has the index first. It forgets all acks. From now on
// acks move the watermark only to first or beyond, because a leader counts replicas only for entries of its own term (Raft,
// section 5.4.2). Advance is not restricted. The limit of [WatermarkList.Appended] is lifted. The last call counts, even
// with a lower first.
//
// The list cannot tell the acks of different terms apart, so give each term a new list. To keep one instead, check a
// message's term and call Ack under the same lock as BeginTerm; callbacks then run under that lock too.
func (w *WatermarkList[I]) BeginTerm(first I) {
	defer w.lock().mu.Unlock()
	w.progress.beginTerm(first)
	w.heads.Clear()
}

// Truncate ends every request at from and above as [EndTruncated], forgets the acks for those indexes, and returns the
// number of requests ended. Call it when another leader's entries replace that part of the log. The outcomes have the
// tallies from before the cut, and an error that matches [ErrTruncated] and cause; a nil cause becomes [ErrNoReason].
//
// If from is not above the watermark, Truncate changes nothing and returns [ErrBelowWatermark].
func (w *WatermarkList[I]) Truncate(from I, cause error) (ended int, err error) {
	s, p := w.lock(), &w.progress
	if from <= p.watermark() {
		s.mu.Unlock()
		return 0, ErrBelowWatermark
	}
	b := batch[I]{engine: &w.engine, err: caused(ErrTruncated, cause)}
	if s.entries.Len() > 0 {
		s.entries.From(p.distance(from), func(ref store.Ref) { s.endLocked(&b, ref, verdict{end: EndTruncated}) })
	}
	p.cut(from - 1)
	w.heads.Clear()
	s.unlock()
	return b.finish(), nil
}

// FailAll ends every parked request as [EndFailed] with err, and returns how many. A nil err becomes [ErrNoReason].
// Requests that the callbacks add are not affected.
func (w *WatermarkList[I]) FailAll(err error) (ended int) {
	return w.engine.checked().endAll(EndFailed, orNoReason(err))
}

// Watermark returns the highest index that has been reached.
func (w *WatermarkList[I]) Watermark() I {
	defer w.lock().mu.Unlock()
	return w.progress.watermark()
}

// Match returns the index up to which peer is known to hold everything. It is known for a member that has acked in this
// term, or joined in it with an index given to [WatermarkList.SetQuorum].
func (w *WatermarkList[I]) Match(peer PeerID) (I, bool) {
	defer w.lock().mu.Unlock()
	if i := w.progress.member(peer); i >= 0 {
		return w.progress.match[i].index, w.progress.match[i].known
	}
	return 0, false
}

// Quorum returns the quorum in force, or the zero Quorum before the first [WatermarkList.SetQuorum]. With
// [WatermarkList.Match] it tells how far each member lags.
func (w *WatermarkList[I]) Quorum() Quorum {
	defer w.lock().mu.Unlock()
	return Quorum{rule: w.progress.rule}
}

// All yields a snapshot of each parked entry, in no particular order. It copies them all under the list's lock, and holds
// no lock while the loop body runs, so the body may call any method. An entry may have ended by the time it is yielded.
func (w *WatermarkList[I]) All() iter.Seq[Parked[I]] { return w.engine.checked().all }

// Oldest returns snapshots of up to n entries that have waited longest, oldest first. It scans all entries.
func (w *WatermarkList[I]) Oldest(n int) []Parked[I] { return w.engine.checked().oldest(n) }

// Len returns the number of parked requests.
func (w *WatermarkList[I]) Len() int { return w.engine.checked().len() }

// Stats returns the list's counters.
func (w *WatermarkList[I]) Stats() Stats { return w.engine.checked().stats() }

// Name returns [Options].Name.
func (w *WatermarkList[I]) Name() string { return w.engine.checked().opts.Name }

// Sweep ends every request whose deadline has passed, as [WaitingList.Sweep] does, and returns how many.
func (w *WatermarkList[I]) Sweep() (expired int) { return w.engine.checked().sweepNow() }

// Shutdown rejects new requests and waits for the parked ones, as [WaitingList.Shutdown] does. If the log already has the
// entry of a rejected Add, it may still commit: tell the client that the result is unknown, not that the request failed.
func (w *WatermarkList[I]) Shutdown(ctx context.Context) error {
	return w.engine.checked().shutdown(ctx)
}

// Close is [WatermarkList.Shutdown] without waiting: it aborts all parked requests at once. It always returns nil.
func (w *WatermarkList[I]) Close() error { return w.engine.checked().close() }

// Done returns a channel that is closed when the list has shut down and every callback, sweep and timer has finished.
// Waiting for it inside a callback deadlocks.
func (w *WatermarkList[I]) Done() <-chan struct{} { return w.engine.checked().done() }
