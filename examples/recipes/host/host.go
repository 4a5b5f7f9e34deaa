// Package host is a recipe for a process that leads thousands of logs. Copy this file, call
// newHost once, and load host_alerts.yml. "Many logs" in docs/logs.md explains the alerts.
//
// # Guarantee
//
// A write succeeds only once a majority of its log's members has stored it, and this host has
// applied it. Reads are linearizable. Each request ends once, and within the timeout. If its error
// matches waitlist.ErrNotParked, the command is not in the log. After any other error, the command
// may still commit.
//
// An idle log costs no goroutine and no round, and a log that has ended leaves nothing behind.
//
// # Overload
//
// Three rules keep stalled and slow logs from using up the host's limit:
//
//   - A log is paused when its term begins, and when one of its requests fails. It then rejects
//     requests until it has applied its last entry, however long its clients retry.
//   - The logs whose latest request took over half of the timeout share a quarter of the limit.
//   - A log takes no more places than it leaves free, so it gets about half of the limit at most.
//
// A request that times out frees its place, but its entry stays in the log. So a burst on many
// stalled logs can fill the limit until each has paused. After the disks have stalled, they have a
// backlog of at least one entry for each log that had a request.
//
// # What you supply
//
//   - Elections and log matching, which must follow Raft. Call begin when this host wins a term,
//     and end before it votes in a later term or accepts that term's entries. A log's id and term
//     never repeat together, even after a restart. The members are fixed for a term.
//   - Storage. Call ack when a member's log is durable and equals this term's log up to an index.
//     This host's own disk acks like any other member.
//   - A transport, with one connection to each host for all logs. It must resend the entries that a
//     member has not acked. It may lose, repeat and reorder messages, but a lost round can fail a
//     read, and so pause its log. Rounds must not queue behind entries, and no log's disk may block
//     a connection.
//   - A call of heartbeat every second, so that a dead host shows while all logs are idle.
//   - Calls of setLeaderless, so that a log without a leader pages.
package host

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
)

var (
	errNotLeader = fmt.Errorf("this host does not lead the log: %w", waitlist.ErrNotParked)
	errPaused    = fmt.Errorf("the log is paused until it has applied its last entry: %w", waitlist.ErrNotParked)
	errNoRoom    = fmt.Errorf("too many requests in flight: %w: %w", waitlist.ErrNotParked, waitlist.ErrFull)
	errRefused   = errors.New("the member has seen a later term, or does not have the log")
)

type logID uint64

type config struct {
	self     waitlist.PeerID
	peerName func(waitlist.PeerID) string // for errors, metrics and the page; may be nil

	// limit bounds the reads and writes in flight, over all logs. Choose it by the formula in
	// docs/overload.md, with timeout as T. R is the reads and writes a second of all logs that this
	// host leads, but no more than its share of what the members' disks can store. The limit must
	// also be over twice the busiest log's rate times its latency.
	limit   int
	timeout time.Duration // at least twice the latency of a healthy log

	// appendEntry hands an entry to your storage and senders. An empty command is a no-op.
	// appendEntry runs under the log's lock, and must not block, panic or call the host.
	appendEntry func(log logID, term, index uint64, command string)
	// apply applies a log up to index, which has committed. That includes the entries of earlier
	// terms that this host has not yet applied. The calls for one log come one at a time. apply may
	// block, but must not call the host.
	apply func(log logID, index uint64)
	// sendRound queues a round for another host. It must not block, so drop the round if the queue
	// is full. Pass each response to roundAnswered, even a late one.
	sendRound func(to waitlist.PeerID, r round)
}

// A round asks a host whether a term is still current. The host confirms the round if it has the
// log, and has seen no later term of it. A round of term 0 is a heartbeat, which any host confirms.
type round struct {
	id   uint64 // echoed in the response; uses all 64 bits, so do not encode it as a float
	log  logID
	term uint64
}

type host struct {
	config
	page    debug.Registry // serve it at /debug/waitlist
	metrics *waitlistprom.Metrics

	requests    *waitlist.WaitingList[uint64] // reads and writes in flight
	rounds      *waitlist.WaitingList[uint64] // rounds of reads, and heartbeats
	unavailable *waitlist.WaitingList[string] // the logs that are paused or have no leader

	started      time.Time
	slowInFlight atomic.Int64 // requests that were admitted while their log was slow

	mu    sync.RWMutex
	terms map[logID]*term
}

