package waitlist

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Forever is a timeout that never expires.
const Forever time.Duration = math.MaxInt64

// Options configure a list. The zero value is ready to use.
type Options struct {
	// Name identifies the list in panics, in metrics and on the page of package debug.
	Name string

	// Timeout is how long an entry may stay parked, unless its Add or the ctx of its Wait
	// says otherwise. Zero means 10 seconds. With [Forever], entries do not expire.
	Timeout time.Duration

	// SweepInterval is the least time between two sweeps by the timer, so an entry may
	// expire that much late. Zero means 1 ms on the system clock, and no limit on another
	// [Clock]. On the system clock it is capped at a minute.
	SweepInterval time.Duration

	// PeerName names peers in errors, in logs, on the debug page and in the metrics; pass [Roster.Label]. JSON and a
	// [Quorum]'s own texts keep the ids. With it, the error of a timeout also says who has not responded, so match
	// that with [errors.Is], not ==.
	//
	// It is called only to print a peer, on any goroutine and with no lock held. A name is cut at 256 bytes and
	// escaped. If it is empty or PeerName panics, the id is used. A fanout group ignores it.
	PeerName func(PeerID) string

	// ManualSweep disables the timer. Timeouts, reminders, settling and retention then
	// take effect only when you call Sweep.
	ManualSweep bool

	// TrackPeers counts requests, responses and failures for each peer, so that [WaitingList.PeerHealth],
	// the debug page and the metrics can show a silent or failing peer while the quorum is still met.
	// A [WatermarkList] ignores it.
	TrackPeers bool

	// Shards is the number of independently locked parts of a [WaitingList], rounded up to
	// a power of two and capped at 65,536. Zero means 128. Use 1 if you have many small
	// lists, such as one per connection. A [WatermarkList] ignores it.
	Shards int

	// Capacity provides backpressure: it bounds the sum of Parked, Settling and Retained in
	// [Stats], and further requests are rejected with [ErrFull], even while Len is 0. Zero
	// means no limit. A limit costs a counter that all cores share.
	Capacity int

	// Clock tells the time and runs the sweeper's timer. Nil means the system clock.
	Clock Clock

	// Executor runs callbacks on another goroutine. Without one, a callback runs inside the
	// call that ended its entry, such as Ack, or on the sweeper's timer. If it blocks there,
	// it delays all later responses on that connection. If it takes a lock that the caller
	// holds, even a read lock, it can deadlock. Set an Executor, such as [InOrder], for
	// callbacks like these. It costs a reading of the clock and two allocations for each.
	//
	// The executor is called with no lock held, once for each request's callback and each
	// OnSettled or Remind callback; a Wait needs none. It must call run once, on any
	// goroutine; a second call does nothing. It must accept work until Done is closed, and
	// its queue must be unbounded: a callback that ends another entry submits more work.
	// Only a FIFO queue on one goroutine keeps the order of a WatermarkList.
	//
	// If the executor panics or exits before calling run, the callback runs in place and
	// the panic counts as its own. A later panic goes to OnPanic, or propagates.
	Executor func(run func())

	// OnPanic recovers panics in callbacks, and is called with the entry's key. Without it,
	// a panic propagates once the other callbacks of the same operation have run. On the
	// sweeper's timer, or the backlog goroutine of a WatermarkList, that ends the process.
	OnPanic func(key, value any, stack []byte)

	// OnEnd is the hook for metrics. It is called for each end that Stats counts, right
	// before the callback, on the same goroutine and with no lock held. If it panics or
	// exits, the callback still runs. For a Wait it is called after the Wait is woken, and
	// never on the Executor. It costs a reading of the clock for each operation that ends
	// requests.
	OnEnd func(Ended)
}

// Ended is the argument of [Options].OnEnd.
type Ended struct {
	End    End
	Waited time.Duration // from Add to the decision, on the list's clock; never negative
	Tally  Tally
}

const (
	defaultTimeout = 10 * time.Second
	defaultShards  = 128
	maxShards      = 1 << 16
)

// check panics on invalid options, which are programming errors.
func (o *Options) check() {
	switch {
	case o.Timeout < 0:
		panic(o.complaint("Options.Timeout is negative: %v", o.Timeout))
	case o.SweepInterval < 0:
		panic(o.complaint("Options.SweepInterval is negative: %v", o.SweepInterval))
	case o.Capacity < 0:
		panic(o.complaint("Options.Capacity is negative: %d", o.Capacity))
	case o.Shards < 0:
		panic(o.complaint("Options.Shards is negative: %d", o.Shards))
	}
}

