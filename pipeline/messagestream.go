package pipeline

import (
	"context"
	"fmt"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/congestion"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// messageStream is the stream of a Run. It moves messages from an outbox to a Conn, as fast as the
// window allows.
type messageStream[M any] struct {
	conn   Conn[M]
	outbox seam.Outbox
	window *window
	shed   *shedder // nil without MaxQueueTime
}

func newMessageStream[M any](conn Conn[M], outbox seam.Outbox, link *link.Link,
	stats func() waitlist.Stats, opts Options, control *congestion.Controller) *messageStream[M] {
	s := &messageStream[M]{conn: conn, outbox: outbox, window: newWindow(opts.MaxInFlight, control)}
	if opts.MaxQueueTime > 0 {
		s.shed = newShedder(opts.MaxQueueTime, outbox, s.window, link, stats)
	}
	return s
}

func (s *messageStream[M]) send(ctx context.Context) (more bool, err error) {
	room := s.window.awaitRoom(ctx)
	if room == 0 {
		return false, nil
	}
	batch := seam.NextBatch[M](ctx, s.outbox, room)
	if batch == nil {
		s.window.awaitEmpty(ctx)
		return false, nil
	}
	s.window.beginSend(len(batch))
	if s.shed != nil {
		signal(s.shed.resumed)
	}
	if err := s.conn.Send(batch); err != nil {
		return false, fmt.Errorf("send: %w", err)
	}
	s.window.endSend()
	return true, nil
}

func (s *messageStream[M]) receive() error {
	answered, err := s.conn.Recv()
	if err != nil {
		return err
	}
	s.window.received(answered)
	return nil
}

func (s *messageStream[M]) close() {
	s.outbox.Close()
	_ = s.conn.Close()
}

func (s *messageStream[M]) traffic() link.Traffic  { return s.window.traffic() }
func (s *messageStream[M]) backlog() sendq.Backlog { return s.outbox.Backlog() }
func (s *messageStream[M]) shedder() *shedder      { return s.shed }
func (s *messageStream[M]) learner() bool          { return false }

func (s *messageStream[M]) unconfirmed() string {
	return fmt.Sprint(s.traffic().InFlight(), " or more messages")
}
