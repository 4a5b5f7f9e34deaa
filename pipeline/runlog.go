package pipeline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// LogConn is a connection to a follower of a log. Send and Commit are never called at the same
// time. Recv runs on another goroutine, and Close may overlap all three.
//
// An error from Send, Recv or Commit ends the connection. If the error matches [ErrMissingEntries]
// or [ErrDiverged], it also ends [RunLog].
//
// An index says where a log ends. It may be the number of the last entry, or the offset after the
// last byte, since RunLog only compares indexes and never computes one.
type LogConn[I waitlist.Integer] struct {
	// Send reads the entries above after and up to last from your storage, writes them to the
	// follower, and flushes. after is the follower's first report or the previous result of Send,
	// and last is the end of the log, which is above after.
	//
	// The range can be the whole log, so Send should stop once its batch is large enough. It
	// returns the index up to which it has sent, which must be above after and at most last.
	//
	// Keep a batch small enough to arrive and be stored well within [LogOptions].Timeout. Otherwise
	// every connection times out on the same batch, and the follower never catches up.
	//
	// RunLog does not wait for a report before it calls Send again. Send must therefore block while
	// the follower takes no more, as a write to TCP or gRPC does.
	Send func(after, last I) (sent I, err error)

	// Recv reads the follower's next report, which is the index up to which the follower has stored
	// the log durably. The follower must report as soon as it is connected, and whenever it has
	// stored more. After the first report, one that does not rise is ignored, so the follower may
	// repeat its index as a heartbeat.
	//
	// At the end of the stream, Recv must return an error, such as [io.EOF], although a
	// [bufio.Scanner] reports none.
	//
	// A follower may read the rest of an old connection after it has reported on a new one. It must
	// skip entries that it already has.
	Recv func() (stored I, err error)

	// Commit tells the follower how far the log has committed, and may be nil. It is given the
	// list's watermark, or the index that has been sent if that is lower. It is called when a
	// connection starts, and between Sends whenever that value has risen. The follower does not
	// respond to it, and may miss the last call on a connection.
	Commit func(committed I) error

	// Close makes the other functions return. It is called once, before the next dial.
	Close func() error
}

// LogOptions configure [RunLog]. The zero value is ready to use.
type LogOptions struct {
	// Timeout is how long RunLog waits for a dial together with the first report, for a follower to
	// store any more of the entries that it has been sent, and for the last reports at shutdown.
	// Heartbeats do not extend it. Zero means the same default as in [Options].
	//
	// The time includes the reading of your storage in Send, and the callbacks of the requests that
	// a report completes. Unless the list has an Executor, those callbacks usually run on a
	// goroutine of RunLog.
	Timeout time.Duration

	// Logger gets the same lines as in [Options], and an error if RunLog gives up on the follower.
	// Nil means [slog.Default].
	Logger *slog.Logger
}

var (
	// ErrMissingEntries means that a follower has lost entries that it had reported, or needs
	// entries that the leader no longer has. In the second case, return it from Send, and call
	// [RunLog] again after you have given the follower a snapshot.
	//
	// In the first case, the follower's acks of the lost entries stop counting, although what has
	// committed stays committed. A new RunLog sends those entries again. If followers vote in
	// elections, rebuild the follower under a new id instead: see [waitlist.WatermarkList.Ack].
	ErrMissingEntries = errors.New("the follower is missing entries")

	// ErrDiverged means that a follower may have entries that the leader lacks. Those entries may
	// have committed if the leader's log is the stale one, as after a restore from a backup.
	//
	// Always save a log, including any snapshot, before you cut or empty it. Use the first case
	// that applies:
	//
	//   - If the leader was elected by Raft's rules, and still leads, cut those entries off, or
	//     rebuild the follower. A leader that was chosen by a lease, or for having the longest
	//     log, does not qualify.
	//   - If you check stamps, as the recipe primary does, follow "Repair a follower", whose steps
	//     2 and 3 keep those entries:
	//     https://github.com/waitlist-go/waitlist/blob/main/examples/recipes/primary/README.md#repair-a-follower.
	//   - Otherwise, take only "The last resort" of that recipe:
	//     https://github.com/waitlist-go/waitlist/blob/main/examples/recipes/primary/README.md#the-last-resort.
	//     That stops all nodes, saves their logs, and gives every node a copy of one log. A write
	//     that the chosen log lacks then remains only in the saved logs.
	//
	// Unless you check stamps, no leader may call [RunLog] while the follower has entries that the
	// leader lacks. RunLog would count them as the leader's own, once the leader's log has grown as
	// long.
	ErrDiverged = errors.New("the follower's log has diverged")
)

