package waitlist

import (
	"context"
	"iter"

	"github.com/waitlist-go/waitlist/internal/store"
)

// WatermarkList parks requests by log index, until the high watermark reaches their index. Any
// number of requests may wait for the same index. [WatermarkList.Advance] moves the watermark
// directly, and [WatermarkList.Ack] moves it to the commit index of a quorum.
//
// Create a WatermarkList with [NewWatermarkList], and do not copy it.
//
// # Order of callbacks
//
// If your callbacks depend on their order, for example because they apply the entries, follow this
// rule:
//
//   - Set [Options].Executor to [InOrder].
//   - Set [Options].Timeout to [Forever], and give no request a [Timeout].
//   - Hold one lock of your own around every call that adds or ends a request: Add, Ack, Advance,
//     SetQuorum, Truncate, FailAll and Close.
//
// The callbacks then run one at a time, in the order of the calls that ended their requests. Each
// of those calls ends its requests by index, and then by arrival. So if you add requests in the
// order of the log, they also succeed in that order.
//
// The rule leaves out Wait and Shutdown, which block and so cannot be called under your lock. It
// also leaves out pipeline.RunLog, which acks without your lock. With RunLog, successes stay in
// order only if you call Add for an index before you call Appended, and a failure can still
// overtake an earlier success. [Session.End] ends its requests in no particular order, even under
// your lock.
//
// Without your lock, under InOrder or with no Executor, requests that were parked still succeed by
// index and then by arrival, even if several goroutines move the watermark. But a failure, or the
// success of a request whose index was reached before its Add, can overtake them. See the
// [table of orders].
//
// # Indexes and terms
//
// A request at or below the watermark succeeds without an ack, and the watermark never falls, even
// after FailAll or BeginTerm. An index must therefore never wrap around or start again. If a
// protocol's sequence number can wrap, as one of 32 bits can, widen it to 64 bits by counting its
// wraps. If the numbers start again on each connection, create a new list for each connection.
//
// The list does not know which leader's entry is at an index, or to which term an ack belongs. A
// leader should therefore create a new list for each term, and close the list when it steps down.
//
// If the list counts acks, you must also tell it where the log ends, with [WatermarkList.Appended].
// To stream the log to a follower and count that follower's acks, use RunLog of
// [github.com/waitlist-go/waitlist/pipeline]. The [guide to logs] opens with a bare leader.
//
// [table of orders]: https://github.com/waitlist-go/waitlist/blob/main/docs/guarantees.md#what-is-ordered
// [guide to logs]: https://github.com/waitlist-go/waitlist/blob/main/docs/logs.md
type WatermarkList[I Integer] struct {
	engine engine[I]

	// Guarded by the lock of the only shard.
	progress    progress[I]
	completions completions[I]
	dates       *indexDates // nil until the debug page or an adapter watches the list
	feeds       *feeds[I]   // like dates, but also set when package pipeline uses the list
}

// NewWatermarkList returns an empty list whose watermark is start. It panics if an option is
// negative. Close a short-lived list, for the reason given at [New].
//
// The index start counts as reached, so it must be below the first index that needs an ack. If that
// first index is 0, use a signed type and a start of -1.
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

// Add parks a request until the watermark reaches index, or until another event such as a timeout
// ends the request. The list then calls done exactly once with the outcome.
//
// If the watermark has already reached index, done is called immediately. Otherwise Add runs no
// callback. A leader can therefore assign the index, call Add and append to its log under one lock.
// For the order of callbacks, see [WatermarkList].
//
// Add returns the same errors as [WaitingList.Add], except that a request for an index that has
// been reached succeeds even if its timeout is not positive. If you have already appended the entry
// to the log, the entry may commit even though Add failed.
func (w *WatermarkList[I]) Add(index I, done Callback[I], opts ...AddOption) error {
	eng := w.engine.checked()
	if done == nil {
		return eng.reject(rejectedNil)
	}
	var r request[I]
	r.key, r.done = index, done
	err := eng.prepare(&r, opts, forWatermark)
	if err == nil {
		err = w.enter(&r)
	}
	if err != nil {
		return eng.reject(err)
	}
	if r.created {
		eng.timer.Arm(r.due)
	}
	return nil
}

