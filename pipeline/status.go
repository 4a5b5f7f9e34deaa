package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// ConnErr returns nil if a [Run] of l has an open connection to peer. Otherwise its error matches
// the cause of the last failure, or says that no dial has returned yet, or that there is no Run.
// ConnErr fails no request. For the readiness check of a whole node, use [Peers.Ready], which also
// notices a peer that has stalled.
//
// The host of a frozen peer still accepts connections. For ConnErr to notice such a peer, dial must
// make a round trip.
func ConnErr[K comparable](l *waitlist.WaitingList[K], peer waitlist.PeerID) error {
	cause := linkFault(seam.SenderOf(l).Links(), peer, func(s link.Status) bool { return s.Open })
	if cause == nil {
		return nil
	}
	return fmt.Errorf("pipeline: no connection to peer %s: %w", peerNames(l)(peer), cause)
}

// linkFault returns nil if any link to peer is good enough, and otherwise the most telling cause.
func linkFault(links *link.Table, peer waitlist.PeerID, good func(link.Status) bool) error {
	cause := errNoRun
	for _, s := range links.Of(uint64(peer)) {
		if good(s) {
			return nil
		}
		if cause == errNoRun || cause == link.ErrFirstDial {
			cause = s.Fault
		}
	}
	return cause
}

var errNoRun = errors.New("it has no Run")

// status publishes the health of a Run in the list's record of it, and in the log. Its calls do not
// overlap.
type status struct {
	health link.Health
	link   *link.Link
	logger *slog.Logger // may be nil
	list   string
	peer   func() string // a name may be registered after Run has started
}

// namedList is a list of either kind.
type namedList interface{ Name() string }

func newStatus(l namedList, links *link.Table, peer waitlist.PeerID, h link.Health, logger *slog.Logger) *status {
	return &status{
		health: h,
		link:   links.Add(uint64(peer), h.Status),
		logger: logger,
		list:   l.Name(),
		peer:   func() string { return peerNames(l)(peer) },
	}
}

// publish publishes the status of a Run that has no connection.
func (s *status) publish() { s.link.SetStatus(s.health.Status) }

// publishOpen publishes the status of an open connection, whose present traffic read returns.
func (s *status) publishOpen(read func() link.Traffic) {
	s.link.SetStatus(s.health.OpenStatus(read))
}

func (s *status) log(ctx context.Context, lines ...link.Line) {
	for _, l := range lines {
		attrs := []slog.Attr{slog.String("list", s.list), slog.String("peer", s.peer())}
		if l.Failures > 0 {
			attrs = append(attrs, slog.Int("failures", l.Failures))
		}
		if l.Err != nil {
			attrs = append(attrs, slog.Any("err", l.Err))
		}
		cmp.Or(s.logger, slog.Default()).LogAttrs(ctx, l.Level, "pipeline: "+l.Msg, attrs...)
	}
}

// peerNames returns the function that names the peers of a list in errors and in the log.
func peerNames(l namedList) func(waitlist.PeerID) string {
	name := seam.PeerName(l)
	return func(peer waitlist.PeerID) string {
		if name == nil {
			return strconv.FormatUint(uint64(peer), 10)
		}
		return name(uint64(peer))
	}
}
