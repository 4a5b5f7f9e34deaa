package oracle

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// newRequest makes the request of an operation that parks. It returns nil for others.
func (d *driver[K]) newRequest(o op) *request[K] {
	if !o.kind.parks() {
		return nil
	}
	r := &request[K]{op: o}
	c := &r.opts
	for i := range o.options {
		option := &o.options[i]
		switch option.kind {
		case withTimeout:
			c.timeout = option
		case withSession:
			s := d.session(*option)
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
		case withMessage:
			c.message = option
		case withOrJoin, viaAddOrJoin:
			c.orJoin = true
		case withRetain:
			c.retain = option
		}
	}
	return r
}

// addOptions returns all options of a request, including overridden ones.
func (d *driver[K]) addOptions(r *request[K]) (all []waitlist.AddOption) {
	if len(r.options) == 0 {
		return nil
	}
	all = make([]waitlist.AddOption, 0, len(r.options))
	given := r.opts.given
	for i := range r.options {
		switch o := &r.options[i]; o.kind {
		case withTimeout:
			all = append(all, waitlist.Timeout(timeouts[o.time]))
		case withSession:
			all = append(all, waitlist.InSession(given[0]))
			given = given[1:]
		case withNote:
			all = append(all, waitlist.Note(o.n))
		case withSettled:
			all = append(all, waitlist.OnSettled(timeouts[o.time], d.settledFunc(r, o)))
		case withRemind:
			all = append(all, waitlist.Remind(timeouts[o.time], d.remindFunc(r, o)))
		case withMessage:
			all = append(all, waitlist.Message(o))
		case withOrJoin:
			all = append(all, waitlist.OrJoin())
		case withRetain:
			all = append(all, waitlist.Retain(timeouts[o.time]))
		}
	}
	return all
}

func (d *driver[K]) settledFunc(r *request[K], o *op) func(waitlist.Tally) {
	if o.err > 0 {
		return nil
	}
	return func(t waitlist.Tally) {
		r.settledCalls.Add(1)
		d.observer.onSettledBegins(r, t)
		d.performNested(*o)
		d.observer.onSettledEnds(r)
		d.unwind(r, o.termination, true)
	}
}

func (d *driver[K]) remindFunc(r *request[K], o *op) func(waitlist.Tally) time.Duration {
	if o.err > 0 {
		return nil
	}
	return func(t waitlist.Tally) time.Duration {
		d.observer.remindBegins(r, t)
		d.performNested(*o)
		again := remindDelays[o.n]
		if o.termination != returns || r.remindCalls.Add(1) > 5 { // bounds reminders that repeat every nanosecond
			again = 0
		}
		d.observer.remindEnds(r, again)
		d.unwind(r, o.termination, true)
		return again
	}
}