// term is one term of one log.
type term struct {
	log       logID
	number    uint64
	quorum    waitlist.Quorum
	unwatch   func()
	inFlight  atomic.Int64 // its entries in host.requests
	paused    atomic.Bool
	slowUntil atomic.Int64 // as a time.Duration since the host started

	mu      sync.Mutex // held around every call that adds or ends a request in commits
	commits *waitlist.WatermarkList[uint64]
	last    uint64 // the last index in the log
}

func newHost(c config, registry prometheus.Registerer) (*host, error) {
	if c.limit <= 0 || c.timeout <= 0 {
		return nil, fmt.Errorf("limit is %d and timeout is %v, but both must be positive", c.limit, c.timeout)
	}
	h := &host{config: c, started: time.Now(), terms: map[logID]*term{}}
	h.metrics = waitlistprom.New(waitlistprom.Options{ListName: func(name string) string {
		role, _, _ := strings.Cut(name, "/") // all logs share the label list="commits"
		return role
	}})
	// admit calls Len, which locks every shard, so requests has only one.
	h.requests = waitlist.New[uint64](h.options(waitlist.Options{Name: "requests", Timeout: c.timeout, Capacity: c.limit, Shards: 1}))
	h.rounds = waitlist.New[uint64](h.options(waitlist.Options{Name: "rounds", Timeout: c.timeout, TrackPeers: true}))
	h.unavailable = waitlist.New[string](h.options(waitlist.Options{Name: "unavailable", Timeout: waitlist.Forever}))
	watch(h, h.requests)
	watch(h, h.rounds)
	watch(h, h.unavailable)
	return h, registry.Register(h.metrics)
}

func (h *host) options(opts waitlist.Options) waitlist.Options {
	opts.PeerName = h.peerName
	return h.metrics.Instrument(opts)
}

func watch[K comparable](h *host, list waitlistprom.List[K]) (unwatch func()) {
	forget := waitlistprom.Watch(h.metrics, list)
	remove := h.page.Add(debug.List(list.Name(), list))
	return func() { forget(); remove() }
}

// begin starts a term of a log that ends at index last. Terms start at 1, and members includes this
// host. Calls of begin and end for one log must not overlap.
func (h *host) begin(log logID, number, last uint64, members []waitlist.PeerID) error {
	if number == 0 || h.termOf(log) != nil {
		return fmt.Errorf("log %d: term %d is 0, or the previous term has not ended", log, number)
	}
	t := &term{log: log, number: number, quorum: waitlist.Majority(members...), last: last}
	t.commits = waitlist.NewWatermarkList(uint64(0), h.options(waitlist.Options{
		Name:     fmt.Sprint("commits/", log),
		Executor: waitlist.InOrder(), // a queue for each log, so that a slow apply delays no other log
		Timeout:  waitlist.Forever,   // an entry that timed out could commit, and never be applied
	}))
	t.commits.BeginTerm(last + 1) // the entries of earlier terms commit only with the no-op
	t.commits.Appended(last)
	if _, err := t.commits.SetQuorum(t.quorum, nil); err != nil {
		return fmt.Errorf("log %d: %w", log, err)
	}
	t.unwatch = watch(h, t.commits)
	t.paused.Store(true) // before any read can find the term
	h.mu.Lock()
	h.terms[log] = t
	h.mu.Unlock()
	h.resumeOnceApplied(t)
	return nil
}

// end ends this host's term of a log, if it has one. Once end has returned, nothing more is
// appended or applied. It waits for apply, so do not call it on a goroutine that other logs need.
func (h *host) end(log logID) {
	h.mu.Lock()
	t := h.terms[log]
	delete(h.terms, log)
	h.mu.Unlock()
	if t == nil {
		return
	}
	t.mu.Lock()
	t.commits.Close() // fails the uncommitted writes with ErrClosed, and rejects new ones
	t.mu.Unlock()
	<-t.commits.Done()
	t.unwatch()
}

