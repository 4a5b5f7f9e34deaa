package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// primary is the fixed leader of a replicated log. A write succeeds only once the leader and a
// quorum have synced it, and keeps its index through any restart. Each follower's log is a prefix
// of the leader's, because an entry is synced before it is sent. Both guarantees need the leader's
// storage to keep what it has synced. If leaders are elected, use term instead.
//
// No write is admitted while the log has limit uncommitted entries, including inherited ones. A
// write takes a slot before it is appended, and holds that slot until the entry commits, even if
// the caller has left.
//
// If an Append or Sync fails, the end of the log is unknown. The primary then fails the waiting
// writes and rejects all later ones, so restart it once the disk is repaired.
type primary struct {
	primaryConfig
	storage  logStorage
	commits  *waitlist.WatermarkList[uint64]
	slots    chan struct{}
	unsynced chan row         // in the order of their indexes
	writes   waitlist.Session // ends when the storage fails

	ctx    context.Context // ends when stop runs out of time
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	halted atomic.Pointer[error] // why the primary takes no more writes

	mu   sync.Mutex
	last uint64 // the latest index that was given to a write
}

type primaryConfig struct {
	self    waitlist.PeerID
	quorum  waitlist.Quorum // of self and the followers
	limit   int             // on uncommitted entries; the peak rate times an eighth of the deadline
	maxWait time.Duration   // for a slot; a tenth of a caller's deadline
	maxSize int             // of a row; a row that the transport refuses would block the log
	list    waitlist.Options
	streams pipeline.LogOptions
}

// newPrimary continues the log that is in storage, which may be empty.
//
// The watermark starts at 0, since the last entries may be on this disk alone. It recovers as soon
// as a quorum has reported, so no commit index has to be stored.
func newPrimary(storage logStorage, c primaryConfig) (*primary, error) {
	if c.limit < 1 || c.maxWait <= 0 || c.maxSize < 1 {
		return nil, errors.New("limit, maxWait and maxSize must be positive")
	}
	if !slices.Contains(c.quorum.Members(), c.self) {
		return nil, errors.New("the quorum must be valid, and have the leader as a member")
	}
	if err := storage.Sync(); err != nil { // the previous process may have died before its sync
		return nil, err
	}
	last := storage.Last()
	p := &primary{
		primaryConfig: c, storage: storage, last: last,
		commits:  waitlist.NewWatermarkList(uint64(0), c.list),
		slots:    make(chan struct{}, c.limit),
		unsynced: make(chan row, c.limit),
	}
	p.commits.Appended(last)
	if _, err := p.commits.SetQuorum(c.quorum, nil); err != nil {
		return nil, err
	}
	// The newest entries take the slots, so a slot is freed once fewer than limit are uncommitted.
	for age := range min(last, uint64(c.limit)) {
		p.slots <- struct{}{}
		if err := p.park(last-age, func(error) {}); err != nil {
			return nil, err
		}
	}
	p.commits.Ack(last, c.self)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.tasks.Go(p.syncLoop)
	return p, nil
}

// write appends a row, and returns its index once it has committed. If the error matches
// waitlist.ErrNotParked, the row is not in the log. After any other error, it may still commit.
func (p *primary) write(ctx context.Context, r row) (index uint64, err error) {
	if err := p.takeSlot(ctx, r); err != nil {
		return 0, fmt.Errorf("%w: %w", waitlist.ErrNotParked, err)
	}
	result := make(chan error, 1)
	index, err = p.enqueue(r, func(err error) { result <- err })
	if err != nil {
		return 0, err
	}
	select {
	case err := <-result:
		return index, err
	case <-ctx.Done():
		// Not context.Cause, which in an errgroup may be the rejection of another write.
		return index, ctx.Err()
	}
}

