package main

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist"
)

// faults keeps the first promise that was broken.
type faults struct {
	once   sync.Once
	err    error
	broken chan struct{} // closed once err is set
}

func newFaults() *faults { return &faults{broken: make(chan struct{})} }

func (f *faults) found(format string, args ...any) {
	f.once.Do(func() {
		f.err = fmt.Errorf(format, args...)
		close(f.broken)
	})
}

// ledger is what the callers of one list know of it. It counts, so it stays small however long the list lives.
type ledger struct {
	*faults
	name   string
	totals *totals

	added, refused   atomic.Uint64
	toSettle         atomic.Uint64 // parked with OnSettled
	settled          atomic.Uint64
	reminded         atomic.Uint64
	panicked, caught atomic.Uint64
	lost             atomic.Uint64 // Waits that were left by an exit, with their outcome
	told             [waitlist.EndClosed + 1]atomic.Uint64
	heard            [waitlist.EndClosed + 1]atomic.Uint64 // by OnEnd
	over             atomic.Bool                           // Done is closed
}

func (l *ledger) found(format string, args ...any) {
	l.faults.found("%s: %w", l.name, fmt.Errorf(format, args...))
}

// alive complains if the list calls something when it is done.
func (l *ledger) alive(what string) {
	if l.over.Load() {
		l.found("%s was called after Done was closed", what)
	}
}

// request is one Add, Wait or Join.
type request struct {
	*ledger
	isWait    bool
	settles   bool // it has OnSettled
	answered  bool // the call has returned
	refusal   atomic.Bool
	calls     atomic.Int32
	settlings atomic.Int32
	reminding atomic.Bool
}

// returned enters what the call has returned.
func (r *request) returned(err error) {
	r.answered = true
	if err == nil {
		r.parked()
		return
	}
	r.ledger.refused.Add(1)
	r.refusal.Store(true)
	if !errors.Is(err, waitlist.ErrNotParked) {
		r.found("refused with %w, which does not match ErrNotParked", err)
	}
	if r.calls.Load()+r.settlings.Load() > 0 {
		r.found("called, and then refused with %w", err)
	}
}

func (r *request) parked() {
	r.added.Add(1)
	if r.settles {
		r.toSettle.Add(1)
	}
}

// left is deferred: a callback that exits may have taken the call with it. Then the request had been parked, or
// nothing would have been called.
func (r *request) left() {
	if r.answered {
		return
	}
	r.parked()
	if r.isWait {
		r.lost.Add(1)
	} else if r.calls.Load() != 1 {
		r.found("an Add was left by an exit, and its callback was called %d times", r.calls.Load())
	}
}

// ended enters how the request has ended.
func (r *request) ended(end waitlist.End, err error, value any, tally waitlist.Tally) {
	r.alive("a callback")
	if n := r.calls.Add(1); n != 1 {
		r.found("a request was ended %d times, now as %v", n, end)
	}
	if r.refusal.Load() {
		r.found("a request was refused, and ended as %v", end)
	}
	if success := end == waitlist.EndReached || end == waitlist.EndCompleted; (err == nil) != success {
		r.found("ended as %v with error %w", end, err)
	}
	r.checkTally(end, err, tally)
	r.told[end].Add(1)
	r.totals.ends[end].Add(1)
	if c := claimOf(end, err, value, tally); c != nil {
		c.hear(end)
	} else if end == waitlist.EndCompleted || end == waitlist.EndFailed || end == waitlist.EndTruncated || end == waitlist.EndSession {
		r.found("ended as %v, and nobody has done it", end)
	}
}

// checkTally compares a tally's End and Cause with the outcome.
func (r *request) checkTally(end waitlist.End, err error, tally waitlist.Tally) {
	outlivedCtx := r.isWait && end == waitlist.EndTimedOut // the list's clock may jump past the deadline of ctx
	leftEarly := tally.End() == 0 && (end == waitlist.EndCanceled || end == waitlist.EndSession || outlivedCtx)
	if tally.End() != end && !leftEarly && tally != (waitlist.Tally{}) {
		r.found("ended as %v, but the tally says %v", end, tally.End())
	}
	cause := tally.Cause()
	valid := cause == nil
	switch decider, decided := tally.Decider(); {
	case end == waitlist.EndFailed && decided:
		valid = cause == err
	case end == waitlist.EndUnreachable:
		valid = false
		for peer, reason := range tally.Refused() {
			if decided && peer == decider {
				valid = cause == reason
				break
			}
			valid = valid || cause == reason
		}
	}
	if !valid {
		r.found("ended as %v with cause %v: %v", end, cause, tally)
	}
}

// settle enters a call of OnSettled.
func (r *request) settle() {
	r.alive("OnSettled")
	r.settled.Add(1)
	if n := r.settlings.Add(1); n != 1 {
		r.found("a request has settled %d times", n)
	}
	if r.refusal.Load() || !r.isWait && r.calls.Load() == 0 {
		r.found("settled, but not ended; refused: %v", r.refusal.Load())
	}
}

// compare compares the books of a list with the ledger. Nobody may be calling the list or be called by it.
func (l *ledger) compare(st waitlist.Stats, hears bool) error {
	var sum uint64
	for end, n := range st.Ends() {
		sum += n
		if told := l.told[end].Load(); told > n || told < n && l.lost.Load() == 0 {
			return fmt.Errorf("%d have ended as %v, and %d were told so", n, end, told)
		}
		if heard := l.heard[end].Load(); hears && heard != n {
			return fmt.Errorf("%d have ended as %v, and OnEnd was told of %d", n, end, heard)
		}
	}
	var told uint64
	for i := range l.told {
		told += l.told[i].Load()
	}
	for _, c := range []struct {
		what       string
		list, ours uint64
	}{
		{"requests added", st.Added, l.added.Load()},
		{"requests parked and ended", uint64(st.Parked) + sum, l.added.Load()},
		{"requests ended", sum, told + l.lost.Load()},
		{"requests refused", st.Refused, l.refused.Load()},
		{"reminders", st.Reminded, l.reminded.Load()},
		{"panics", st.CallbackPanics, l.panicked.Load()},
	} {
		if c.list != c.ours {
			return fmt.Errorf("%s: %d by the list's books, %d by ours; %+v", c.what, c.list, c.ours, st)
		}
	}
	return nil
}
