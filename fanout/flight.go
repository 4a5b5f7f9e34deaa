package fanout

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// flight is the life of one Call or Batch, and the owner of its entry in the list. It goes through these steps:
//
//	start    the caller parks the entry and starts the RPCs
//	decide   a response or ctx gives the verdict; later responses do not count
//	commit   the caller, once woken, asks the list to end the entry that way
//	Ended    the list has ended the entry; the caller returns, and running RPCs become stragglers
//	settle   the last RPC has returned too; the entry is removed, and Settled runs
//
// The list has the last word: if a timeout, FailAll or Close comes before commit, that is the result. The caller commits
// because its stack is already large, and that of an RPC's new goroutine would have to grow.
//
// Lock order: mu, then a lock of the list, of an rpcContext or of the stragglers.
type flight[P comparable, T any] struct {
	// Immutable once started.
	group        *Group[P]
	policy       policy[T]
	classify     func(error) waitlist.Class
	settled      func([]Reply[P, T], error)
	cancelUnused bool
	key          uint64
	timeoutAt    time.Time // on the group's clock
	scope        scope
	wake         chan struct{} // tells the caller that the phase has changed
	peers        []peer[P, T]

	mu      sync.Mutex
	phase   atomic.Int32 // written under mu
	running int32        // RPCs that have not returned
	counted int32        // responses
	decider uint64       // the peer whose response gave the verdict, or 0
	err     *Error       // the verdict, and then the result; nil is success
}

// The phases of a flight.
const (
	undecided = iota
	decided
	ended
)

// policy is what differs between Call and Batch. Peers are indexes into flight.peers.
type policy[T any] interface {
	// invoke makes the RPC to a peer.
	invoke(ctx context.Context, peer int) (T, error)
	// accept passes the success of a peer to flight.count, after any user code that has to see it first.
	accept(peer int)
	// judgeLocked takes in the new status of a peer, and reports whether that decides the call, and how.
	judgeLocked(peer int) (done bool, err *Error)
	// startedLocked is called when the entry has been parked.
	startedLocked()
	// endedLocked is called when the result is final. After a success it marks the peers that were used.
	endedLocked()
}

// peer is the part of a flight that concerns one peer.
type peer[P comparable, T any] struct {
	// Immutable once started.
	name   P
	id     uint64
	member int32 // its index in the rule of a Call
	first  bool  // called at the start

	// Guarded by flight.mu. Only rpc changes once the flight has ended.
	rpc     rpcState
	spare   bool // left for hedging to call
	status  status
	class   waitlist.Class
	used    bool
	arrival int32 // how many responses were counted before this one
	failure error // as counted, which may differ from err

	// What the RPC returned. Written by its goroutine.
	value T
	err   error

	ctx rpcContext
}

// straggles reports whether the peer of a flight that has ended has a straggler. An RPC whose result was counted is none,
// even if its goroutine is still running: that would make a healthy peer busy for the caller's next call.
func (p *peer[P, T]) straggles() bool {
	return p.rpc == running && (p.status == pending || p.status == unavailable)
}

type rpcState uint8

const (
	notCalled rpcState = iota
	running
	returned
)

// status is what a peer means for the quorum. It changes at most once.
type status uint8

const (
	pending     status = iota
	succeeded          // by its RPC
	failed             // by its RPC
	unavailable        // down or busy
	excused            // its RPC failed after being canceled as unused
)

// skipUnavailable fails the peers that are down or busy. It returns an error if they alone decide the call. The flight is
// not shared yet, so it needs no lock.
func (f *flight[P, T]) skipUnavailable() (rejection *Error) {
	for i := range f.peers {
		reason := f.group.skipReason(f.peers[i].id)
		if reason == nil {
			continue
		}
		f.setStatusLocked(i, unavailable, reason)
		if rejection != nil {
			continue
		}
		if done, err := f.policy.judgeLocked(i); done {
			rejection = cmp.Or(err, unreachable(reason)) // under Answered, failures meet the quorum
		}
	}
	if rejection != nil {
		rejection.peers = f.peerErrorsLocked()
	}
	return rejection
}

