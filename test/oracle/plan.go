package oracle

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
)

// kind identifies an operation, an option or a hook.
type kind uint8

const (
	opAdd kind = iota
	opWait
	opJoin
	opAck
	opAckWith
	opNack
	opAckBatch
	opPeerDown
	opPeerUp
	opSetEntryQuorum // SetQuorum of a parked entry
	opHas
	opExtend
	opComplete
	opFail
	opFailFunc
	opFailAll
	opGet
	opAll
	opOldest
	opOutstanding
	opSweep
	opTick       // advances the clock
	opJump       // the clock is set, forward or back
	opEndSession // of a session
	opRenewSession
	opRun // a queued executor runs its next callback
	opShutdown
	opClose
	opAdvance
	opSetQuorum // of a WatermarkList
	opAppended
	opBeginTerm
	opTruncate
	opReport // to the feed of a peer, as RunLog does
	opWithdraw
	opCloseFeed
	opReplaceFeed    // another RunLog starts for the peer
	opFinishReplaced // the RunLog that it replaced reports, withdraws and returns
	numOps
)

// Options of a request, and hooks of the list.
const (
	withTimeout kind = numOps + iota
	withSession
	withNote
	withSettled
	withRemind
	withOrJoin
	withRetain
	withMessage
	viaAddOrJoin // turns an Add into an AddOrJoin
	hookOnEnd
	hookOnPanic
	hookExecutor
)

var kindNames = [...]string{
	opAdd: "Add", opWait: "Wait", opJoin: "Join", opAck: "Ack",
	opAckWith: "AckWith", opNack: "Nack", opAckBatch: "AckBatch", opPeerDown: "PeerDown",
	opPeerUp: "PeerUp", opSetEntryQuorum: "SetQuorum(key)", opHas: "Has", opExtend: "Extend",
	opComplete: "Complete", opFail: "Fail", opFailFunc: "FailFunc", opFailAll: "FailAll",
	opGet: "Get", opAll: "All", opOldest: "Oldest", opSweep: "Sweep",
	opTick: "tick", opJump: "jump", opEndSession: "End", opRenewSession: "renew",
	opRun: "run", opShutdown: "Shutdown", opClose: "Close", opAdvance: "Advance",
	opSetQuorum: "SetQuorum", opAppended: "Appended", opBeginTerm: "BeginTerm", opTruncate: "Truncate",
	opReport: "Report", opWithdraw: "Withdraw", opCloseFeed: "close feed",
	opReplaceFeed: "replace feed", opFinishReplaced: "finish replaced feed",
	withTimeout: "+Timeout", withSession: "+InSession", withNote: "+Note", withSettled: "+OnSettled",
	withRemind: "+Remind", withOrJoin: "+OrJoin", withRetain: "+Retain", hookOnEnd: "OnEnd",
	hookOnPanic: "OnPanic", hookExecutor: "Executor",
	opOutstanding: "Outstanding", withMessage: "+Message", viaAddOrJoin: "as AddOrJoin",
}

// parks reports whether the operation makes a request.
func (k kind) parks() bool { return k == opAdd || k == opWait || k == opJoin }

// termination is how user code ends: a callback, a send, a predicate or a loop body.
type termination uint8

const (
	returns termination = iota
	panics
	exits
	fails // a send returns an error; a loop breaks
)

var terminationNames = [...]string{"", "panic", "exit", "fail"}

// op is one call. Its fields are small numbers that index the tables below. So a list of ops can be made from bytes,
// replayed, shrunk and read. An option of a call is an op, too.
type op struct {
	kind        kind
	key         int
	n           int // how many keys from key on; a variant of the call
	peer        int
	quorum      int
	session     int // 0: none
	time        int
	err         int         // 0: nil; of an Add or an option: no function; of a Wait: its ctx has a deadline
	options     []op        // options
	nested      []op        // operations that its callback performs
	termination termination // how its callback ends
}

// The variants of a Wait, in op.n.
const (
	waitNestsInSend       = iota // send performs the nested operations
	waitNestsWhileBlocked        // ctx.Done does
	waitAlreadyCanceled          // ctx has ended before the call
)

// timeouts are the durations given to options and Extend.
var timeouts = []time.Duration{
	time.Second, time.Millisecond, 1, time.Hour, math.MaxInt64, 3 * time.Millisecond, 0, -5, math.MinInt64,
}

// ordinaryTimeouts is the number of leading timeouts that are positive and finite.
const ordinaryTimeouts = 4

