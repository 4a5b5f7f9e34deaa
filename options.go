package waitlist

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/inorder"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// Forever is a timeout that never expires.
const Forever time.Duration = math.MaxInt64

// Options configure a list. The zero value is ready to use.
type Options struct {
	// Name identifies the list in panics, in metrics and on the page of package debug.
	Name string

	// Timeout is how long an entry may stay parked by default. Zero means 10 seconds; see also [Forever].
	//
	// If the ctx of a Wait has a deadline, that replaces Timeout, even if it is an hour away. To cap such a Wait, pass it
	// the [Timeout] option. A Wait with [OrJoin] or [Retain] is always capped.
	Timeout time.Duration

	// SweepInterval is the least time between two sweeps, so an entry may expire that much late. On the system clock
	// zero means 1 ms, and the maximum is a minute. On another, zero means no limit.
	SweepInterval time.Duration

	// PeerName names peers in errors, logs, the debug page and the metrics; pass [Roster.Label]. With it, the error of a
	// timeout also names the peers that are missing, so match that error with [errors.Is]. Ids remain in a [Quorum]'s own
	// String and Err, and in JSON outside of error texts.
	//
	// It is called only to print a peer, with no lock held. A name is cut at 256 bytes and escaped. If it is empty or
	// PeerName panics, the id is used.
	PeerName func(PeerID) string

	// ManualSweep disables the timer, so nothing falls due until you call Sweep.
	ManualSweep bool

	// TrackPeers counts requests, responses and failures for each peer, so that [WaitingList.PeerHealth],
	// the debug page and the metrics can show a silent or failing peer while the quorum is still met.
	// A [WatermarkList] ignores it.
	TrackPeers bool

	// Shards is the number of independently locked parts of a [WaitingList], rounded up to a power of two, at most
	// 65,536. Zero means 128. Use 1 if you have many small lists.
	Shards int

	// Capacity bounds the sum of Parked, Settling and Retained in [Stats]. Further requests are rejected with
	// [ErrFull]. Zero means no limit.
	//
	// Capacity bounds the list's memory, but not the work that waits for a slow peer, since a request that has ended may
	// still be on its way there. docs/overload.md in the repository says how to size it, and what else to set.
	Capacity int

	// Clock tells the time and runs the sweeper's timer. Nil means the system clock.
	Clock Clock

	// Executor runs callbacks elsewhere. If they take locks that the caller of Ack may hold, set it to [InOrder]. If they
	// block, give each a goroutine with func(run func()) { go run() }: under InOrder, one that blocks delays all later
	// replies.
	//
	// The Executor is called with no lock held, for each callback, including those of OnSettled and Remind. It must call
	// run once, on any goroutine; a second call does nothing. Its queue must be unbounded, and accept work until Done is
	// closed. Only a FIFO queue on one goroutine keeps the order of a WatermarkList.
	//
	// If the Executor panics or exits before it calls run, the callback runs in place, and the panic counts as the
	// callback's. With an Executor, the list reads its clock when requests end.
	Executor func(run func())

	// OnPanic recovers panics in callbacks. Without it a panic propagates, which on a goroutine of the list ends the
	// process.
	OnPanic func(key, value any, stack []byte)

	// OnEnd is the hook for metrics. It is called for each end that Stats counts, right before the callback. The callback
	// runs even if OnEnd panics. For a Wait, OnEnd is called after the wake-up, and never on the Executor. With OnEnd, the
	// list reads its clock when requests end.
	OnEnd func(Ended)

	// MaxBacklog is how many unsent messages each [Outbox] loop, or each connection of package pipeline, holds for a peer that
	// is slow. Zero means 4,096. Beyond it the backlog is dropped, so the peer misses the writes that have succeeded without
	// it, but none that is parked or settling.
	//
	// A backlog includes messages of requests that have ended, which Capacity does not count. A peer that resumes gets them
	// before any new one. So keep MaxBacklog above your largest burst but, unless you set the MaxQueueTime of package
	// pipeline, well below what a peer can work off within a timeout.
	//
	// MaxBacklog rejects no request, and does not count messages in the transport's buffers. So it is no protection against
	// overload by itself: see docs/overload.md in the repository.
	MaxBacklog int

	// MaxBatchBytes bounds the sum of the sizes in a batch of [Outbox]: see [SizedMessage]. A larger message is rejected
	// with [ErrTooLarge]. Keep it below your transport's limit, with room for framing. Zero means 2 MiB, which is half of
	// gRPC's default limit.
	MaxBatchBytes int

	// MaxBacklogBytes is MaxBacklog for the sum of the messages' sizes, except that a loop always has room for one
	// message. Zero means 256 MiB. Keep it above the bytes of your largest burst, or the slowest healthy peer misses writes.
	MaxBacklogBytes int
}

