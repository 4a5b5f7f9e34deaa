package recipes

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// primary appends with backpressure. Appending and then calling Wait gives none: Capacity rejects the request, but its
// entry is already in the log. So a write takes a slot first, and holds it until the entry commits, even if the caller
// has left. No list counts the callers that wait for a slot. If you export metrics of appended, put "longpoll" in its
// name, which the alerts ignore.
//
// It covers one term of one primary. Across elections or restarts, add the checks of type term, and have backups drop
// the entries that the new primary lacks. To stop, shut down commits, then cancel the streams, and close appended last:
// pending writes need both to commit.
type primary struct {
	commits  *waitlist.WatermarkList[uint64] // starts at 0, with SetQuorum and Appended(0) called
	appended *waitlist.WatermarkList[uint64] // starts at 0; wakes the streams
	slots    chan struct{}                   // buffered: the limit on uncommitted entries

	mu  sync.Mutex
	log []row // the first has index 1
}

func (p *primary) write(ctx context.Context, r row) error {
	if ctx.Err() != nil { // select would choose at random
		return context.Cause(ctx)
	}
	select {
	case p.slots <- struct{}{}:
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

// stream ends with the context that it was dialed with, as in gRPC.
type stream interface {
	Send(index uint64, r row) error   // the backup must skip an index that it already has
	Recv() (stored uint64, err error) // the backup's last durable index: once on connecting, then as it grows
}

var errDiverged = errors.New("backup has lost entries, or has some that the primary lacks")

// replicate runs until ctx ends or the backup has diverged. Run it for each member of the quorum, including the
// primary's own disk. A broken stream fails no request: the next one resumes from the durable index that the backup
// reports, which also replaces any lost acks. Enable the transport's keepalive, so that a dead connection breaks.
//
// After errDiverged, the backup's old acks count for entries that it has lost. So first give it a new PeerID, then swap
// the ids in one SetQuorum, and then rebuild it. Do not remove it and add it later: the smaller quorum would commit
// what too few peers hold.
func replicate(ctx context.Context, p *primary, backup waitlist.PeerID, dial func(context.Context) (stream, error), log *slog.Logger) error {
	const minBackoff, maxBackoff = 50 * time.Millisecond, 2 * time.Second
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		before, _ := p.commits.Match(backup)
		err := streamLog(ctx, p, backup, dial)
		if errors.Is(err, errDiverged) {
			return err
		}
		log.Info("replication stream ended", "backup", backup, "err", err)
		if after, _ := p.commits.Match(backup); after > before {
			backoff = minBackoff // only on progress: a broken backup may still accept connections
		}
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// streamLog serves one connection. It waits for its sender, so two connections never overlap.
func streamLog(ctx context.Context, p *primary, backup waitlist.PeerID, dial func(context.Context) (stream, error)) error {
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s, err := dial(ctx)
	if err != nil {
		return err
	}
	for first := true; ; first = false {
		stored, err := s.Recv()
		if err != nil {
			return errors.Join(err, context.Cause(ctx))
		}
		if match, _ := p.commits.Match(backup); stored < match {
			return errDiverged
		}
		switch p.commits.Ack(stored, backup) {
		case waitlist.AckBeyond:
			return errDiverged
		case waitlist.AckNotMember: // the ack is lost, and only a new connection repeats it
			return errors.New("backup is not in the quorum")
		}
		if first {
			sender.Go(func() { cancel(sendFrom(ctx, p, s, stored+1)) })
		}
	}
}

func sendFrom(ctx context.Context, p *primary, s stream, index uint64) error {
	for ; ; index++ {
		r, err := p.entry(ctx, index)
		if err != nil {
			return err
		}
		if err := s.Send(index, r); err != nil {
			return err
		}
	}
}
