package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// errNoSlot matches what a full list returns: the write is not in the log, and may be retried after a delay.
var errNoSlot = fmt.Errorf("too many uncommitted writes: %w: %w", waitlist.ErrNotParked, waitlist.ErrFull)

// primary appends to a log with backpressure. A write succeeds only when a quorum holds it, and the log never has more
// uncommitted entries than the limit. A write takes a slot before it is appended, and holds it until the entry commits,
// even if the caller has left.
//
// Under overload, a write that gets no slot within maxWait is rejected, so that the log takes only writes whose callers
// still have time. Make maxWait about a tenth of their deadline, and the limit about a tenth of what the slowest needed
// backup stores within it. A backup that the quorum does not need may lag without bound. If it becomes needed, commits
// pause until it has caught up.
//
// It is for a fixed primary whose backups start empty. With elections or restarts, use term. To stop, shut down commits,
// then cancel the streams, and close appended last: pending writes need both to commit. A backup that the quorum did not
// need may then lack the last entries.
type primary struct {
	commits  *waitlist.WatermarkList[uint64]
	appended *waitlist.WatermarkList[uint64] // wakes the streams
	slots    chan struct{}
	maxWait  time.Duration // for a slot; no list counts the callers that wait
	maxSize  int           // of a row; a larger one would break every stream, and could never leave the log

	mu  sync.Mutex
	log []row // the first has index 1
}

func newPrimary(quorum waitlist.Quorum, limit, maxSize int, maxWait time.Duration) (*primary, error) {
	if limit < 1 || maxWait <= 0 {
		return nil, errors.New("limit and maxWait must be positive")
	}
	p := &primary{
		commits:  waitlist.NewWatermarkList(uint64(0), waitlist.Options{Name: "commits"}),
		appended: waitlist.NewWatermarkList(uint64(0), waitlist.Options{Name: "longpoll"}), // the alerts ignore this name
		slots:    make(chan struct{}, limit),
		maxWait:  maxWait,
		maxSize:  maxSize,
	}
	p.commits.Appended(0)
	if _, err := p.commits.SetQuorum(quorum, nil); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *primary) write(ctx context.Context, r row) error {
	if r.size() > p.maxSize {
		return fmt.Errorf("row of %d bytes is over the limit of %d", r.size(), p.maxSize)
	}
	if ctx.Err() != nil { // select would choose at random
		return context.Cause(ctx)
	}
	select {
	case p.slots <- struct{}{}:
	case <-time.After(p.maxWait):
		return errNoSlot
	case <-ctx.Done():
		return context.Cause(ctx) // not in the log
	}
	result := make(chan error, 1)
	end := func(err error) {
		<-p.slots
		result <- err
	}
	if err := p.append(r, end); err != nil {
		end(err) // not in the log
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx) // the entry may still commit
	}
}

func (p *primary) append(r row, end func(error)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	index := uint64(len(p.log)) + 1
	err := p.commits.Add(index, func(out waitlist.Outcome[uint64]) { end(out.Err) }, waitlist.Timeout(waitlist.Forever))
	if err != nil {
		return err
	}
	p.log = append(p.log, r)
	p.commits.Appended(index)
	p.appended.Advance(index)
	return nil
}

// entry waits until the log has the index.
func (p *primary) entry(ctx context.Context, index uint64) (row, error) {
	if _, err := p.appended.Wait(ctx, index, waitlist.Timeout(waitlist.Forever)); err != nil {
		return row{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log[index-1], nil
}
