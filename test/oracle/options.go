package oracle

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// newWaiter makes the waiter of an operation that parks. It returns nil for others.
func (w *world[K]) newWaiter(o op) *waiter[K] {
	if !o.kind.parks() {
		return nil
	}
	r := &waiter[K]{op: o}
	c := &r.chosen
	for i := range o.with {
		option := &o.with[i]
		switch option.kind {
		case withTimeout:
			c.timeout = option
		case withSession:
			s := w.session(*option)
			c.given = append(c.given, s)
			if s != nil && !slices.Contains(c.sessions, s) {
				c.sessions = append(c.sessions, s)
			}
		case withNote:
			c.note = option.n
		case withSettled:
			c.settled = option
		case withRemind:
			c.remind = option
		case withOrJoin:
			c.orJoin = true
		case withRetain:
			c.retain = option
		}
	}
	return r
}

// addOptions makes the options of a call, all of them, also those that do not count.
func (w *world[K]) addOptions(r *waiter[K]) (all []waitlist.AddOption) {
	if len(r.with) == 0 {
		return nil
	}
	all = make([]waitlist.AddOption, 0, len(r.with))
	given := r.chosen.given
	for i := range r.with {
		switch o := &r.with[i]; o.kind {
		case withTimeout:
			all = append(all, waitlist.Timeout(timeouts[o.time]))
		case withSession:
			all = append(all, waitlist.InSession(given[0]))
			given = given[1:]
		case withNote:
			all = append(all, waitlist.Note(o.n))
		case withSettled:
			all = append(all, waitlist.OnSettled(timeouts[o.time], w.settledFunc(r, o)))
		case withRemind:
			all = append(all, waitlist.Remind(timeouts[o.time], w.remindFunc(r, o)))
		case withOrJoin:
			all = append(all, waitlist.OrJoin())
		case withRetain:
			all = append(all, waitlist.Retain(timeouts[o.time]))
		}
	}
	return all
}

func (w *world[K]) settledFunc(r *waiter[K], o *op) func(waitlist.Tally) {
	if o.err > 0 {
		return nil
	}
	return func(t waitlist.Tally) {
		r.settledCalls.Add(1)
		w.witness.settles(r, t)
		w.script(*o)
		w.witness.settlesBack(r)
		w.unwind(r, o.fate, true)
	}
}

func (w *world[K]) remindFunc(r *waiter[K], o *op) func(waitlist.Tally) time.Duration {
	if o.err > 0 {
		return nil
	}
	return func(t waitlist.Tally) time.Duration {
		w.witness.reminds(r, t)
		w.script(*o)
		again := agains[o.n]
		if o.fate != returns || r.remindCalls.Add(1) > 5 { // or a day with a reminder every nanosecond never ends
			again = 0
		}
		w.witness.remindsBack(r, again)
		w.unwind(r, o.fate, true)
		return again
	}
}
