package fanout

import (
	"context"
	"errors"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/guard"
)

// rpcRun is the state of an RPC's goroutine that must survive a panic or an exit.
type rpcRun struct {
	abort
	returned bool   // rpc did not panic or exit
	hasTurn  bool   // in the flight's agreement
	status   status // what to count; pending if the response came too late
	observation
}

// enqueueLocked counts the RPC to a peer as running. unlockAndSend starts it.
func (f *flight[P, T]) enqueueLocked(p *peer[P, T], why Attempt) {
	p.rpc, p.attempt = running, why
	p.ctx, p.cancel = f.newContext(why)
	f.running++
	if f.group.maxInFlight > 0 {
		p.inFlight = true
		p.record.inFlight.Add(1)
		p.record.unserved.Add(1)
	}
	if f.group.trackPeers {
		p.record.countRequest(true)
	}
	f.queue = append(f.queue, p)
}

// releaseLocked stops counting an RPC toward MaxInFlight, if it still counts.
func (p *peer[P, T]) releaseLocked() {
	if p.inFlight {
		p.inFlight = false
		p.record.inFlight.Add(-1)
	}
}

// cancelLocked cancels a running RPC.
func (p *peer[P, T]) cancelLocked(cause error) {
	p.releaseLocked()
	p.cancel(cause)
}

// unlockAndSend unlocks f.mu, and then starts the queued RPCs. It unlocks first because Config.Go
// is user code.
func (f *flight[P, T]) unlockAndSend() {
	queue := f.queue
	f.queue = nil
	f.mu.Unlock()
	for _, p := range queue {
		if f.group.spawn != nil {
			f.group.spawn(func() { f.run(p) })
		} else {
			go f.run(p)
		}
	}
}

// run is the goroutine of one RPC. Keep the stack frames on the path of a success small, because
// growing the stack of a new goroutine costs more than all the other work.
func (f *flight[P, T]) run(p *peer[P, T]) {
	a := &p.run
	defer f.finish(p, a)
	var frame guard.Frame // Group.protect, without its two frames
	defer frame.Catch(func() { f.group.report(f.key, &a.abort) }, func(value any) bool { return f.group.caught(&a.abort, value) })
	p.value, p.err = f.policy.invoke(p.ctx, p)
	f.assess(p, a)
	frame.Returned = true
}

// assess determines how an RPC that has returned is counted. It runs user code.
func (f *flight[P, T]) assess(p *peer[P, T], a *rpcRun) {
	a.returned = true
	wasCanceled := p.ctx.Err() == context.Canceled
	p.cancel(context.Canceled)
	if f.observed() {
		a.took = max(0, f.elapsed()-p.calledAt)
	}
	if p.err == nil {
		f.assessValue(&p.value, a)
		// MaxInFlight reads only the items that assessValue has classified, and so adds no call of
		// Classify.
		if !wasCanceled && (f.observed() || f.group.maxInFlight > 0 && f.undecided()) {
			a.itemResults = f.policy.observeItems(&p.value)
		}
	} else {
		f.assessError(p.err, wasCanceled, a)
	}
}

// observed reports whether the results of RPCs go into the peers' records.
func (f *flight[P, T]) observed() bool { return f.adaptive || f.group.trackPeers }

// assessValue determines how a successful RPC is counted. It runs user code.
func (f *flight[P, T]) assessValue(value *T, a *rpcRun) {
	a.finding = responsive
	if !f.undecided() || f.caller.Err() != nil && f.checkDeadlines() {
		return
	}
	if f.agreement != nil {
		f.agreement.takeTurn()
		a.hasTurn = true
	}
	if f.undecided() {
		f.policy.inspect(value)
		a.status = succeeded
	}
}

// assessError determines how an RPC that returned an error is counted. It runs user code.
func (f *flight[P, T]) assessError(err error, wasCanceled bool, a *rpcRun) {
	inTime := f.undecided() && !f.checkDeadlines()
	if !inTime && !f.observed() {
		return
	}
	a.overdue = !inTime && (f.rpcsExpired() || f.timedOut())
	// A canceled RPC may return any cause, so its DeadlineExceeded does not show a timeout.
	a.silent = a.overdue || !wasCanceled && errors.Is(err, context.DeadlineExceeded)
	counted := failed
	switch {
	case a.overdue:
		a.finding = faulty
	case wasCanceled:
		counted = excused
	default:
		a.class = f.classOf(err)
		a.finding = findingOf(a.class)
	}
	if inTime {
		a.status = counted
	}
}

func (f *flight[P, T]) classOf(err error) waitlist.Class {
	if _, ours := err.(resultCountError); ours || f.classify == nil {
		return 0
	}
	return f.classify(err)
}

// finish counts the result of an RPC, and settles the flight after its last straggler.
func (f *flight[P, T]) finish(p *peer[P, T], a *rpcRun) {
	if a.crashing {
		return // the caller must not go on as if the panic had been handled
	}
	failure := p.err
	if a.err != nil {
		failure, a.finding = a.err, faulty
		if !a.returned {
			p.err, a.silent = a.err, true
			p.cancel(context.Canceled)
		}
		if f.undecided() && !f.checkDeadlines() {
			a.status = failed
		}
	}
	a.failure = failure
	if f.group.maxInFlight > 0 && a.served() {
		f.group.recordServed(p.record)
	}
	if f.group.trackPeers {
		f.track(p, &a.observation)
	}
	if f.adaptive {
		f.learn(p, &a.observation)
	}

	// Mark the RPC as returned and count its response in one critical section. Otherwise the RPC
	// that decides a call could be mistaken for a straggler of that call.
	f.mu.Lock()
	p.rpc = returned
	p.releaseLocked()
	f.running--
	f.lastReturn = max(f.lastReturn, p.calledAt+a.took)
	done := a.status != pending && f.countLocked(p, a.status, failure, a.class)
	if a.hasTurn {
		f.agreement.endTurn()
	}
	lastStraggler := false
	if f.phase.Load() == ended {
		p.record.stragglers.Add(-1)
		f.dropValueLocked(p)
		lastStraggler = f.readyToSettleLocked()
	}
	f.unlockAndSend()

	if done {
		f.commit()
	}
	if lastStraggler {
		f.retire(f.group.spawn == nil)
	}
}
