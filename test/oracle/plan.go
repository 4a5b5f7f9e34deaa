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

// kind is what an operation calls, or what an option or a hook is.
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
	opSetRule // SetQuorum of a parked entry
	opHas
	opExtend
	opComplete
	opFail
	opFailFunc
	opFailAll
	opGet
	opAll
	opOldest
	opSweep
	opTick // the clock goes on
	opJump // the clock is set, forward or back
	opEnd  // of a session
	opRenew
	opRun // the executor runs what it was given
	opShutdown
	opClose
	opAdvance
	opSetQuorum // of a WatermarkList
	opAppended
	opBeginTerm
	opTruncate
	numOps
)

// Options of an Add, a Wait or a Join, and functions of a list's own Options.
const (
	withTimeout kind = numOps + iota
	withSession
	withNote
	withSettled
	withRemind
	withOrJoin
	withRetain
	hookOnEnd
	hookOnPanic
	hookExecutor
)

var kindNames = [...]string{
	"Add", "Wait", "Join", "Ack", "AckWith", "Nack", "AckBatch", "PeerDown", "PeerUp", "SetQuorum(key)", "Has",
	"Extend", "Complete", "Fail", "FailFunc", "FailAll", "Get", "All", "Oldest", "Sweep", "tick", "jump", "End", "renew",
	"run", "Shutdown", "Close", "Advance", "SetQuorum", "Appended", "BeginTerm", "Truncate",
	"+Timeout", "+InSession", "+Note", "+OnSettled", "+Remind", "+OrJoin", "+Retain", "OnEnd", "OnPanic", "Executor",
}

// parks tells whether a call of this kind makes somebody wait.
func (k kind) parks() bool { return k <= opJoin }

// fate is how a function of the caller's ends: a callback, a send, a predicate, a loop's body.
type fate uint8

const (
	returns fate = iota
	panics
	exits
	fails // a send returns an error, a loop is left
)

var fateNames = [...]string{"", "panic", "exit", "fail"}

// op is one call. Its fields are small numbers that index the tables below. So a list of ops can be made from bytes,
// replayed, shrunk and read. An option of a call is an op, too.
type op struct {
	kind    kind
	key     int
	n       int // how many keys from key on; a variant of the call
	peer    int
	rule    int
	session int // 0: none
	time    int
	err     int  // 0: nil; of an Add or an option: no function; of a Wait: its ctx has a deadline
	with    []op // options
	then    []op // what the function of this op does before it ends
	fate    fate // and how it ends
}

// timeouts are what an option or an Extend asks for.
var timeouts = []time.Duration{
	time.Second, time.Millisecond, 1, time.Hour, math.MaxInt64, 3 * time.Millisecond, 0, -5, math.MinInt64,
}

// saneTimeouts is how many of the timeouts are a millisecond or so, and legal.
const saneTimeouts = 4

// agains are what a reminder returns.
var agains = []time.Duration{0, time.Millisecond, 1, time.Second, -1, math.MaxInt64, 2 * time.Millisecond, math.MinInt64}

// steps are what a clock makes: a tick those from the first on, a jump any.
var steps = []time.Duration{
	1, time.Millisecond, 2 * time.Millisecond, time.Second, 0, 10 * time.Second, time.Hour, 5000 * time.Hour,
	-1, -time.Second, -1000 * time.Second,
}

const tickSteps = 8

// peers may answer. Some are in no rule.
var peers = []waitlist.PeerID{1, 2, 3, 4, 0, math.MaxUint64, 5, 65, 66, 70, 999}

// reasons are what callers give. Some match errors of this package, which must not be taken for them.
var reasons = []error{
	nil, errors.New("reason"), fmt.Errorf("other's: %w", waitlist.ErrTimeout), fmt.Errorf("other's: %w", waitlist.ErrClosed),
}

// classes are what a nack carries. The first stands for Nack, the others for NackAs.
var classes = []waitlist.Class{0, 0, 1, 1, math.MaxInt8, waitlist.Inconclusive, waitlist.Fatal, math.MinInt8}

// setup is how the list of a run is made.
type setup struct {
	clock      int // 0: the timer sweeps; 1: the owner; 2: the timer, with an interval
	capacity   int
	shards     int // of a WaitingList
	executor   int
	timeout    time.Duration
	trackPeers bool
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
	queued        // runs when told to
	unwinding     // panics or exits instead of every third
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

// plan is a whole run: how the list is made and what is done to it.
type plan struct {
	setup
	ops []op
}

// calm tells whether no function panics, exits or calls the list.
func (p plan) calm() bool {
	return len(p.hooks) == 0 && p.executor != unwinding && !slices.ContainsFunc(p.ops, op.hostile)
}

func (o op) hostile() bool {
	return o.fate != returns || len(o.then) > 0 || slices.ContainsFunc(o.with, op.hostile)
}

func (p plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "clock=%s capacity=%d shards=%d executor=%s timeout=%v trackPeers=%v\n",
		[]string{"timer", "manual", "interval"}[p.clock], p.capacity, p.shards,
		[]string{"none", "inline", "queued", "unwinding"}[p.executor], p.timeout, p.trackPeers)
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
		if o.rule != 0 {
			fmt.Fprintf(b, " rule=%s", rulings[o.rule].name)
		}
		switch o.kind {
		case opTick, opJump:
			fmt.Fprintf(b, " %v", steps[o.time])
		case opNack:
			fmt.Fprintf(b, " class=%d", classes[o.n])
		case opExtend, withTimeout, withSettled, withRetain:
			fmt.Fprintf(b, " %v", timeouts[o.time])
		case withRemind:
			fmt.Fprintf(b, " %v again=%v", timeouts[o.time], agains[o.n])
		}
		b.WriteString(" " + fateNames[o.fate] + "\n")
		write(b, o.with, indent+"  ")
		write(b, o.then, indent+"    ")
	}
}