// RunLog keeps a connection to peer, and sends it a log in order and without gaps, up to the index
// last given to [waitlist.WatermarkList.Appended]. Each connection resumes from the follower's
// first report. Nothing is sent or counted before Appended has been called.
//
// The follower's reports count as its acks. A peer outside the list's quorum is sent the log too,
// and its latest report counts as soon as it joins the quorum. Until then,
// [waitlist.WatermarkList.Match] and the debug page show how far that peer is.
//
// RunLog dials, backs off, detects stalls, logs and drains at shutdown as [Run] does. It returns
// nil once the list has shut down, or the cause of ctx if that ends first. It also returns if the
// follower cannot resume, with an error that matches one of these:
//
//   - [ErrMissingEntries], if a first report is below what the follower is known to have stored.
//   - [ErrDiverged], if a report is beyond the end of the log, if Truncate or Appended lowers that
//     end, or if BeginTerm is called while the end is known.
//   - Either, if dial or a function of the LogConn returns it.
//
// RunLog logs such an error. If peer is a member of the quorum, [LogConnErr] and the debug page
// show the error until the peer leaves the quorum or gets a new RunLog. ErrDiverged also adds one
// to [waitlist.Stats].AcksBeyond, unless Truncate, Appended or BeginTerm has caused the error.
//
// A new RunLog replaces any earlier RunLog of the same list and peer, without waiting for it to
// return. From then on, only the new RunLog's reports count, and LogConnErr and the debug page show
// only its state. A member keeps the acks that have already counted. Unless the earlier RunLog was
// already stopping, it closes its connection and returns an error that matches neither of the
// above. A RunLog whose ctx has already ended replaces nothing. If a loop of yours restarts the
// earlier RunLog, cancel that loop's ctx first, or the loop will replace the new RunLog in turn.
//
// RunLog compares logs only by their length. The leader must therefore call Appended only for
// entries that its own disk has synced, or after a restart it could write other entries at indexes
// that a follower already has. For the same reason, RunLog does not do Raft's log matching. It does
// not serve followers that pull, or many logs on one connection, either.
//
// RunLog panics if Timeout is negative, or if dial, Send, Recv or Close is nil.
func RunLog[I waitlist.Integer](ctx context.Context, l *waitlist.WatermarkList[I], peer waitlist.PeerID,
	dial func(context.Context) (LogConn[I], error), opts LogOptions) error {
	if dial == nil {
		panic("pipeline: dial is nil")
	}
	if opts.Timeout < 0 {
		panic(fmt.Sprint("pipeline: LogOptions.Timeout is negative: ", opts.Timeout))
	}
	list := seam.LogOf(l).(seam.Log[I])
	health := link.NewHealth(time.Now(), 0)
	health.Resumes = true
	status := newStatus(l, list.Links(), peer, health, opts.Logger)
	f := &follower[I]{
		feed:     list.OpenFeed(uint64(peer), status.link, ctx.Done()),
		dial:     dial,
		timeout:  timeoutFor(opts.Timeout, list.Timeout()),
		listDone: l.Done(),
	}
	failed := false
	defer func() { f.feed.Close(failed) }()

	final, err := f.run(ctx, status)
	if final == nil {
		return err
	}
	failed = true
	if errors.Is(final, ErrDiverged) {
		f.feed.CountDivergence()
	}
	status.link.SetStatus(link.Status{Fault: final, Failed: time.Now()})
	status.log(ctx, link.Line{Level: slog.LevelError, Msg: "follower cannot resume", Err: final})
	return fmt.Errorf("pipeline: peer %s: %w", status.peer(), final)
}

// LogConnErr returns nil if a [RunLog] of l has a connection to peer, on which the follower has
// sent its first report. Otherwise its error matches the cause of the last failure, or says that
// no dial has returned yet, or that there is no RunLog. Use it for readiness checks.
//
// For a follower that has stalled, LogConnErr returns an error until that follower stores more,
// even if it accepts new connections. A follower has stalled if it lacks entries and stores none
// for Timeout. If Timeout is long, the follower counts as stalled sooner, once the debug page shows
// it as silent for storing nothing.
//
// While the log is idle, a follower has nothing to store, and so cannot stall. To notice a frozen
// follower then, have followers send heartbeats, and set a read deadline in Recv.
func LogConnErr[I waitlist.Integer](l *waitlist.WatermarkList[I], peer waitlist.PeerID) error {
	cause := linkFault(seam.LogOf(l).Links(), peer, link.Status.FollowsLog)
	switch cause {
	case nil:
		return nil
	case errNoRun:
		cause = errNoRunLog
	}
	return fmt.Errorf("pipeline: no working connection to peer %s: %w", peerNames(l)(peer), cause)
}

var errNoRunLog = errors.New("it has no RunLog")
