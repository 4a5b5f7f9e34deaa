package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
)

const (
	pausePerWork     = 3               // so that catch-ups are at work for at most 25% of the time
	maxPause         = 5 * time.Second // since a page can take as long as a disk hangs
	redialTime       = 2 * time.Second // for the peers to dial a node that has started
	progressInterval = 5 * time.Second
)

// pass is the progress of one catch-up through all keys. The zero value is at the beginning.
type pass struct {
	after  []byte // the keys up to this one are done
	copied int    // the rows that were newer than the node's own
	done   bool
}

// catchUp pages through the rows of a quorum, and stores each that is newer than the node's own.
// It returns nil only once the node has synced, for every write that had succeeded before the pass
// began, that write's row or a newer one. After an error, call it again to continue the pass.
func (s *store) catchUp(ctx context.Context, p *pass) error {
	for logged := time.Now(); !p.done; {
		if err := s.copyPageAndPause(ctx, p); err != nil {
			return fmt.Errorf("catch-up after key %q: %w", p.after, err)
		}
		if !p.done && time.Since(logged) >= progressInterval {
			slog.Info("catching up", "key", p.after, "copied", p.copied)
			logged = time.Now()
		}
	}
	slog.Info("caught up", "copied", p.copied)
	return nil
}

// catchUpWithRetries makes one pass, however many attempts that takes, unless ctx ends. It
// waits before each attempt, because the node misses writes until its peers have dialed it.
func (s *store) catchUpWithRetries(ctx context.Context) {
	var p pass
	for {
		sleep(ctx, redialTime)
		err := s.catchUp(ctx, &p)
		if err == nil || ctx.Err() != nil {
			return
		}
		slog.Warn("catch-up has failed, and will continue", "err", err)
	}
}

// copyPageAndPause leaves the clients most of the capacity. The pause grows with the time that the
// page took, and thus with the load. Concurrent passes take turns.
func (s *store) copyPageAndPause(ctx context.Context, p *pass) error {
	select {
	case s.catchingUp <- struct{}{}:
		defer func() { <-s.catchingUp }()
	case <-ctx.Done():
		return ctx.Err()
	}
	start := time.Now()
	err := s.copyPage(ctx, p)
	if err == nil && !p.done {
		sleep(ctx, min(pausePerWork*time.Since(start), maxPause))
	}
	return err
}

func (s *store) copyPage(ctx context.Context, p *pass) error {
	pages, err := s.scan.Do(ctx, &kvpb.ScanRequest{After: p.after})
	if err != nil {
		return err
	}
	// The pages end at different keys. The whole quorum has been read only up to the lowest end of
	// a page that is not its replica's last.
	var lowestEnd []byte
	var keys [][]byte
	var rows []*kvpb.Row
	for name, page := range pages {
		if len(page.Keys) != len(page.Rows) || page.More && len(page.Keys) == 0 {
			return fmt.Errorf("replica %s has sent a malformed page", name)
		}
		if page.More {
			if end := page.Keys[len(page.Keys)-1]; lowestEnd == nil || bytes.Compare(end, lowestEnd) < 0 {
				lowestEnd = end
			}
		}
		if name != s.storage.id.Replica { // merge syncs the node's own rows too
			keys, rows = append(keys, page.Keys...), append(rows, page.Rows...)
		}
	}
	copied, err := s.storage.merge(keys, rows)
	if err != nil {
		return err
	}
	*p = pass{after: lowestEnd, copied: p.copied + copied, done: lowestEnd == nil}
	return nil
}

func sleep(ctx context.Context, d time.Duration) {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
}