// setLeaderless records whether a log has no leader, as far as this host knows. Call it on every
// member of the log, since the log's last leader may be dead. The calls for one log must not
// overlap.
//
//   - Pass true when the member loses its leader, and when it starts without knowing one.
//   - Pass false when the member learns of a leader, which may be itself. The leader of an idle log
//     must therefore announce itself to a member that has restarted, or that log pages.
//   - Pass false when the log is deleted or leaves this host.
//
// Nothing pages for a log whose members are all dead, or whose elections and stalled terms each
// last less than a minute.
func (h *host) setLeaderless(log logID, leaderless bool) {
	key := fmt.Sprintf("log %d has no leader", log)
	if !leaderless {
		h.unavailable.Complete(key, nil)
	} else if !h.unavailable.Has(key) { // a duplicate key would count as a rejected request
		_ = h.unavailable.Add(key, waitlist.External(), ignore)
	}
}

func (h *host) termOf(log logID) *term {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.terms[log]
}

// write returns nil once the command has been applied. The log keeps command. If you make it a
// []byte, copy a reused buffer before the call.
func (h *host) write(ctx context.Context, log logID, command string) error {
	return h.request(ctx, log, func(t *term, finish func(error)) error {
		t.mu.Lock()
		defer t.mu.Unlock()
		return h.proposeLocked(t, command, finish)
	})
}

// read returns nil once this host has applied every write to the log that had committed before the
// call, under any leader. Then read your state machine, under a lock that apply also takes. That is
// safe even if the term has ended meanwhile, since the state machine only moves forward.
func (h *host) read(ctx context.Context, log logID) error {
	return h.request(ctx, log, func(t *term, finish func(error)) error {
		// Each read has its own round, since an earlier round may predate a later leader's write.
		return h.startRound(log, t.number, t.quorum, func(out waitlist.Outcome[uint64]) {
			err := out.Err
			if err == nil {
				t.mu.Lock()
				err = t.afterAppliedLocked(t.commits.Watermark(), finish)
				t.mu.Unlock()
			}
			if err != nil {
				finish(err)
			}
		})
	})
}

// request admits a request, starts it, and waits for its result. Unless start returns an error, it
// must arrange one call of finish.
func (h *host) request(ctx context.Context, log logID, start func(t *term, finish func(error)) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", waitlist.ErrNotParked, err)
	}
	t := h.termOf(log)
	if t == nil {
		return errNotLeader
	}
	id := rand.Uint64()
	result := make(chan error, 1) // buffered, so that the callback never waits for the client
	if err := h.admit(t, id, result); err != nil {
		return err
	}
	finish := func(err error) {
		if err != nil {
			// Fail passes on ErrNotParked. That is right, since no list rejects a request whose
			// command has been appended.
			h.requests.Fail(id, err)
		} else {
			h.requests.Complete(id, nil)
		}
	}
	if err := start(t, finish); err != nil {
		finish(err)
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done(): // the request keeps its place, since the members still work on it
		return ctx.Err() // not the cause, which may be the rejection of another request
	}
}

// admit gives a request a place under the limit, until the request ends or times out.
func (h *host) admit(t *term, id uint64, result chan<- error) (err error) {
	slow := time.Since(h.started) < time.Duration(t.slowUntil.Load())
	switch {
	case t.paused.Load():
		err = errPaused
	case slow && 4*int(h.slowInFlight.Load()) >= h.limit:
		err = errNoRoom
	case int(t.inFlight.Load()) >= h.limit-h.requests.Len():
		err = errNoRoom
	}
	if err != nil { // with no time left, the list rejects the request too, so the metrics count it
		_ = h.requests.Add(id, waitlist.External(), ignore, waitlist.Timeout(0))
		return err
	}
	count := func(n int64) {
		t.inFlight.Add(n)
		if slow {
			h.slowInFlight.Add(n)
		}
	}
	count(1)
	err = h.requests.Add(id, waitlist.External(), func(out waitlist.Outcome[uint64]) {
		t.slowUntil.Store(int64(h.slowUntil(time.Since(out.Since))))
		if out.Err != nil && !t.paused.Swap(true) {
			h.resumeOnceApplied(t)
		}
		count(-1)
		result <- out.Err
	})
	if err != nil {
		count(-1)
	}
	return err
}

