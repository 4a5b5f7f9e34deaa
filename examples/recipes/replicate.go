package recipes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// stream ends with the context that it was dialed with, as in gRPC.
type stream interface {
	Send(index uint64, r row) error   // the backup must skip an index that it already has
	Recv() (stored uint64, err error) // the backup's last durable index: on connecting, as it grows, and as a heartbeat
}

var (
	errDiverged = errors.New("backup has lost entries, or has some that the primary lacks")
	errSilent   = errors.New("backup is silent")
)

// replicate sends a backup the log in order and without gaps, until ctx ends or the backup has diverged. A broken stream
// fails no request: the next one resumes from the durable index that the backup reports, which also replaces lost acks.
//
// Run it for each member of the quorum, including the primary's own disk. A dial or a stream that delivers nothing for
// timeout is replaced, so the backup must report more often than that, even if it is idle.
//
// After errDiverged, the backup's old acks count for entries that it has lost. So first give it a new PeerID, then swap
// the ids in one SetQuorum, and then rebuild it. Do not remove it and add it later: the smaller quorum would commit
// what too few peers hold.
func replicate(ctx context.Context, p *primary, backup waitlist.PeerID, dial func(context.Context) (stream, error),
	timeout time.Duration, log *slog.Logger) error {
	const minBackoff, maxBackoff = 50 * time.Millisecond, 2 * time.Second
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		before, _ := p.commits.Match(backup)
		err := streamLog(ctx, p, backup, dial, timeout)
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
func streamLog(ctx context.Context, p *primary, backup waitlist.PeerID, dial func(context.Context) (stream, error), timeout time.Duration) error {
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(timeout, func() { cancel(errSilent) })
	defer silence.Stop()
	s, err := dial(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	for first := true; ; first = false {
		stored, err := s.Recv()
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		silence.Reset(timeout)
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
			sender.Go(func() {
				if err := sendFrom(ctx, p, s, stored+1); err != io.EOF { // after EOF, Recv gets the real cause
					cancel(err)
				}
			})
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