// admit returns an error if ctx has ended or the group is closed.
func (f *flight[P, T]) admit() *Error {
	if err := canceled(f.scope.caller); err != nil {
		return err
	}
	if f.group.engine.Closed() {
		return newError(0, waitlist.ErrClosed)
	}
	return nil
}

// start parks the entry and calls the peers that are neither skipped nor spare. spare has the latter as members of rule.
func (f *flight[P, T]) start(rule *threshold.Rule, spare set) *Error {
	if f.cancelUnused {
		if deadline, ok := f.scope.caller.Deadline(); ok {
			f.scope.deadline = deadline
		}
	}
	if err := f.park(rule, spare); err != nil {
		return newError(0, err)
	}
	for i := range f.peers {
		p := &f.peers[i]
		if reason := f.group.engine.Down(p.id); reason != nil { // PeerDown may have scanned the list too early
			f.count(i, unavailable, reason, 0)
		}
		if p.first {
			go f.run(i)
		}
	}
	return nil
}

func (f *flight[P, T]) park(rule *threshold.Rule, spare set) error {
	g := f.group
	f.key, f.wake = g.lastKey.Add(1), make(chan struct{}, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	since, err := g.engine.Park(f.key, rule, spare, f)
	if err != nil {
		return err
	}
	f.timeoutAt = since.Add(g.timeout)
	if g.realTime && g.timeout != waitlist.Forever && (f.scope.deadline.IsZero() || f.timeoutAt.Before(f.scope.deadline)) {
		f.scope.deadline = f.timeoutAt
	}
	f.policy.startedLocked()
	for i := range f.peers {
		p := &f.peers[i]
		p.ctx.scope = &f.scope
		if p.status == unavailable {
			g.engine.Record(f.key, p.id, p.failure)
		} else if !p.spare {
			p.first, p.rpc = true, running
			f.running++
		}
	}
	return nil
}

// wait blocks the caller until the flight has ended.
func (f *flight[P, T]) wait() error {
	if done := f.scope.caller.Done(); done == nil {
		<-f.wake
	} else {
		select {
		case <-f.wake:
		case <-done:
			f.checkDeadlines()
		}
	}
	f.commit()
	for f.phase.Load() != ended {
		<-f.wake
	}
	return f.err.orNil()
}

func (f *flight[P, T]) wakeCaller() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// checkDeadlines reports whether ctx or the Timeout is over, and decides the call by whichever was first. It reads the
// clocks, because an RPC may notice a deadline before the timer of ctx or of the list has fired.
func (f *flight[P, T]) checkDeadlines() (over bool) {
	deadline, ok := f.scope.caller.Deadline()
	expired := ok && time.Until(deadline) <= 0
	expiredFirst := expired && f.group.realTime && !deadline.After(f.timeoutAt)
	err := canceled(f.scope.caller)
	if !expiredFirst && f.timedOut() {
		err = newError(waitlist.EndTimedOut, waitlist.ErrTimeout)
	}
	if err == nil {
		return expired
	}
	f.mu.Lock()
	if f.undecided() {
		f.err = err
		f.phase.Store(decided)
	}
	f.mu.Unlock()
	f.wakeCaller()
	return true
}

func (f *flight[P, T]) timedOut() bool  { return !f.group.clock.Now().Before(f.timeoutAt) }
func (f *flight[P, T]) undecided() bool { return f.phase.Load() == undecided }

// count sets the status of a pending peer, and reports whether that decided the call.
func (f *flight[P, T]) count(i int, s status, failure error, class waitlist.Class) (done bool) {
	f.mu.Lock()
	p := &f.peers[i]
	if !f.undecided() || p.status != pending {
		f.mu.Unlock()
		return false
	}
	p.class = class
	f.setStatusLocked(i, s, failure)
	if s == excused {
		f.group.engine.Await(f.key, p.id, false)
	} else if p.rpc != notCalled {
		f.group.engine.Record(f.key, p.id, failure)
	}
	if class == waitlist.Fatal {
		done, f.err = true, newError(waitlist.EndFailed, failure)
	} else {
		done, f.err = f.policy.judgeLocked(i)
	}
	if done {
		f.decider = p.id
		f.phase.Store(decided)
	}
	f.mu.Unlock()
	if done {
		f.wakeCaller()
	}
	return done
}

func (f *flight[P, T]) setStatusLocked(i int, s status, failure error) {
	p := &f.peers[i]
	p.status = s
	if s != excused {
		p.failure, p.arrival = failure, f.counted
		f.counted++
	}
}

// commit ends the entry with the verdict, unless it has ended.
func (f *flight[P, T]) commit() {
	f.mu.Lock()
	phase, err, decider := f.phase.Load(), f.err, f.decider
	f.mu.Unlock()
	switch engine := f.group.engine; {
	case phase != decided:
	case err == nil:
		engine.End(f.key, uint8(waitlist.EndReached), decider, nil)
	case decider == 0:
		engine.End(f.key, uint8(err.End), 0, nil)
	default:
		engine.End(f.key, uint8(err.End), decider, err.Cause)
	}
}

// PeerDown implements seam.Owner.
func (f *flight[P, T]) PeerDown(id uint64, reason error) bool {
	for i := range f.peers {
		if f.peers[i].id == id && f.count(i, unavailable, reason, 0) {
			f.commit()
			return true
		}
	}
	return false
}

// Ended implements seam.Owner.
func (f *flight[P, T]) Ended(end uint8, err error) {
	f.group.engine.Hold() // until settle; the list cannot be done while it calls an owner
	defer f.wakeCaller()
	if idle := f.conclude(waitlist.End(end), err); idle {
		f.removeEntry()
		if f.settled != nil {
			go f.settle() // it may block
		} else {
			f.settle()
		}
	}
}

// conclude fixes the result, and reports whether all RPCs have returned.
func (f *flight[P, T]) conclude(end waitlist.End, err error) (idle bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.phase.Store(ended)
	if end == waitlist.EndCompleted { // by Complete, which has no replies to offer
		err = waitlist.ErrNoReason
	}
	if err != nil {
		f.err = newError(end, err)
	}
	if f.err != nil {
		f.err.peers = f.peerErrorsLocked()
	}
	for i := range f.peers {
		if p := &f.peers[i]; p.straggles() {
			f.group.stragglers.add(p.id, +1)
		}
	}
	switch {
	case end == waitlist.EndTimedOut:
		f.cancelAllLocked(context.DeadlineExceeded)
	case end == waitlist.EndClosed:
		f.cancelAllLocked(waitlist.ErrClosed)
	case f.cancelUnused:
		f.cancelAllLocked(context.Canceled)
	}
	f.policy.endedLocked()
	return f.running == 0
}

// Settled implements seam.Owner. If there are stragglers, their Timeout has come or the list was closed.
func (f *flight[P, T]) Settled() {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.running == 0:
	case f.timedOut():
		f.cancelAllLocked(context.DeadlineExceeded)
	default:
		f.cancelAllLocked(waitlist.ErrClosed)
	}
}

