package recipes

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// The functions of this file are shown in docs/logs.md.

type logTransport interface {
	dial(ctx context.Context, follower string) (followerConn, error)
	sendSnapshot(ctx context.Context, follower string) error // unless the follower needs none
}

func startLog(storage logStorage, transport logTransport) (*primary, error) {
	names := waitlist.NewRoster("a", "b", "c")
	p, err := newPrimary(storage, primaryConfig{
		self:    names.ID("a"),
		quorum:  waitlist.Majority(names.IDs("a", "b", "c")...),
		limit:   1250,                   // for 10,000 writes a second,
		maxWait: 100 * time.Millisecond, // with a deadline of one second
		maxSize: 1 << 20,
		list:    waitlist.Options{Name: "log", PeerName: names.Label},
	})
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"b", "c"} {
		dial := func(ctx context.Context) (followerConn, error) { return transport.dial(ctx, name) }
		restore := func(ctx context.Context) {
			if err := transport.sendSnapshot(ctx, name); err != nil {
				slog.Error("snapshot failed", "follower", name, "err", err)
			}
		}
		p.addFollower(names.ID(name), dial, restore)
	}
	return p, nil
}

func appendRow(ctx context.Context, p *primary, r row) (httpStatus int) {
	_, err := p.write(ctx, r)
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, waitlist.ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, waitlist.ErrNotParked):
		return http.StatusServiceUnavailable // not in the log, so a retry is safe
	default:
		return http.StatusInternalServerError // it may still commit
	}
}

func restartLog(ctx context.Context, storage logStorage, transport logTransport) (*primary, error) {
	inherited := storage.Last()
	p, err := startLog(storage, transport)
	if err != nil {
		return nil, err
	}
	if _, err := p.commits.Wait(ctx, inherited, waitlist.Timeout(waitlist.Forever)); err != nil {
		return nil, errors.Join(err, p.stop(ctx))
	}
	return p, nil
}

type clusterTransport struct{ *logCluster }

func (c clusterTransport) dial(ctx context.Context, follower string) (followerConn, error) {
	return c.hosts[follower].dial(ctx)
}

func (c clusterTransport) sendSnapshot(_ context.Context, follower string) error {
	c.disks[follower].replace(c.disks["a"].durable()[:c.disks["a"].compacted])
	return nil
}

func TestPrimary_AsTheDocsUseIt(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c := newLogCluster(w, 0)
		p, err := startLog(c.disks["a"], clusterTransport{c})
		require.NoError(c, err)
		assert.Equal(c, http.StatusOK, appendRow(c.ctx, p, c.newRow()))
		assert.Equal(c, http.StatusRequestEntityTooLarge, appendRow(c.ctx, p, row{value: string(make([]byte, 1<<20))}))
		require.NoError(c, stopWithin(p, recovery))
		assert.Equal(c, http.StatusServiceUnavailable, appendRow(c.ctx, p, c.newRow()))

		c.killFollowers()
		c.disks["a"].compacted = 1
		c.disks["c"].replace(nil)
		ctx, cancel := context.WithTimeout(c.ctx, timeout)
		defer cancel()
		_, err = restartLog(ctx, c.disks["a"], clusterTransport{c})
		require.ErrorIs(c, err, context.DeadlineExceeded)

		c.hosts["c"].start(c.disks["c"])
		p, err = restartLog(c.ctx, c.disks["a"], clusterTransport{c})
		require.NoError(c, err)
		assert.EqualValues(c, 1, p.commits.Watermark())

		c.hosts["c"].kill()
		ctx, cancel = context.WithTimeout(c.ctx, timeout)
		defer cancel()
		assert.Equal(c, http.StatusInternalServerError, appendRow(ctx, p, c.newRow()))
		assert.Error(c, stopWithin(p, timeout))
	})
}
