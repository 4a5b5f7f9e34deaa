package pipeline

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// logInterval is the least time between two lines about one outage.
const logInterval = 10 * time.Second

// reporter logs the outages of a peer: the start and the end of each, and a few lines in between. Its calls do not overlap.
type reporter struct {
	logger   *slog.Logger
	list     string
	peer     func() string // a name may be registered after Run has started
	lastLine time.Time

	// Of the current outage.
	failures int
	stalled  bool
}

func newReporter[K comparable](logger *slog.Logger, l *waitlist.WaitingList[K], peer waitlist.PeerID) *reporter {
	name := seam.PeerName(l)
	if name == nil {
		name = func(id uint64) string { return strconv.FormatUint(id, 10) }
	}
	return &reporter{logger: logger, list: l.Name(), peer: func() string { return name(uint64(peer)) }}
}

// failed records that a dial or a connection has failed. The last one of a Run may have lost messages, so it always gets a line.
func (r *reporter) failed(ctx context.Context, cause error, last bool) {
	r.failures++
	r.stalled = r.stalled || errors.Is(cause, errStalled)
	if r.failures == 1 || last || time.Since(r.lastLine) >= logInterval {
		r.log(ctx, slog.LevelWarn, "pipeline: connection failed", slog.Any("err", cause))
	}
}

// lasted records that a connection has lasted, which ends the outage. After a stall the peer must also have responded,
// since the host of a frozen process still accepts connections.
func (r *reporter) lasted(ctx context.Context, responded bool) {
	if r.failures > 0 && (responded || !r.stalled) {
		r.log(ctx, slog.LevelInfo, "pipeline: reconnected")
		r.failures, r.stalled = 0, false
	}
}

func (r *reporter) log(ctx context.Context, level slog.Level, msg string, more ...slog.Attr) {
	r.lastLine = time.Now()
	attrs := []slog.Attr{slog.String("list", r.list), slog.String("peer", r.peer()), slog.Int("failures", r.failures)}
	cmp.Or(r.logger, slog.Default()).LogAttrs(ctx, level, msg, append(attrs, more...)...)
}