// Ended is the argument of [Options].OnEnd.
type Ended struct {
	End    End
	Waited time.Duration // from Add to the decision, on the list's clock; never negative
	Tally  Tally
}

const (
	defaultTimeout      = 10 * time.Second
	defaultBatchBytes   = 2 << 20
	defaultBacklogBytes = 256 << 20
	defaultShards       = 128
	defaultBacklog      = 4096
	maxShards           = 1 << 16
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
	case o.MaxBacklog < 0:
		panic(o.complaint("Options.MaxBacklog is negative: %d", o.MaxBacklog))
	case o.MaxBatchBytes < 0:
		panic(o.complaint("Options.MaxBatchBytes is negative: %d", o.MaxBatchBytes))
	case o.MaxBacklogBytes < 0:
		panic(o.complaint("Options.MaxBacklogBytes is negative: %d", o.MaxBacklogBytes))
	}
}

func (o *Options) complaint(format string, args ...any) string {
	list := "waitlist"
	if o.Name != "" {
		list += fmt.Sprintf(" %q", o.Name)
	}
	return list + ": " + fmt.Sprintf(format, args...)
}

// InOrder returns an [Options].Executor that runs callbacks one at a time, first in first out, on a goroutine that
// exists only while there is work. Use it for callbacks that take locks, not for ones that block: a slow callback delays
// all later ones, and one that waits for a later one deadlocks. Its queue is unbounded. A panic that [Options].OnPanic
// does not recover ends the process.
//
// Each call returns a new queue, and lists that share one share its order. Submitting never blocks. A run that exits
// its goroutine ends only itself.
func InOrder() func(run func()) {
	return new(inorder.Queue).Submit
}