// takeSlot waits only for maxWait, so that an overloaded log takes only writes whose callers still
// have time.
func (p *primary) takeSlot(ctx context.Context, r row) error {
	if r.size() > p.maxSize {
		return fmt.Errorf("row of %d bytes, with a limit of %d: %w", r.size(), p.maxSize, waitlist.ErrTooLarge)
	}
	if ctx.Err() != nil { // select would choose at random
		return ctx.Err()
	}
	select {
	case p.slots <- struct{}{}:
		return nil
	case <-time.After(p.maxWait):
		return fmt.Errorf("too many uncommitted writes: %w", waitlist.ErrFull)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// enqueue gives the next index to a row that has a slot.
func (p *primary) enqueue(r row, done func(error)) (index uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.park(p.last+1, done); err != nil {
		return 0, err
	}
	p.last++
	p.unsynced <- r // has room for every slot
	return p.last, nil
}

// park frees a slot when the entry at index ends, or at once if the list rejects it.
func (p *primary) park(index uint64, done func(error)) error {
	end := func(out waitlist.Outcome[uint64]) {
		<-p.slots
		done(out.Err)
	}
	err := p.commits.Add(index, end, waitlist.Timeout(waitlist.Forever), waitlist.InSession(&p.writes))
	if err != nil {
		<-p.slots
	}
	return err
}

// syncLoop stores the rows in groups, so the writes that arrive during one sync share the next. A
// group takes at most a third of the slots, so that the leader and the followers work in parallel.
func (p *primary) syncLoop() {
	for {
		select {
		case <-p.commits.Done():
			return
		case first := <-p.unsynced:
			if err := appendAndSync(p.storage, withQueued(first, p.unsynced, p.limit/3)); err != nil {
				p.halted.Store(&err)
				p.writes.End(err)
				return
			}
			last := p.storage.Last()
			p.commits.Appended(last) // only now may the followers get these rows
			p.commits.Ack(last, p.self)
		}
	}
}

// followerConn is the leader's end of a connection, such as a gRPC stream.
type followerConn interface {
	Send(logBatch) error              // blocks while the follower takes no more
	Recv() (stored uint64, err error) // the follower's next report
	Close() error                     // makes Send and Recv return
}

// addFollower sends the log to a peer until the primary stops, remove is called, or the peer has
// diverged. A peer outside the quorum is a learner. To move a peer to another address, first call
// remove, and then addFollower again. Without remove, the old address could take over again.
//
// restore is called if the peer has lost entries, or needs some that the storage has compacted. It
// should send a snapshot if the peer needs one, and log its own errors. The stream is then retried.
func (p *primary) addFollower(peer waitlist.PeerID, dial func(context.Context) (followerConn, error),
	restore func(context.Context)) (remove func()) {
	ctx, cancel := context.WithCancel(p.ctx)
	p.tasks.Go(func() {
		for {
			err := p.sendLog(ctx, peer, dial)
			if !errors.Is(err, pipeline.ErrMissingEntries) {
				return // it was stopped or replaced, or err is ErrDiverged, which RunLog has logged
			}
			restore(ctx)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return
			case <-p.commits.Done():
				return
			}
		}
	})
	return cancel
}

func (p *primary) sendLog(ctx context.Context, peer waitlist.PeerID, dial func(context.Context) (followerConn, error)) error {
	return pipeline.RunLog(ctx, p.commits, peer, func(ctx context.Context) (pipeline.LogConn[uint64], error) {
		conn, err := dial(ctx)
		if err != nil {
			return pipeline.LogConn[uint64]{}, err
		}
		send := func(after, last uint64) (sent uint64, err error) {
			rows, err := p.storage.Read(after, last)
			if err != nil {
				return 0, err
			}
			return after + uint64(len(rows)), conn.Send(logBatch{after, rows})
		}
		return pipeline.LogConn[uint64]{Send: send, Recv: conn.Recv, Close: conn.Close}, nil
	}, p.streams)
}

// ready returns nil if the primary takes writes, and has working connections to a quorum. It does
// not notice that the leader's own disk hangs.
func (p *primary) ready() error {
	if err := p.halted.Load(); err != nil {
		return *err
	}
	quorum := p.commits.Quorum()
	var working []waitlist.PeerID
	var causes []error
	for _, peer := range quorum.Members() {
		err := pipeline.LogConnErr(p.commits, peer)
		if err == nil || peer == p.self {
			working = append(working, peer)
		} else {
			causes = append(causes, err)
		}
	}
	if quorum.Verdict(working, nil) != waitlist.Reached {
		return errors.Join(causes...)
	}
	return nil
}

// stop rejects new writes, and lets the others commit and the streams drain until ctx ends. It
// always waits for the storage calls in progress, so the caller may then close the storage. A
// follower that the quorum did not need may lack the last entries until the next start.
func (p *primary) stop(ctx context.Context) error {
	stopped := waitlist.ErrClosed
	p.halted.Store(&stopped)
	defer p.cancel()
	defer context.AfterFunc(ctx, p.cancel)()
	err := p.commits.Shutdown(ctx)
	p.tasks.Wait()
	return err
}