// slowUntil returns until when a log counts as slow, given how long its latest request took. That
// must end, since a log that has recovered may get no place among the slow ones to show it. The
// time is random, so that the logs that are still slow do not all return at once.
func (h *host) slowUntil(took time.Duration) time.Duration {
	if took <= h.timeout/2 {
		return 0
	}
	return time.Since(h.started) + 30*h.timeout + rand.N(60*h.timeout)
}

func ignore[K comparable](waitlist.Outcome[K]) {}

// resumeOnceApplied resumes a log that has just been paused, once it has applied its last entry.
func (h *host) resumeOnceApplied(t *term) {
	key := fmt.Sprintf("log %d is paused in term %d", t.log, t.number)
	_ = h.unavailable.Add(key, waitlist.External(), ignore) // cannot fail, since the key is free
	resume := func(err error) {
		h.unavailable.Complete(key, nil)
		t.paused.Store(err != nil) // a term that has ended stays paused
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var err error
	if committed := t.commits.Watermark(); committed == 0 || committed == t.last {
		// The term has no uncommitted entry, as when it has just begun or a read has failed. A no-op
		// shows whether the log has a quorum, and WaitlistRequestsCannotCommit pages if it has none.
		err = h.proposeLocked(t, "", resume)
	} else {
		err = t.afterAppliedLocked(t.last, resume)
	}
	if err != nil {
		resume(err)
	}
}

// proposeLocked appends a command, and calls finish once the command has been applied or the term
// has ended. If proposeLocked returns an error, it has appended nothing.
func (h *host) proposeLocked(t *term, command string, finish func(error)) error {
	err := t.commits.Add(t.last+1, func(out waitlist.Outcome[uint64]) {
		if out.Err == nil {
			h.apply(t.log, out.Key)
		}
		finish(out.Err)
	})
	if err != nil {
		return err
	}
	t.last++
	t.commits.Appended(t.last) // before any sender can read the entry, or its acks could be dropped
	h.appendEntry(t.log, t.number, t.last, command)
	return nil
}

// afterAppliedLocked calls finish once the log has been applied up to index, or the term has ended.
// Its callback joins the log's queue behind the callbacks that apply those entries.
func (t *term) afterAppliedLocked(index uint64, finish func(error)) error {
	return t.commits.Add(index, func(out waitlist.Outcome[uint64]) { finish(out.Err) })
}

// ack records that a member has stored a log up to index. number is the term of the message that
// the member responds to. ack returns the commit index to send to the followers, or 0 if unknown.
func (h *host) ack(log logID, number, index uint64, member waitlist.PeerID) (committed uint64) {
	t := h.termOf(log)
	if t == nil || t.number != number {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.commits.Ack(index, member)
	return t.commits.Watermark()
}

// heartbeat sends a round to all hosts, which include this one. This host's own ack ends the round,
// so a dead host causes no timeouts, which would page. TrackPeers counts the other responses.
// Leave out a host that has left for good, and its warning ends within minutes.
func (h *host) heartbeat(hosts []waitlist.PeerID) error {
	return h.startRound(0, 0, waitlist.AtLeast(1, hosts...), ignore)
}

func (h *host) startRound(log logID, number uint64, quorum waitlist.Quorum, done waitlist.Callback[uint64]) error {
	r := round{id: rand.Uint64(), log: log, term: number} // a counter would repeat after a restart
	if err := h.rounds.Add(r.id, quorum, done); err != nil {
		return err
	}
	for _, member := range quorum.Members() {
		if member == h.self {
			h.rounds.Ack(r.id, member)
		} else {
			h.sendRound(member, r)
		}
	}
	return nil
}

// roundAnswered records another host's response to a round.
func (h *host) roundAnswered(id uint64, from waitlist.PeerID, confirmed bool) {
	if confirmed {
		h.rounds.Ack(id, from)
	} else {
		h.rounds.NackAs(id, from, errRefused, 1) // a class above 0 does not blame the host
	}
}