func (o *Options) complaint(format string, args ...any) string {
	list := "waitlist"
	if o.Name != "" {
		list += fmt.Sprintf(" %q", o.Name)
	}
	return list + ": " + fmt.Sprintf(format, args...)
}

// AddOption configures one Add, Wait or Join. It is a plain value, so passing one allocates nothing. The last option of a
// kind counts, except that those of [InSession] add up. The zero value does nothing.
//
// A call is rejected with [ErrInvalidOption] if it does not take the option, if a callback is nil, or if the duration of
// [OnSettled], [Remind] or [Retain] is not positive, even if a later option would override it.
type AddOption struct {
	kind    optionKind
	invalid bool
	span    time.Duration
	session *Session
	value   any // of Note or Message
	settled func(Tally)
	remind  func(Tally) time.Duration
}

// optionKind is a set of options.
type optionKind uint8

const (
	timeoutOption optionKind = 1 << iota
	sessionOption
	noteOption
	settledOption
	remindOption
	retainOption
	joinOption
	messageOption

	entryOptions = noteOption | messageOption | settledOption | remindOption | retainOption // stored in an extra

	// The options that each call takes.
	forJoin      = sessionOption
	forWatermark = timeoutOption | sessionOption | noteOption | remindOption
	forAdd       = forWatermark | messageOption | settledOption | retainOption
	forWait      = forAdd | joinOption
)

var optionNames = map[optionKind]string{
	timeoutOption: "Timeout", sessionOption: "InSession", noteOption: "Note", messageOption: "Message",
	settledOption: "OnSettled", remindOption: "Remind", retainOption: "Retain", joinOption: "OrJoin",
}

// Timeout gives an entry its own timeout; with [Forever] it does not expire. If d is not positive, the call is rejected
// with [ErrTimeout].
func Timeout(d time.Duration) AddOption { return AddOption{kind: timeoutOption, span: d} }

// InSession makes the request end when s ends. Nil means no session. If it is given several times, the first session to
// end ends the request. The cost is quadratic in their number, so use a few, not thousands.
func InSession(s *Session) AddOption { return AddOption{kind: sessionOption, session: s} }

// Note attaches a description, such as the client and the operation, which [Parked] and the debug page show. It may be
// printed on any goroutine, so it must not change while the entry is parked.
func Note(v any) AddOption { return AddOption{kind: noteOption, value: v} }

// Message keeps the request with its entry, so that [WaitingList.Outstanding] can yield it for resending. Unlike a [Note],
// it is never shown. It is released when the entry is removed or retained. Join and [WatermarkList] do not take this option.
func Message(v any) AddOption { return AddOption{kind: messageOption, value: v} }

// OnSettled calls f with the final tally, once the entry has ended and its stragglers have responded. Use it to write
// hints for [Tally.Missing] and [Tally.Refused], or for read repair. Check [Tally.End] first: after a failed send every
// member is missing, but there is nothing to hint.
//
// An entry that has ended is settling until every member has responded or is down, a sweep finds that within has passed
// since the Add, or the list is closed. Meanwhile it is not parked, but it counts responses, uses capacity and keeps its
// key: Add, Join and [OrJoin] get [ErrDuplicateKey] (but see [Retain]). If you never sent to a member, nack on its behalf
// when the request has ended, as described at [WaitingList.Peers].
//
// [External] has no members, so such an entry settles, and frees its key, as soon as it ends. To reserve a key until a
// late response arrives, name the peer: All(server).
//
// f is called exactly once for each entry, with no lock held, on the [Options].Executor if there is one. It runs after the
// entry's callbacks have finished, but possibly before a Wait has returned. Join and [WatermarkList] do not take this option.
func OnSettled(within time.Duration, f func(Tally)) AddOption {
	return AddOption{kind: settledOption, span: within, settled: f, invalid: within <= 0 || f == nil}
}

