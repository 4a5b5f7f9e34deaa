package fanout

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

const defaultMaxStragglers = 10_000

// Config configures a [Group]. The zero value is ready to use.
type Config struct {
	// Options configure the group's list. Timeout bounds each call and its RPCs. Capacity counts only calls that have
	// not ended, so stragglers do not use it up. Executor is not used.
	waitlist.Options

	// MaxStragglers bounds the goroutines and memory that a hung peer ties up. While a peer has this many stragglers
	// or more it is busy, and new calls go on without it. Zero means 10,000.
	MaxStragglers int
}

// Group tracks the calls of one kind, such as the reads of a store. P is a stable name for a peer, such as its address.
// Errors, labels and the debug page print it. A pointer without a String method is printed as its type and address.
//
// A Group is safe for concurrent use, and holds no goroutine while it is idle. Create one with [New].
type Group[P comparable] struct {
	// Immutable.
	list       *waitlist.WaitingList[uint64]
	engine     seam.Engine
	clock      waitlist.Clock
	realTime   bool // clock is the system's, which contexts follow
	timeout    time.Duration
	trackPeers bool
	onPanic    func(key, value any, stack []byte)

	roster     waitlist.Roster[P]
	stragglers stragglers
	lastKey    atomic.Uint64
}

// New returns a group. It panics if MaxStragglers or an option is negative.
func New[P comparable](cfg Config) *Group[P] {
	if cfg.MaxStragglers < 0 {
		panic(fmt.Sprintf("fanout: Config.MaxStragglers is negative: %d", cfg.MaxStragglers))
	}
	cfg.Executor = nil
	if cfg.Clock == nil {
		cfg.Clock = waitlist.SystemClock()
	}
	g := &Group[P]{
		list:       waitlist.New[uint64](cfg.Options),
		clock:      cfg.Clock,
		realTime:   cfg.Clock == waitlist.SystemClock(),
		trackPeers: cfg.TrackPeers,
		onPanic:    cfg.OnPanic,
	}
	g.engine = seam.Own(g.list, func(id uint64) (any, bool) { return g.roster.Name(waitlist.PeerID(id)) })
	g.timeout = g.engine.Timeout()
	g.stragglers.limit = cmp.Or(cfg.MaxStragglers, defaultMaxStragglers)
	return g
}

// List returns the list that has an entry for each call. Use it for the debug page, metrics, PeerDown, FailAll and
// Shutdown. Its keys belong to the group: do not add entries, respond to them, or change them.
//
// In Stats, an ended call is Settling while it has stragglers, up to its Timeout. It is then Running until the last rpc
// and Settled have returned.
//
// Shutdown rejects new calls, and waits for calls and their stragglers, each until its Timeout. Close, or the end of
// Shutdown's context, ends the calls as [waitlist.EndClosed] and cancels all RPCs. Done is closed once every rpc and
// Settled function has returned.
func (g *Group[P]) List() *waitlist.WaitingList[uint64] { return g.list }

// Roster returns the ids of the peers, for building quorums and for PeerDown. Calls enroll their peers. When a peer has
// left for good, call PeerDown and PeerUp on the list, and then [waitlist.Roster.Forget].
func (g *Group[P]) Roster() *waitlist.Roster[P] { return &g.roster }

// skipReason returns why a peer must not be called, or nil.
func (g *Group[P]) skipReason(id uint64) error {
	if reason := g.engine.Down(id); reason != nil {
		return reason
	}
	if g.stragglers.busy(id) {
		return ErrBusy
	}
	return nil
}
