package pipeline

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// logInterval is the least time between two lines about one outage, or about a peer that lags.
const logInterval = 10 * time.Second

// reporter logs the outages of a peer: the start and the end of each, and a few lines in between. It also logs a peer that
// lags. Its calls do not overlap.
type reporter struct {
	logger *slog.Logger
	list   string
	peer   func() string // a name may be registered after Run has started

	failures            int // of the current outage
	failedLine, lagLine time.Time
	reassured           bool // the last line about lag said that the peer is sent every write
}

func newReporter[K comparable](logger *slog.Logger, l *waitlist.WaitingList[K], peer waitlist.PeerID) *reporter {
	return &reporter{logger: logger, list: l.Name(), peer: func() string { return peerNames(l)(peer) }}
}

// peerNames returns the function that names the peers of a list in errors and in the log.
func peerNames(list interface{ Name() string }) func(waitlist.PeerID) string {
	name := seam.PeerName(list)
	return func(peer waitlist.PeerID) string {
		if name == nil {
			return strconv.FormatUint(uint64(peer), 10)
		}
		return name(uint64(peer))
	}
}

// ended records the end of a dial or a connection. The last failure of a Run may have lost messages, so it always gets a line.
func (r *reporter) ended(ctx context.Context, end ending, last bool) {
	if end.proven {
		r.recovered(ctx)
	}
	if end.idle {
		r.log(ctx, slog.LevelDebug, "pipeline: idle connection closed", slog.Any("err", end.cause))
		return
	}
	if r.failures++; r.failures == 1 || last || time.Since(r.failedLine) >= logInterval {
		r.failedLine = time.Now()
		r.log(ctx, slog.LevelWarn, "pipeline: connection failed", slog.Int("failures", r.failures), slog.Any("err", end.cause))
	}
}

// recovered ends the outage, if there is one.
func (r *reporter) recovered(ctx context.Context) {
	if r.failures > 0 {
		r.log(ctx, slog.LevelInfo, "pipeline: reconnected", slog.Int("failures", r.failures))
		r.failures = 0
	}
}

// lagging logs a peer that is failing to keep up, unless it has not responded since the last such line, or that is too recent.
// A line that has become false is corrected at once, since the Run may end before the next is due.
func (r *reporter) lagging(ctx context.Context, s link.Status) (logged bool) {
	now := time.Now()
	due := now.Sub(r.lagLine) >= logInterval && s.Responded.After(r.lagLine)
	if !due && !(r.reassured && s.Misses) {
		return false
	}
	r.lagLine, r.reassured = now, !s.Misses
	if s.Misses {
		r.log(ctx, slog.LevelWarn, "pipeline: peer is lagging, and misses the writes that succeed without it")
	} else {
		r.log(ctx, slog.LevelWarn, "pipeline: peer is lagging, but is still sent every write")
	}
	return true
}

func (r *reporter) log(ctx context.Context, level slog.Level, msg string, more ...slog.Attr) {
	attrs := []slog.Attr{slog.String("list", r.list), slog.String("peer", r.peer())}
	cmp.Or(r.logger, slog.Default()).LogAttrs(ctx, level, msg, append(attrs, more...)...)
}