// remindDelays are what a reminder returns.
var remindDelays = []time.Duration{0, time.Millisecond, 1, time.Second, -1, math.MaxInt64, 2 * time.Millisecond, math.MinInt64}

// clockSteps are movements of the clock. A tick uses the first tickSteps of them, and a jump any.
var clockSteps = []time.Duration{
	1, time.Millisecond, 2 * time.Millisecond, time.Second, 0, 10 * time.Second, time.Hour, 5000 * time.Hour,
	-1, -time.Second, -1000 * time.Second,
}

const tickSteps = 8

// peers are the ids that respond. Some are in no quorum.
var peers = []waitlist.PeerID{1, 2, 3, 4, 0, math.MaxUint64, 5, 65, 66, 70, 999}

// reasons are the errors passed to the list. Some are or wrap its own errors, to check that it does not confuse them.
var reasons = []error{
	nil, errors.New("reason"), fmt.Errorf("other's: %w", waitlist.ErrTimeout), fmt.Errorf("other's: %w", waitlist.ErrClosed),
	errRejected, fmt.Errorf("other's: %w", errRejected), waitlist.ErrNotParked,
}

// errRejected is the rejection of a request in another list.
var errRejected = waitlist.New[int](waitlist.Options{}).Join(0, func(waitlist.Outcome[int]) {})

// classes are what a nack carries. The first stands for Nack, the others for NackAs.
var classes = []waitlist.Class{0, 0, 1, 1, math.MaxInt8, waitlist.Inconclusive, waitlist.Fatal, math.MinInt8}

// setup is the configuration of a plan's list.
type setup struct {
	clock      int // sweptByTimer, sweptByOwner or sweptAtIntervals
	capacity   int
	shards     int // of a WaitingList
	executor   int
	timeout    time.Duration
	trackPeers bool
	named      bool // the list has a PeerName
	hooks      []op // OnEnd, OnPanic and what the executor does
}

const (
	sweptByTimer = iota
	sweptByOwner
	sweptAtIntervals
)

const (
	noExecutor    = iota
	inline        // runs at once, and twice
	queued        // runs a callback at each opRun
	unwinding     // panics or exits instead of running every third callback
	executorKinds = iota
)

const interval = 2 * time.Millisecond

// hook returns one of the hooks, if the list has it.
func (s *setup) hook(k kind) (op, bool) {
	for _, o := range s.hooks {
		if o.kind == k {
			return o, true
		}
	}
	return op{}, false
}

func (s *setup) has(k kind) bool {
	_, ok := s.hook(k)
	return ok
}

// plan is one test case: a configuration and a sequence of operations.
type plan struct {
	setup
	ops []op
}

// calm reports whether no callback panics, exits or calls the list.
func (p plan) calm() bool {
	return len(p.hooks) == 0 && p.executor != unwinding && !slices.ContainsFunc(p.ops, op.disruptive)
}

func (o op) disruptive() bool {
	return o.termination != returns || len(o.nested) > 0 || slices.ContainsFunc(o.options, op.disruptive)
}

func (p plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "clock=%s capacity=%d shards=%d executor=%s timeout=%v trackPeers=%v named=%v\n",
		[]string{"timer", "manual", "interval"}[p.clock], p.capacity, p.shards,
		[]string{"none", "inline", "queued", "unwinding"}[p.executor], p.timeout, p.trackPeers, p.named)
	write(&b, p.hooks, "  ")
	write(&b, p.ops, "")
	return b.String()
}

func write(b *strings.Builder, ops []op, indent string) {
	for _, o := range ops {
		b.WriteString(indent + kindNames[o.kind])
		for _, field := range []struct {
			name  string
			value int
		}{{"key", o.key}, {"n", o.n}, {"peer", o.peer}, {"session", o.session}, {"err", o.err}} {
			if field.value != 0 {
				fmt.Fprintf(b, " %s=%d", field.name, field.value)
			}
		}
		if o.quorum != 0 {
			fmt.Fprintf(b, " quorum=%s", quorums[o.quorum].name)
		}
		switch o.kind {
		case opTick, opJump:
			fmt.Fprintf(b, " %v", clockSteps[o.time])
		case opNack:
			fmt.Fprintf(b, " class=%d", classes[o.n])
		case opExtend, withTimeout, withSettled, withRetain:
			fmt.Fprintf(b, " %v", timeouts[o.time])
		case withRemind:
			fmt.Fprintf(b, " %v again=%v", timeouts[o.time], remindDelays[o.n])
		}
		b.WriteString(" " + terminationNames[o.termination] + "\n")
		write(b, o.options, indent+"  ")
		write(b, o.nested, indent+"    ")
	}
}
