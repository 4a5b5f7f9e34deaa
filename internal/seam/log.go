package seam

import (
	"context"
	"errors"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
)

// LogOf returns the [Log] of a WatermarkList, or of a struct that embeds one. For any other list it
// returns nil.
var LogOf func(list any) Linked

// Linked is a list with a record of each Run or RunLog.
type Linked interface{ Links() *link.Table }

// Log is a WatermarkList as package pipeline sees it.
type Log[I any] interface {
	Linked
	// Timeout returns Options.Timeout, or its default.
	Timeout() time.Duration
	// OpenFeed starts to follow the log for a peer, and drops the peer's previous feed with its
	// link. The new feed takes over the given link. If canceled is already closed, OpenFeed drops
	// the new feed instead.
	OpenFeed(peer uint64, link *link.Link, canceled <-chan struct{}) Feed[I]
}

// The causes of a feed's context.
var (
	ErrCut     = errors.New("indexes that were sent may get other entries")
	ErrDropped = errors.New("the feed is not its peer's current one")
)

// Feed is the log as one RunLog sees it.
type Feed[I any] interface {
	// Position returns where the log is.
	Position() Position[I]
	// Changed receives a signal when the end of the log may have moved, or the watermark if
	// WatchCommits has asked for that.
	Changed() <-chan struct{}
	WatchCommits(watch bool)
	// Context ends when the feed stops, with [ErrCut] or [ErrDropped] as its cause. From then on,
	// Report, Withdraw and CountDivergence have no effect on the list.
	Context() context.Context

	// Stored returns the most that the peer is known to have stored: its match, or its latest
	// report.
	Stored() (stored I, known bool)
	// Report acks an index, at once or when the peer joins the quorum. It may run callbacks. It
	// does nothing if the index is beyond the end of the log, and reports whether it is.
	Report(stored I) (beyond bool)
	// Withdraw takes back the peer's acks beyond stored.
	Withdraw(stored I)
	// CountDivergence adds one to Stats.AcksBeyond.
	CountDivergence()

	// Close removes the link. If the RunLog has failed, the link of a member stays until that peer
	// leaves the quorum or gets a new feed.
	Close(failed bool)
}

// Position is where a log is.
type Position[I any] struct {
	End, Watermark I
	Known          bool // false before Appended is called, and once the feed has stopped
	Member         bool // the feed's peer is in the quorum
}
