package waitlist

import (
	"cmp"
	"context"
	"iter"
	"math/bits"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// WaitingList parks requests by key until a quorum of peers has responded, the deadline passes, or the application ends
// them. Each entry has its own [Quorum], and each request ends exactly once.
//
// All methods are safe for concurrent use, and callbacks may call them. Create a list with [New], and do not copy it.
type WaitingList[K comparable] struct {
	hash   func(K) uint64
	engine engine[K]
	group  seam.Group // the fanout group that owns the list, or nil

	tracker *tracker // nil without Options.TrackPeers
}

// New returns an empty list. It panics if an option is negative.
//
// An empty list holds no goroutine and needs no Close. Its timer may fire once more, on the system clock within a minute.
func New[K comparable](opts Options) *WaitingList[K] {
	opts.check()
	l := &WaitingList[K]{hash: store.Hasher[K]()}
	l.engine.init(opts, 1<<bits.Len(uint(min(cmp.Or(opts.Shards, defaultShards), maxShards)-1)))
	if opts.TrackPeers {
		l.tracker = l.newTracker()
	}
	return l
}

// locate returns the shard of a key and its hash there. Like a map, it panics if the key cannot be hashed.
func (l *WaitingList[K]) locate(key K) (*shard[K], uint32) {
	l.engine.checked()
	return l.split(l.hash(key))
}

func (l *WaitingList[K]) split(hash uint64) (*shard[K], uint32) {
	return l.engine.shards[hash>>32&uint64(len(l.engine.shards)-1)], uint32(hash)
}

// lock locks the shard of a key, and returns its entry or nil.
func (l *WaitingList[K]) lock(key K) (*shard[K], store.Ref, *entry[K]) {
	s, hash := l.locate(key)
	s.mu.Lock()
	ref, e := s.entries.Find(key, hash)
	return s, ref, e
}

// Add parks a request under key until the quorum has acked or something else ends it, and then calls done exactly once.
// Add before you send, so that no response can arrive first.
//
// An error means that nothing was parked and done will not be called. It matches [ErrNotParked] and the first of these
// that applies: [ErrNilCallback], [ErrInvalidQuorum], [ErrInvalidOption], [ErrClosed], [ErrSessionEnded] (and the
// session's cause), [ErrTimeout] (no time left), [ErrUnreachable] (too many peers are down), [ErrDuplicateKey], [ErrFull].
// An earlier attempt at the same request may still have been sent.
//
// Do not reuse a key while responses to its earlier use may be in flight: they would count for the new entry. For
// retries, put the attempt number in the key, or see [WaitingList.AddOrJoin] and [Retain].
func (l *WaitingList[K]) Add(key K, quorum Quorum, done Callback[K], opts ...AddOption) error {
	_, err := l.add(key, quorum, done, opts, 0)
	return err
}

// AddOrJoin is [WaitingList.Add], except that it joins an entry that is already under key, in one step: see
// [WaitingList.Join] and [OrJoin]. Send the request only if added is true. It is false after an error, a join, or a
// retained outcome.
func (l *WaitingList[K]) AddOrJoin(key K, quorum Quorum, done Callback[K], opts ...AddOption) (added bool, err error) {
	return l.add(key, quorum, done, opts, joinOption)
}

func (l *WaitingList[K]) add(key K, quorum Quorum, done Callback[K], opts []AddOption, implied optionKind) (added bool, err error) {
	if l.engine.checked(); done == nil {
		return false, l.engine.reject(rejectedNil)
	}
	var r request[K]
	r.key, r.done, r.given = key, done, implied
	if r.rule, err = quorum.compiled(); err != nil {
		err = &rejection{err}
	} else if err = l.engine.prepare(&r, opts, forAdd); err == nil {
		err = l.enter(&r)
	}
	if err != nil {
		return false, l.engine.reject(err)
	}
	l.engine.timer.Arm(r.due)
	return r.created, nil
}

// Wait parks a request, calls send, and blocks until the request or ctx ends. It returns the outcome and its Err.
//
// If ctx has ended, or for any reason that [WaitingList.Add] lists, nothing is parked and send is not called. The
// outcome's End is then 0 and the error matches [ErrNotParked].
//
// send runs on this goroutine with no lock held, and may ack and nack; it may be nil. If it fails, panics or exits, the
// entry ends as [EndSendFailed] with an error that matches send's. Wait does not watch ctx while send runs, so a send
// that can block must watch it itself. If ctx ends, the request ends as [EndCanceled] with an error that matches ctx's
// error and cause. If something else ended the request first, Wait returns that outcome.
//
// A deadline of ctx replaces [Options].Timeout, even if it is later. With [Timeout], [OrJoin] or [Retain], both ctx and the
// timeout apply. In any case, a Wait that is still parked one Options.Timeout after the deadline of ctx, as with a detached
// ctx that never ends, ends as [EndTimedOut]. This relies on the list's clock telling the same time as ctx.
//
// Waits are woken before any callback runs. Without an [Options].Executor, a Wait whose send fails runs the callbacks of
// joined requests, and the last waiter to be canceled may run the [OnSettled] callback.
func (l *WaitingList[K]) Wait(ctx context.Context, key K, quorum Quorum, send func() error, opts ...AddOption) (out Outcome[K], err error) {
	l.engine.checked()
	var r request[K]
	r.key = key
	if ctx.Err() != nil {
		err = &rejection{contextError(ctx)}
	} else if r.rule, err = quorum.compiled(); err != nil {
		err = &rejection{err}
	} else if err = l.engine.prepareWait(ctx, &r, opts, forWait); err == nil {
		if err = l.enter(&r); err == nil {
			l.engine.await(ctx, &r, send)
		}
	}
	l.engine.finishWait(&out, &r, err)
	return out, out.Err
}

// Join adds a request to the entry under key, so that a retry gets the result of the attempt in flight. If the key has
// a retained outcome (see [Retain]), done is called with that, or given to the [Options].Executor, before Join returns.
//
// The request shares the entry's quorum, tally and deadline, and has its own callback and sessions; [InSession] is the
// only option. It counts in Len, Stats and Capacity. done is called exactly once: when the entry ends, after the
// callbacks of earlier requests, or when one of its sessions ends. A request that leaves early does not affect the
// others. The entry ends when its last request leaves, unless it has Retain. If the entry's deadline was that of a
// Wait's ctx, those who stay get [Options].Timeout from when that Wait leaves.
//
// An error matches [ErrNotParked] and the first of these that applies: [ErrNilCallback], [ErrInvalidOption], [ErrClosed],
// [ErrSessionEnded], [ErrUnknownKey], [ErrDuplicateKey] (the entry is settling), [ErrFull].
func (l *WaitingList[K]) Join(key K, done Callback[K], opts ...AddOption) error {
	if l.engine.checked(); done == nil {
		return l.engine.reject(rejectedNil)
	}
	r := request[K]{key: key, done: done}
	r.given = joinOption
	err := l.engine.prepare(&r, opts, forJoin)
	if err == nil {
		err = l.enter(&r)
	}
	if err != nil {
		return l.engine.reject(err)
	}
	return nil
}

// enter parks a request, joins it to an entry, gives it a retained outcome, or rejects it.
func (l *WaitingList[K]) enter(r *request[K]) error {
	s, hash := l.split(l.hash(r.key))
	r.hash = hash
	s.mu.Lock()
	ref, e := s.entries.Find(r.key, hash)
	err := s.admitLocked(r)
	switch joins := r.has(joinOption); {
	case err != nil:
	case r.timeout <= 0:
		err = rejectedTimeout
	case joins && e.parked():
		err = s.joinLocked(r, ref, e)
	case joins && e.hasOutcome():
		s.joined++
		s.completeAndUnlock(r, e.extra.end, e.extra.retention.value, &e.extra.retention.tally)
		return nil
	case r.rule == nil && e == nil:
		err = rejectedUnknown
	case r.rule == nil:
		err = rejectedDuplicate
	default:
		if down := l.engine.down.Load(); down != nil {
			if err = l.engine.rejectIfDown(r.rule, down); err != nil {
				break
			}
		}
		if e != nil {
			err = rejectedDuplicate
		} else {
			err = s.parkLocked(r)
		}
	}
	if l.tracker != nil {
		l.trackAndUnlock(s, r)
		return err
	}
	s.mu.Unlock()
	return err
}

// Ack counts peer's acknowledgement for the entry under key. If that meets the quorum, the entry ends as [EndReached],
// and its callback runs before Ack returns unless there is an [Options].Executor. An ack that arrives after the deadline
// but before the sweep still counts.
//
// An unknown key, or a peer outside the quorum, is counted in [Stats] and changes nothing. [AckUnknown] guarantees that
// the ack is not, and never will be, in any tally.
func (l *WaitingList[K]) Ack(key K, peer PeerID) AckResult {
	return l.respond(nil, key, peer, &plainAck)
}

// AckWith is [WaitingList.Ack] with a payload, which [Tally.Responses] yields. A nil payload is none. It stays in memory
// as long as the entry or any Tally of it.
func (l *WaitingList[K]) AckWith(key K, peer PeerID, payload any) AckResult {
	return l.respond(nil, key, peer, &response{value: payload})
}

// Nack counts peer's failure for the entry under key. Once the remaining peers cannot meet the quorum, the entry ends as
// [EndUnreachable], so do not nack what you will retry. A later ack from the peer replaces the nack. A nil reason becomes
// [ErrNoReason]. Nack is [WaitingList.NackAs] with class 0.
func (l *WaitingList[K]) Nack(key K, peer PeerID, reason error) AckResult {
	return l.NackAs(key, peer, reason, 0)
}

// NackAs is [WaitingList.Nack] with an error class, by which [Outcome.Reason] picks the error to report.
//
// The entry ends as [EndUnreachable] when the nacks of one class alone defeat the quorum, or when every member with a vote
// has responded or is down without meeting it. So after nacks of mixed classes the entry waits for the other voters, until
// its deadline if one is silent, and even an ack can end it as unreachable. A peer's first nack keeps its class.
//
// A [Fatal] nack ends a parked entry at once as [EndFailed] with reason. Like any nack, it is ignored if the peer is not
// a member or has responded. Under [Answered], every other class simply counts as a response.
func (l *WaitingList[K]) NackAs(key K, peer PeerID, reason error, class Class) AckResult {
	return l.respond(nil, key, peer, &response{value: orNoReason(reason), nack: true, class: class})
}

// AckBatch is [WaitingList.Ack] for many keys, such as one frame of a replication stream. It returns how many requests it
// ended, and runs their callbacks after it has counted all acks. Up to 128 keys allocate nothing.
//
// A repeated key is a duplicate, even if its first occurrence ended the entry; an unknown key is unknown each time. If a
// key cannot be hashed, AckBatch panics before it counts any. keys must not change during the call, and is not kept.
func (l *WaitingList[K]) AckBatch(keys []K, peer PeerID) (ended int) {
	b := batch[K]{engine: l.engine.checked()}
	var (
		space [128]uint64
		heads [64]int32
	)
	hashes, chains := space[:0], heads[:]
	if len(keys) > len(space) {
		hashes, chains = make([]uint64, 0, len(keys)), make([]int32, len(keys)/2)
	}
	for _, key := range keys {
		hashes = append(hashes, l.hash(key))
	}

	// A repeated key must not ack a new entry that has replaced the first meanwhile. So keys that have counted go into
	// a chained hash table: chains has the first key of each bucket, and hashes, once used, the next. Both hold an index
	// plus 1.
	for i, key := range keys {
		s, hash := l.split(hashes[i])
		chain := &chains[hash%uint32(len(chains))]
		repeated := false
		for j := *chain; j != 0 && !repeated; j = int32(hashes[j-1]) {
			repeated = keys[j-1] == key
		}
		if repeated {
			s.mu.Lock()
			s.duplicates++
			s.mu.Unlock()
		} else if result := l.respond(&b, key, peer, &plainAck); result != AckUnknown && result != AckNotMember {
			hashes[i], *chain = uint64(*chain), int32(i+1)
		}
	}
	return b.finish()
}

// Complete ends the entry under key as [EndCompleted], whatever its quorum, with value in the outcome. It reports whether
// an entry was parked.
func (l *WaitingList[K]) Complete(key K, value any) bool { return l.end(key, EndCompleted, nil, value) }

// Fail ends the entry under key as [EndFailed] with err; nil becomes [ErrNoReason]. It reports whether an entry was parked.
func (l *WaitingList[K]) Fail(key K, err error) bool {
	return l.end(key, EndFailed, orNoReason(err), nil)
}

func (l *WaitingList[K]) end(key K, end End, err error, value any) bool {
	s, ref, e := l.lock(key)
	if !e.parked() {
		s.mu.Unlock()
		return false
	}
	s.applyAndUnlock(ref, s.verdictLocked(end), err, value)
	return true
}

// FailAll ends every parked request as [EndFailed] with err, and returns how many. A nil err becomes [ErrNoReason].
// Requests that the callbacks add are not affected.
func (l *WaitingList[K]) FailAll(err error) (ended int) {
	return l.engine.checked().endAll(EndFailed, orNoReason(err))
}

// FailFunc ends every entry whose key matches as [EndFailed] with err, and returns the number of requests ended. A nil
// err becomes [ErrNoReason].
//
// It copies all keys, calls match once for each with no lock held, and then ends the matching entries that are still
// parked. An entry added meanwhile under the same key is not affected. If match panics, nothing is ended.
func (l *WaitingList[K]) FailFunc(match func(K) bool, err error) (ended int) {
	type candidate struct {
		key K
		id  store.ID
	}
	var byShard [][]candidate
	l.engine.checked().eachShard(func(s *shard[K]) {
		candidates := make([]candidate, 0, s.entries.Len())
		for ref := range s.entries.All() {
			if key, e := s.entries.At(ref); e.parked() {
				candidates = append(candidates, candidate{key, s.entries.ID(ref)})
			}
		}
		byShard = append(byShard, candidates)
	})
	for i := range byShard {
		byShard[i] = slices.DeleteFunc(byShard[i], func(c candidate) bool { return !match(c.key) })
	}
	b := batch[K]{engine: &l.engine, err: orNoReason(err)}
	for i, s := range l.engine.shards {
		for _, c := range byShard[i] {
			s.endByID(&b, c.id, EndFailed)
		}
	}
	return b.finish()
}

// Extend moves the deadline of the entry under key to timeout from now, forward or back, for all its requests. Use it for
// heartbeats and lease renewals. With 0 or less the entry expires at the next sweep; with [Forever], never. Reminders do
// not move. Extend reports whether an entry was parked.
func (l *WaitingList[K]) Extend(key K, timeout time.Duration) bool {
	deadline := timer.Add(l.engine.checked().timer.Now(), timeout)
	s, ref, e := l.lock(key)
	if !e.parked() {
		s.mu.Unlock()
		return false
	}
	due := s.setDeadlineLocked(ref, deadline)
	if e.waiters != nil {
		e.waiters.extended = true
	}
	s.mu.Unlock()
	l.engine.timer.Arm(due)
	return true
}

// SetQuorum replaces the quorum of the entry under key. Members that stay keep their responses; the others' are dropped.
// If the new quorum is met or unreachable, the entry ends at once. An invalid quorum changes nothing, and the error
// matches [ErrInvalidQuorum]. Either way, found reports whether an entry was parked.
func (l *WaitingList[K]) SetQuorum(key K, q Quorum) (found bool, err error) {
	rule, err := q.compiled()
	s, ref, e := l.lock(key)
	if found = e.parked(); !found || err != nil {
		s.mu.Unlock()
		return found, err
	}
	s.setRuleLocked(ref, e, rule)
	s.applyAndUnlock(ref, s.judgeLocked(ref, e, 0, setback), nil, nil)
	return true, nil
}

// PeerDown marks peer as down until [WaitingList.PeerUp]. Meanwhile it counts as having nacked, with reason and in class 0,
// in every entry to which it has not responded. Entries that this makes unreachable, or meets under [Answered], end now;
// PeerDown returns the number of requests ended. Add fails fast with [ErrUnreachable] when the peers that are down
// already decide its quorum. A concurrent Add is either rejected or ended.
//
// Do not call PeerDown for a short outage: see [WaitingList.Outstanding]. Acks and nacks from a peer that is down still count, and
// stay after PeerUp. The last reason stands; nil becomes [ErrNoReason]. Each list has to be told separately, and scans all
// its entries.
func (l *WaitingList[K]) PeerDown(peer PeerID, reason error) (ended int) {
	reason = orNoReason(reason)
	l.setDown(peer, reason)
	b := batch[K]{engine: &l.engine}
	var owners []seam.Owner
	l.engine.eachShard(func(s *shard[K]) {
		if s.entries.Len() == 0 || l.engine.down.Load().Reason(uint64(peer)) == nil { // a concurrent PeerUp
			return
		}
		for ref, e := range s.entries.All() {
			switch member := e.rule.Index(uint64(peer)); {
			case member < 0 || e.responded(member) || e.state() == retained:
			case e.extra != nil && e.extra.owner != nil:
				owners = append(owners, e.extra.owner)
			default:
				s.applyLocked(&b, ref, s.judgeLocked(ref, e, decider(member+1), setback))
			}
		}
	})
	guard.Finish(func() {
		for len(owners) > 0 {
			owner := owners[0]
			if owners = owners[1:]; owner.PeerDown(uint64(peer), reason) {
				ended++
			}
		}
		ended += b.finish()
	}, nil)
	return ended
}

// PeerUp undoes [WaitingList.PeerDown] for entries that are still parked or settling. Once it has returned, no entry ends
// because that peer was down. It also removes the peer and its totals from [WaitingList.Peers]. It does nothing for a peer
// that is not down.
//
// To retire a peer for good, call PeerDown, PeerUp, and then [Roster.Forget].
func (l *WaitingList[K]) PeerUp(peer PeerID) {
	if l.group != nil && l.engine.down.Load().Reason(uint64(peer)) != nil {
		l.group.Reset(uint64(peer)) // first, so that a call that finds the peer up does not find it busy
	}
	wasDown := l.setDown(peer, nil)
	l.engine.eachShard(func(s *shard[K]) { // locking waits for verdicts that saw the peer down
		if wasDown {
			s.totals.Remove(uint64(peer))
		}
	})
	if wasDown && l.tracker != nil {
		l.tracker.forget(peer)
	}
}

// setDown marks a peer as down, or as up if reason is nil. test/spec/peerdown.pml models how verdicts see the change.
func (l *WaitingList[K]) setDown(peer PeerID, reason error) (wasDown bool) {
	for down := &l.engine.checked().down; ; {
		if old := down.Load(); down.CompareAndSwap(old, old.With(uint64(peer), reason)) {
			return old.Reason(uint64(peer)) != nil
		}
	}
}

// Has reports whether key has a parked entry or a retained outcome (see [Retain]).
func (l *WaitingList[K]) Has(key K) bool {
	s, _, e := l.lock(key)
	defer s.mu.Unlock()
	return e.parked() || e.hasOutcome()
}

// Get returns a snapshot of the entry under key, if it is parked.
func (l *WaitingList[K]) Get(key K) (Parked[K], bool) {
	s, ref, e := l.lock(key)
	defer s.mu.Unlock()
	if !e.parked() {
		return Parked[K]{}, false
	}
	return s.snapshotLocked(ref), true
}

// All yields a snapshot of each parked entry, in no particular order. It copies one shard at a time and holds no lock
// while the loop body runs, so the body may call any method. An entry may have ended by the time it is yielded.
func (l *WaitingList[K]) All() iter.Seq[Parked[K]] { return l.engine.checked().all }

// Outstanding yields the key and [Message] of each entry that names peer and has no response from it, in the order in
// which they were added. Use it to resend after a reconnect. It makes no difference whether the peer is down.
//
// An entry is gone once its quorum is met, unless [OnSettled] keeps it for its stragglers. So without that option, a peer
// that was away does not get what the others have completed.
//
// Each loop takes a snapshot of the entries added before it began, one shard at a time, and holds no lock while its body
// runs. An entry may have ended by the time it is yielded. To lose nothing, install the new connection before the loop;
// the peer may then get a message twice.
func (l *WaitingList[K]) Outstanding(peer PeerID) iter.Seq2[K, any] {
	l.engine.checked()
	return func(yield func(K, any) bool) {
		for _, m := range l.engine.outstanding(peer) {
			if !yield(m.key, m.value) {
				return
			}
		}
	}
}

// Oldest returns snapshots of up to n entries that have waited longest, oldest first. It scans all entries.
func (l *WaitingList[K]) Oldest(n int) []Parked[K] { return l.engine.checked().oldest(n) }

// Len returns the number of parked requests. It counts one shard at a time, so under concurrent use the sum may exceed
// the capacity.
func (l *WaitingList[K]) Len() int { return l.engine.checked().len() }

// Stats returns the list's counters. It locks one shard at a time.
func (l *WaitingList[K]) Stats() Stats { return l.engine.checked().stats() }

// Name returns [Options].Name.
func (l *WaitingList[K]) Name() string { return l.engine.checked().opts.Name }

// Sweep ends every request whose deadline has passed as [EndTimedOut], and returns how many. It also handles what is due
// for [OnSettled], [Remind] and [Retain]. The list's timer does this by itself, unless [Options].ManualSweep is set.
//
// A sweep decides by one reading of the clock, and runs callbacks after it has claimed everything that is due.
func (l *WaitingList[K]) Sweep() (expired int) { return l.engine.checked().sweepNow() }

// Shutdown rejects new requests with [ErrClosed], drops retained outcomes, and waits until nothing is parked or settling.
// Once one request has been rejected, all are.
//
// If ctx ends first, Shutdown aborts the remaining requests as [EndClosed] with ErrClosed, so that their callbacks can
// release leases right away, and settling entries settle. If it aborted any, the error says how many and matches ctx's
// error; otherwise it is nil. If the requests are jobs from a message broker, stop fetching first,
// or you will be given the released jobs again.
// Shut several lists down in parallel, or the second accepts requests while the first drains.
//
// Shutdown does not wait for callbacks on other goroutines: wait for [WaitingList.Done] before the process exits. It may be
// called repeatedly, and from a callback; if that callback's entry has [OnSettled], it waits until the entry has settled.
func (l *WaitingList[K]) Shutdown(ctx context.Context) error { return l.engine.checked().shutdown(ctx) }

// Close is [WaitingList.Shutdown] without waiting: it aborts all parked requests at once. It always returns nil.
func (l *WaitingList[K]) Close() error { return l.engine.checked().close() }

// Done returns a channel that is closed when the list has shut down and every callback, sweep and timer has finished.
// After that only a Wait's send and the match of [WaitingList.FailFunc] may still run. Waiting for Done inside a callback
// deadlocks.
func (l *WaitingList[K]) Done() <-chan struct{} { return l.engine.checked().done() }