// Wait blocks until the watermark reaches index, and returns the outcome and the outcome's Err.
// Rejections and ctx work as in [WaitingList.Wait]. An operation that ends several requests wakes
// the Waits before it runs any callback.
func (w *WatermarkList[I]) Wait(ctx context.Context, index I, opts ...AddOption) (out Outcome[I], err error) {
	eng := w.engine.checked()
	var r request[I]
	r.key = index
	if ctx.Err() != nil {
		err = &rejection{contextError(ctx)}
	} else if err = eng.prepareWait(ctx, &r, opts, forWatermark); err == nil {
		err = w.enter(&r)
		if r.created {
			eng.await(ctx, &r, nil)
		}
	}
	eng.finishWait(&out, &r, err)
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
	case err != nil: // the list is closed, or a session has ended
	case r.key <= p.watermark(): // nothing to wait for, so the timeout does not matter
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

// Advance raises the watermark to the given index, and returns the number of requests that end as
// [EndReached] as a result. If the index is below the watermark, Advance does nothing.
//
// The callbacks run before Advance returns, unless the list has an [Options].Executor or another
// call is already running the callbacks of completed requests. Only one goroutine at a time runs
// those callbacks, so one that blocks delays all later ones. After a goroutine has run 256
// callbacks for other callers, it hands the rest to a temporary goroutine.
func (w *WatermarkList[I]) Advance(to I) (completed int) {
	s, p := w.lock(), &w.progress
	p.mark = max(p.mark, p.distance(to))
	w.feeds.committedLocked()
	return w.completions.completeAndUnlock(s, p.watermark(), noDecider)
}

// Ack records that peer holds every entry up to index. If this raises the commit index of the
// quorum, the watermark rises with it. The result is the first of these that applies:
// [AckNotMember], [AckBeyond], [AckDuplicate], [AckDecided] (the watermark moved), [AckCounted].
//
// Call [WatermarkList.Appended] before the first Ack. Otherwise a stale ack can commit an index
// beyond the end of the log.
//
// Ack never lowers a peer's index, so if a peer loses data, its earlier acks still count. Give such
// a peer a new id, and replace the old id with the new one in a single [WatermarkList.SetQuorum].
// Do not remove the old id first: that would shrink the quorum, and an entry could commit on too
// few peers.
//
// Replacing a member in a single step is safe only if the member has lost its data, and so never
// votes under its old id again. In any other case, an old and a new majority might not overlap. Add
// the new member first, and remove the old member after that change has committed.
//
// If pipeline.RunLog streams the log to the peer, RunLog detects the loss when it reconnects, and
// withdraws the acks of the lost entries. The peer then needs a new id only if it votes in
// elections: see [github.com/waitlist-go/waitlist/pipeline.ErrMissingEntries].
//
// If your protocol lets a peer's index fall, as that of a PostgreSQL standby may, keep each peer's
// latest index yourself, and call Advance with [Quorum.CommittedIndex] in place of Ack.
func (w *WatermarkList[I]) Ack(index I, peer PeerID) AckResult {
	return w.ackAndUnlock(w.lock(), index, peer)
}

func (w *WatermarkList[I]) ackAndUnlock(s *shard[I], index I, peer PeerID) AckResult {
	result, by := w.progress.ack(index, peer)
	// The debug page and the metrics judge a follower's lag by when the log reached each index.
	counted := result == AckCounted || result == AckDecided
	if p := &w.progress; w.dates != nil && counted && w.dates.heads.Lacks(max(p.mark, p.distance(index))) {
		defer w.dateAcks(peer) // after the unlock, since it reads the clock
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

// SetQuorum makes q the quorum whose acks move the watermark, and returns the number of requests
// that complete as a result. A peer that is in both the old and the new quorum keeps its acks. The
// list forgets the peers that leave. If the list has no quorum, or the quorum is [External], only
// Advance moves the watermark.
//
// The match argument gives the index that each new member holds. Other peers in match are ignored.
// If the index of a new member is below the watermark or beyond the end of the log, nothing changes
// and the error matches [ErrBehind].
//
// A new member that is not in match may hold no entries yet. In Raft that is safe, because such a
// member cannot win an election. If any member may become the leader, as in Kafka's in-sync set, a
// new member must first hold every committed entry. The match argument checks that, but under a
// steady load a distant peer always trails the watermark, so every retry fails. Take two steps
// instead, as [kafkaacks] does:
//
//  1. When the peer is close, which is about one round trip behind the end of the log, add it
//     without match. Then call Ack with the index that it last reported, and with each later one.
//  2. Let the peer become the leader only once its [WatermarkList.Match] has reached the watermark.
//     If the list began from a checkpoint, Match must also reach the end that the log had then.
//
// Under [All], commits wait for the peer from step 1 on. So remove the peer again whenever it stops
// responding or falls far behind the end of the log.
//
// [kafkaacks]: https://github.com/waitlist-go/waitlist/blob/main/examples/kafkaacks/internal/kafka/isr.go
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
	if w.dates != nil {
		defer w.dateAcks(q.Members()...)
	}
	return w.completions.completeAndUnlock(s, w.progress.watermark(), noDecider), nil
}

// Appended records that the log ends at index last, so that a stale or faulty ack cannot commit
// entries that do not exist. The end limits only acks, not Advance or Add.
//
// Call Appended before the first ack, and again after [WatermarkList.BeginTerm]. Until you do, an
// ack of any index counts. From then on, call Appended for each new entry before any sender can
// read that entry. If your senders read ahead of the log's sync, the callback of the sync is too
// late. An ack that arrives before the call gets [AckBeyond], and is dropped. Its requests then
// wait for a later ack or for their timeout, which under [Forever] never comes.
//
// If senders read ahead of the sync, the followers alone can commit an entry that the leader has
// not synced. If the leader must hold each committed entry, use the quorum AllOf(All(self), q), and
// ack for the leader after its sync.
//
// pipeline.RunLog reads an entry only after Appended, and requires that the leader never loses such
// an entry. With RunLog, therefore call Appended only once the leader has synced the entry.
//
// A call with a lower index than the previous call lowers the end, and makes each pipeline.RunLog
// of the list return ErrDiverged, even if the entries above that index have committed. Calls from
// different goroutines must therefore be made in order: call Appended under the lock that assigns
// the indexes.
//
// Earlier acks beyond the end are lowered to the end. For acks and for the reports of followers,
// the end is never below the watermark. [WatermarkList.Truncate] also lowers the end.
func (w *WatermarkList[I]) Appended(last I) {
	s, p := w.lock(), &w.progress
	grows := p.bounded && last > p.last // a term's first call only says where the log ends
	if w.dates != nil && (grows || !p.bounded) {
		defer w.dateAppend(grows) // after the unlock, since it reads the clock
	}
	defer s.mu.Unlock()
	if p.bounded && last < p.given { // entries that a follower was sent may be replaced
		w.feeds.cutLocked()
	}
	end := max(last, p.watermark())
	if !p.bounded || end < p.last { // earlier acks may be beyond the new end
		if p.bounded {
			w.dates.clear()
		}
		p.cut(end)
	}
	p.last, p.given, p.bounded = end, last, true
	w.feeds.appendedLocked()
}

// BeginTerm starts a term whose first entry has index first. The list forgets all acks, and where
// the log ends. From then on, acks move the watermark only to first or beyond, because a new leader
// counts replicas only for its own entries (Raft, section 5.4.2). Advance is not restricted. If
// BeginTerm is called again, the latest call applies, even if its first is lower.
//
// The list cannot tell the acks of different terms apart, so create a new list for each term.
//
// If you must keep one list across terms, check the term of a message and call Ack under one lock,
// and hold the same lock around BeginTerm. Callbacks may then run under that lock too. Also park
// each proposal in the [Session] of its term.
//
// While the node does not lead, set the quorum of such a list to [External]. Otherwise the debug
// page and the metrics can show all members as lagging, since they no longer ack to this node. When
// the node is elected, call BeginTerm, Appended, and then SetQuorum(q, nil).
func (w *WatermarkList[I]) BeginTerm(first I) {
	defer w.lock().mu.Unlock()
	if w.progress.bounded {
		w.feeds.cutLocked()
	}
	w.progress.beginTerm(first)
	w.dates.clear()
}

// Truncate ends every request at index from and above as [EndTruncated], and returns the number of
// requests that it ended. The list also forgets the acks for those indexes, although the outcomes
// have the tallies from before the truncation. Call Truncate when another leader's entries replace
// that part of the log.
//
// A late ack of a truncated entry counts for the new entry at that index, so drop the acks of
// earlier terms, as [WatermarkList.BeginTerm] describes.
//
// The cause is not copied, and must not change, even after the requests have ended.
//
// If from is at or below the watermark, Truncate returns [ErrBelowWatermark].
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
	if p.bounded && from <= p.last { // entries that a follower was sent are replaced
		w.feeds.cutLocked()
	}
	p.cut(from - 1)
	w.dates.clear()
	s.compactAndUnlock()
	return b.finish(), nil
}

// FailAll ends every parked request as [EndFailed] with err, and returns the number of requests
// that it ended.
//
// The error is not copied, and must not change, even after the requests have ended.
//
// The callbacks of requests that the watermark has already reached may still run after FailAll
// returns. To wait for them, see [Session.End].
func (w *WatermarkList[I]) FailAll(err error) (ended int) {
	return w.engine.checked().endAll(EndFailed, asCause(err))
}

// Watermark returns the highest index that has been reached.
func (w *WatermarkList[I]) Watermark() I {
	defer w.lock().mu.Unlock()
	return w.progress.watermark()
}

// Match returns the index up to which peer is known to hold every entry in this term, and reports
// whether such an index is known.
//
// For a peer outside the quorum, Match returns the latest report to the peer's pipeline.RunLog, for
// as long as that RunLog runs. Compare that index with the watermark before you promote a learner.
func (w *WatermarkList[I]) Match(peer PeerID) (I, bool) {
	defer w.lock().mu.Unlock()
	if i := w.progress.member(peer); i >= 0 {
		return w.progress.match[i].index, w.progress.match[i].known
	}
	return w.feeds.reportLocked(peer)
}

// Quorum returns the current quorum, or the zero Quorum if none has been set.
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
//
// Ack and Advance still move the watermark of a closed list, even past requests that Close has
// failed. If your callbacks apply the entries, wait for Done. Then start the next term from the
// last index that they have applied, and not from Watermark.
func (w *WatermarkList[I]) Close() error { return w.engine.checked().close() }

// Done is like [WaitingList.Done].
func (w *WatermarkList[I]) Done() <-chan struct{} { return w.engine.checked().done() }