// cancelAllLocked cancels the running RPCs. If their deadline has passed it leaves that to the timer, so that their
// contexts report DeadlineExceeded rather than Canceled.
func (f *flight[P, T]) cancelAllLocked(cause error) {
	if f.running == 0 || f.scope.expired() {
		return
	}
	for i := range f.peers {
		if p := &f.peers[i]; p.rpc == running {
			p.ctx.cancel(cause)
		}
	}
}

// removeEntry comes before Settled, so that Settled may call Shutdown.
func (f *flight[P, T]) removeEntry() {
	f.scope.close()
	f.group.engine.Settle(f.key)
}

func (f *flight[P, T]) settle() {
	if f.settled == nil {
		f.group.engine.Release()
		return
	}
	var a abort
	defer func() {
		if !a.crashing { // or main, waiting for Done, might exit before the panic is printed
			f.group.engine.Release()
		}
	}()
	f.group.protect(f.key, &a, func() { f.settled(f.allReplies(), f.err.orNil()) })
}

// settleUnsent completes a call that has sent nothing, and returns its error. err is nil for an empty batch.
func (f *flight[P, T]) settleUnsent(err *Error) error {
	g := f.group
	if err != nil {
		err.End = 0
		g.engine.CountRejection()
	}
	if f.settled != nil {
		if g.engine.Hold() {
			defer g.engine.Release()
		}
		g.protect(f.key, new(abort), func() { f.settled(nil, err.orNil()) })
	}
	return err.orNil()
}