// AddOption configures one Add, Wait or Join. The last option of a kind counts, except that those of [InSession] add
// up. The zero value does nothing. Join takes only InSession, and a [WatermarkList] only that, [Timeout], [Note] and
// [Remind]. See [ErrInvalidOption].
type AddOption struct {
	kind    optionKind
	invalid bool
	span    time.Duration
	session *Session
	value   any // of Note or Message
	size    int // of SizedMessage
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

// Timeout gives an entry its own timeout. If d is not positive, the call is rejected with [ErrTimeout].
func Timeout(d time.Duration) AddOption { return AddOption{kind: timeoutOption, span: d} }

// InSession makes the request end when s ends. Nil means no session.
func InSession(s *Session) AddOption { return AddOption{kind: sessionOption, session: s} }

// Note attaches a description, which [Parked] and the debug page show. Any goroutine may print it, so it must not
// change while the entry is parked. That includes what v points to, unless its String method synchronizes.
func Note(v any) AddOption { return AddOption{kind: noteOption, value: v} }

// Message stores v, the message to send to the quorum's members, for [Outbox] and [WaitingList.Outstanding]. Unlike a
// [Note], it is never shown. Its size counts as 0, so prefer [SizedMessage] unless all messages are small.
//
// Neither v nor anything that it points to may change once it is added, even after the callback has run: a slower
// peer's connection may still be about to send it. So do not return its buffer to a pool.
func Message(v any) AddOption { return AddOption{kind: messageOption, value: v} }

// SizedMessage is [Message] with the size of v on the wire, or an estimate of it. Sizes keep a batch within
// [Options].MaxBatchBytes, and a slow peer's backlog within MaxBacklogBytes. A size above MaxBatchBytes is rejected with
// [ErrTooLarge], and a negative one with [ErrInvalidOption].
func SizedMessage(v any, bytes int) AddOption {
	return AddOption{kind: messageOption, value: v, size: bytes, invalid: bytes < 0}
}

// OnSettled calls f once with the final tally, when the entry has ended and its stragglers have responded. Use it for
// hints and read repair. Check [Tally.End] first: after a failed send every member is missing.
//
// An entry that has ended is settling until every member has responded or is down. Meanwhile it counts responses, uses
// capacity, and keeps its key. It also settles when the list is closed, or once the duration within has passed since the Add.
// Under [External] it settles at once. If you never sent to a member, nack on its behalf, as described at
// [WaitingList.Peers].
//
// Choose a finite duration, near the timeout of the requests. The [Message] of a request that has failed is no longer sent,
// so its entry can wait the whole duration for a healthy peer that never got it, and that delays [WaitingList.Shutdown].
// Also, a slow peer that the quorum comes to need first works off the messages of all that is settling.
//
// f runs like a callback, after those of the entry, but possibly before a Wait has returned.
func OnSettled(within time.Duration, f func(Tally)) AddOption {
	return AddOption{kind: settledOption, span: within, settled: f, invalid: within <= 0 || f == nil}
}

// Remind calls f with the tally so far once the entry has been parked for that long. Use it to hedge, resend or log. f
// returns the time from its return to the next call; 0 or less, or a panic, means none.
//
// f must not block: it runs on the sweeper or the [Options].Executor. It may overlap the entry's callback or a Wait's
// send, but never itself. If the deadline is due too, the entry just ends. An entry has one reminder.
func Remind(after time.Duration, f func(Tally) (again time.Duration)) AddOption {
	return AddOption{kind: remindOption, span: after, remind: f, invalid: after <= 0 || f == nil}
}

// Retain lets a retry find its first attempt. With [OrJoin] or [WaitingList.AddOrJoin], the request is sent once and
// every retry gets its result. Key by request id, never by the data being read. The list compares only keys, so see
// examples/recipes in the repository for an idempotent receiver.
//
// After a success, the outcome is retained until the entry has settled and d has passed since the end. A join gets it
// at once, even if the list is full or peers are down, and does not extend d. Each such join counts as a request.
// Meanwhile the outcome uses capacity, Has is true, and Add gets [ErrDuplicateKey]. A failure is not retained, so peers
// must still tolerate duplicates.
//
// An entry that is undecided stays parked until its timeout, even if contexts and sessions have ended all its requests.
// A failed send still ends it. If it must not outlive a term, end it with [WaitingList.FailAll].
//
// An entry without requests counts as Retained in [Stats]. Len, the end counters and [Options].OnEnd leave it out.
func Retain(d time.Duration) AddOption {
	return AddOption{kind: retainOption, span: d, invalid: d <= 0}
}

// OrJoin makes a [WaitingList.Wait] join the entry under its key, as singleflight does; see [WaitingList.Join]. A Wait
// that joins does not call send, and ignores its quorum and all options but [InSession].
//
// Each ctx bounds only its own Wait, including the first. A failed send ends the entry for everyone, so send should not
// depend on the first caller's ctx.
//
// A joined read can be stale: it may have been sent before a write that the caller has seen.
func OrJoin() AddOption { return AddOption{kind: joinOption} }

// addOptions are the options of one call.
type addOptions struct {
	given        optionKind
	timeout      time.Duration
	session      *Session
	moreSessions []*Session
	note         any
	message      sendq.Message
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
			return &rejection{optionError{o.name(), o.problem(allowed)}}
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
			a.message = sendq.Message{Value: o.value, Size: o.size}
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

func (o *AddOption) name() string {
	if o.size != 0 {
		return "SizedMessage"
	}
	return optionNames[o.kind]
}

// problem returns why the option is rejected.
func (o *AddOption) problem(allowed optionKind) string {
	switch {
	case o.kind&^allowed != 0:
		return "this call cannot have it"
	case o.kind == settledOption && o.settled == nil, o.kind == remindOption && o.remind == nil:
		return "the function is nil"
	case o.size < 0:
		return "the size is negative"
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
