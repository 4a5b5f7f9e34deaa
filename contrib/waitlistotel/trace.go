package waitlistotel

import (
	"context"
	"slices"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/internal/watch"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// SpanOption changes what [Traced] and [Record] report.
type SpanOption func(*span)

// WithPeerName makes events name peers by f, instead of by the list's own PeerName or their decimal
// ids.
func WithPeerName(f func(waitlist.PeerID) string) SpanOption {
	return func(s *span) { s.peerName = f }
}

// Traced wraps done in a callback that first records the request's events on the span of ctx.
// Pass it to Add in place of done. Keep the span open until then: an ended span drops events.
// You may reuse ctx and opts as soon as Traced has returned.
//
// It returns done itself if done is nil or the span is not recording.
func Traced[K comparable](ctx context.Context, done waitlist.Callback[K], opts ...SpanOption) waitlist.Callback[K] {
	if done == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return done
	}
	spanOnly := trace.ContextWithSpan(context.Background(), trace.SpanFromContext(ctx))
	ownOpts := slices.Clone(opts)
	return func(out waitlist.Outcome[K]) {
		defer done(out) // also if a name function or an error panics
		Record(spanOnly, out, ownOpts...)
	}
}

// Record adds a request's events to the span of ctx. Call it with the outcome of a Wait; for
// a callback, use [Traced].
func Record[K comparable](ctx context.Context, out waitlist.Outcome[K], opts ...SpanOption) {
	s := span{Span: trace.SpanFromContext(ctx)}
	if !s.IsRecording() {
		return
	}
	if name := seam.PeerName(out.Tally); name != nil {
		s.peerName = func(id waitlist.PeerID) string { return name(uint64(id)) }
	}
	for _, o := range opts {
		o(&s)
	}
	if out.End == 0 {
		s.event("waitlist.refused", time.Now(), s.failure(out.Err)...)
		return
	}
	// Subtracting the monotonic age keeps parked right even if the wall clock was set meanwhile.
	ended := time.Now()
	parked := ended.Add(-ended.Sub(out.Since))
	if waited, ok := seam.Waited(out); ok {
		ended = parked.Add(waited) // an executor may run this much later
	}
	s.event("waitlist.parked", parked, attribute.String("waitlist.key", safetext.Of(out.Key)))
	if peer, ok := out.Tally.Decider(); ok {
		s.event("waitlist.decided", ended, attribute.String("waitlist.peer", s.name(peer)))
	}
	s.event("waitlist.ended", ended, s.ended(out.End, out.Tally, out.Err)...)
}

// span is the span of one request.
type span struct {
	trace.Span
	peerName func(waitlist.PeerID) string
}

func (s *span) event(name string, at time.Time, attributes ...attribute.KeyValue) {
	s.AddEvent(name, trace.WithTimestamp(at), trace.WithAttributes(attributes...))
}

// ended tells how a request ended and who had answered what.
func (s *span) ended(end waitlist.End, tally waitlist.Tally, err error) []attribute.KeyValue {
	all := []attribute.KeyValue{attribute.String("waitlist.end", watch.EndLabel(end))}
	peers := func(key string, names []string) {
		if len(names) > 0 {
			all = append(all, attribute.StringSlice(key, names))
		}
	}
	var acked, refused, missing []string
	for peer := range tally.Acked() {
		acked = append(acked, s.name(peer))
	}
	for peer := range tally.Refused() {
		refused = append(refused, s.name(peer))
	}
	for peer := range tally.Missing() {
		missing = append(missing, s.name(peer))
	}
	peers("waitlist.acked", acked)
	peers("waitlist.refused", refused)
	peers("waitlist.missing", missing)
	return append(all, s.failure(err)...)
}

func (s *span) failure(err error) []attribute.KeyValue {
	if err == nil {
		return nil
	}
	return []attribute.KeyValue{attribute.String("waitlist.error", safetext.Of(err))}
}

func (s *span) name(peer waitlist.PeerID) string {
	if s.peerName == nil {
		return strconv.FormatUint(uint64(peer), 10)
	}
	return safetext.Of(s.peerName(peer))
}