// Remind calls f with the tally so far once the entry has been parked for that long. Use it to hedge, to resend with
// backoff, or to log slow requests. f returns the time from its return to the next call. If it returns 0 or less, or
// panics, it is not called again.
//
// f must not block: start RPCs on another goroutine. It runs on the sweeper, or the [Options].Executor, where it delays
// the reminders and timeouts of other entries.
//
// f runs with no lock held, so it may overlap the entry's callback or a Wait's send, but never itself. If the deadline is
// due too, the entry just ends. [WaitingList.Extend] does not move reminders. An entry has one reminder, the last given.
// Join does not take this option.
func Remind(after time.Duration, f func(Tally) (again time.Duration)) AddOption {
	return AddOption{kind: remindOption, span: after, remind: f, invalid: after <= 0 || f == nil}
}

// Retain lets a retry find its first attempt. One Wait with [OrJoin] and Retain is an idempotent receiver: the request is
// sent once, and every retry gets its result. Key by request id, never by the data being read, or readers get stale values.
// The list compares only keys: it detects neither a retry with another body nor a late response to an earlier attempt.
// The idempotent receiver in docs/recipes.md handles both.
//
// The entry stays parked after its last request has left, until its [Timeout] or [Options].Timeout. A ctx or a session ends
// only its own request. A failed send still ends the entry. Every method treats
// an entry without requests as parked, but Len, the end counters, [Options].OnEnd and returned counts leave it out.
//
// After [EndReached] or [EndCompleted], the outcome is retained until the entry has settled and a sweep finds that d has
// passed since the end. [WaitingList.Join] and OrJoin get it at once, with their own Since, even if the list is full or
// peers are down. Each such retry counts as a request, and does not extend d. Meanwhile Has is true and Add gets
// [ErrDuplicateKey], but other methods do not see the entry. It uses capacity, and Shutdown drops it.
//
// A failure is not retained: a later retry is sent again, so peers must still tolerate duplicates. Join and
// [WatermarkList] do not take this option.
func Retain(d time.Duration) AddOption {
	return AddOption{kind: retainOption, span: d, invalid: d <= 0}
}

// OrJoin makes a [WaitingList.Wait] join the entry under its key, as singleflight does, instead of failing with
// [ErrDuplicateKey]. A Wait that joins does not call send, and ignores its quorum and all options but
// [InSession]. Put what callers must not share, such as the consistency level, in the key.
//
// A joined read can be stale: one that starts after a write may join a read that was sent before that write. Do not join
// reads that must be linearizable or must see the caller's own writes.
//
// Each ctx bounds only its own Wait, including the first; the entry has Timeout or [Options].Timeout. A failed send ends
// the entry for everyone, so send should not depend on the first caller's ctx.
//
// A settling entry cannot be joined, unless its outcome is retained. With a callback, use [WaitingList.AddOrJoin].
func OrJoin() AddOption { return AddOption{kind: joinOption} }

// addOptions are the options of one call.
type addOptions struct {
	given        optionKind
	timeout      time.Duration
	session      *Session
	moreSessions []*Session
	note         any
	message      any
	settled      func(Tally)
	settleWithin time.Duration
	remind       func(Tally) time.Duration
	remindAfter  time.Duration
	retain       time.Duration
}

func (a *addOptions) parse(opts []AddOption, allowed optionKind) error {
	for i := range opts {
		o := &opts[i]
		if o.invalid || o.kind&^allowed != 0 {
			return &rejection{optionError{optionNames[o.kind], o.problem(allowed)}}
		}
		switch o.kind {
		case timeoutOption:
			a.timeout = o.span
		case sessionOption:
			if o.session == nil {
				continue
			}
			a.addSession(o.session)
		case noteOption:
			a.note = o.value
		case messageOption:
			a.message = o.value
		case settledOption:
			a.settleWithin, a.settled = o.span, o.settled
		case remindOption:
			a.remindAfter, a.remind = o.span, o.remind
		case retainOption:
			a.retain = o.span
		}
		a.given |= o.kind
	}
	return nil
}

// problem returns why the option is rejected.
func (o *AddOption) problem(allowed optionKind) string {
	switch {
	case o.kind&^allowed != 0:
		return "this call cannot have it"
	case o.kind == settledOption && o.settled == nil, o.kind == remindOption && o.remind == nil:
		return "the function is nil"
	}
	return "the span of time is not positive"
}

func (a *addOptions) addSession(s *Session) {
	switch {
	case a.session == nil:
		a.session = s
	case a.session != s && !slices.Contains(a.moreSessions, s):
		a.moreSessions = append(a.moreSessions, s)
	}
}

// has reports whether any of these options was given.
func (a *addOptions) has(kinds optionKind) bool { return a.given&kinds != 0 }
