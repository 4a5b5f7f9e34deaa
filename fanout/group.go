package fanout

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

const defaultMaxStragglers = 10_000

// Config configures a [Group]. The zero value is ready to use.
type Config struct {
	// Options configure the group's list. Timeout bounds each call and its RPCs, even if the call's
	// context has a later deadline, so set it to the longest deadline that a call may have.
	// Capacity counts only calls that have not ended, so stragglers do not use it up. Executor and
	// PeerName are not used.
	waitlist.Options

	// MaxInFlight keeps an overloaded peer from collecting more RPCs than it can serve in time. While this many of the group's
	// RPCs to a peer are running, stragglers included, the peer is busy. New calls go on without it, and those that cannot
	// are rejected with [ErrBusy]. Zero means no limit.
	//
	// Start from the peak calls a second to one peer × a call's usual deadline / 4. For example,
	// 2,000 calls a second with a deadline of 1 s give 500. docs/overload.md in the repository has
	// the cases that need another value.
	//
	// Under overload, a write may go to only a quorum. Settled says which peers were skipped.
	//
	// The limit is checked only when a call starts, so hedges, replacements and concurrent calls can exceed it. An RPC of a
	// Batch or Gather counts once, however many items it has. An RPC no longer counts once its context has ended, or after
	// [Group.PeerUp], even if the peer is still working on it. So with CancelUnused, the limit
	// protects only a peer that drops canceled work.
	MaxInFlight int

	// MaxStragglers bounds the goroutines and memory that a hung peer ties up. While a peer has this many stragglers
	// or more it is busy, and new calls go on without it. Zero means 10,000.
	//
	// Set it above the calls per second to one peer times the seconds by which a healthy peer may trail the quorum, or such a
	// peer is skipped. Set it below the number of requests that you can keep in memory for each hung peer. Without MaxInFlight,
	// also keep it well below what the slowest peer serves within a call's deadline: when the quorum comes to need that peer,
	// it works off its stragglers first. Only MaxInFlight protects a peer that calls are waiting for.
	MaxStragglers int

	// PreferOutage chooses the error of a call that lost its quorum to a mix of failures, such as one outage and one conflict.
	// The call then reports the outage, so that the client retries. Without PreferOutage it reports whichever failure came
	// last. Set it whenever you use Classify.
	//
	// In general, the cause is the latest failure in the lowest-numbered class, where Inconclusive counts as -1. PreferOutage
	// has no effect if the failures of a single class defeat the quorum, or if the cause is [ErrDisagree].
	PreferOutage bool

	// Go, if set, starts each RPC in place of the go statement, so that a worker pool can reuse stacks that have grown.
	// It must call run once, on another goroutine, and must not block or panic: start a new goroutine if no worker is
	// idle. It is called concurrently, with no lock held. Set it if runtime.newstack is high in your profile.
	Go func(run func())
}

// Group tracks the calls of one kind, such as the reads of a store. P is a stable name for a peer, such as its node ID.
// Use an address only if it never moves: a replica that a call reaches under two names counts twice toward the quorum.
// Errors, labels and the debug page print the name, or the type and address of a pointer without a String method.
//
// A Group is safe for concurrent use, and holds no goroutine while it is idle. Create one with [New].
type Group[P comparable] struct {
	// Immutable.
	list          *waitlist.WaitingList[uint64]
	engine        seam.Engine
	clock         waitlist.Clock
	realTime      bool // clock is the system's, which contexts follow
	timeout       time.Duration
	trackPeers    bool
	onPanic       func(key, value any, stack []byte)
	spawn         func(func())
	preferOutage  bool
	maxInFlight   int64 // 0 means no limit
	maxStragglers int64
	roster        *waitlist.Roster[P]

	names   sync.Map // by id, of the peers that calls have named since Prune; a shared roster may have forgotten them
	records records
	hedges  hedges
	lastKey atomic.Uint64
}

// New returns a group with a roster of its own. It panics if a limit or an option is negative.
func New[P comparable](cfg Config) *Group[P] { return NewWithRoster[P](cfg, nil) }

// NewWithRoster is [New] for groups that share a roster, and so can share a [waitlist.Quorum]. A nil roster means a new one.
func NewWithRoster[P comparable](cfg Config, roster *waitlist.Roster[P]) *Group[P] {
	if cfg.MaxInFlight < 0 {
		panic(fmt.Sprintf("fanout: Config.MaxInFlight is negative: %d", cfg.MaxInFlight))
	}
	if cfg.MaxStragglers < 0 {
		panic(fmt.Sprintf("fanout: Config.MaxStragglers is negative: %d", cfg.MaxStragglers))
	}
	cfg.Executor, cfg.PeerName = nil, nil
	if cfg.Clock == nil {
		cfg.Clock = waitlist.SystemClock()
	}
	g := &Group[P]{
		list:          waitlist.New[uint64](cfg.Options),
		clock:         cfg.Clock,
		realTime:      cfg.Clock == waitlist.SystemClock(),
		trackPeers:    cfg.TrackPeers,
		onPanic:       cfg.OnPanic,
		spawn:         cfg.Go,
		preferOutage:  cfg.PreferOutage,
		maxInFlight:   int64(cfg.MaxInFlight),
		maxStragglers: int64(cmp.Or(cfg.MaxStragglers, defaultMaxStragglers)),
		roster:        cmp.Or(roster, new(waitlist.Roster[P])),
	}
	g.engine = seam.Own(g.list, groupView[P]{g})
	g.timeout = g.engine.Timeout()
	return g
}

// List returns the list that has an entry for each call. Use it for the debug page, metrics, FailAll and
// Shutdown. Its keys belong to the group: do not add entries, respond to them, or change them.
//
// In Stats, an ended call is Settling while it lingers or has stragglers, up to its Timeout. It is then Running until the last rpc
// and Settled have returned.
//
// The list shows the quorum of a [Batch] or [Gather] as all of its peers. For a hedged Gather it shows who is awaited and who
// has failed. Successes appear when the call is decided, or shortly before its Timeout.
//
// Shutdown rejects new calls, and waits for calls and their stragglers, each until its Timeout. Close, or the end of
// Shutdown's context, ends the calls as [waitlist.EndClosed] and cancels all RPCs. Done is closed once every rpc and
// Settled function has returned.
func (g *Group[P]) List() *waitlist.WaitingList[uint64] { return g.list }

// Roster returns the ids of the peers, for building an [Options].Quorum. Calls enroll their peers, and [Group.Prune]
// removes them. Never mix the ids of two rosters: the same id names different peers in each, and no error shows it.
func (g *Group[P]) Roster() *waitlist.Roster[P] { return g.roster }
