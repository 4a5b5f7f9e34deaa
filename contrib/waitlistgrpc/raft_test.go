package waitlistgrpc_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/raftwait"
)

// raftWrite is a write to a log of raftwait, and all that can end it.
type raftWrite struct {
	log    *raftwait.Log[int]
	clock  *waitlist.FakeClock
	cancel context.CancelFunc
	id     uint64
}

func TestStatus_ErrorsOfRaftwait(t *testing.T) {
	// The scene's event happens while a write is parked. The error is that of this write, or of a
	// second write that follows the event.
	loseLeader := func(w raftWrite) { w.log.Observe(raftwait.State{Term: 1}) }
	closeLog := func(w raftWrite) { w.log.Close() }
	for name, scene := range map[string]struct {
		event   func(raftWrite)
		second  bool
		code    codes.Code
		http    int
		inNoLog bool
	}{
		"ErrFull":            {func(raftWrite) {}, true, codes.ResourceExhausted, 503, true},
		"ErrNoLeader":        {loseLeader, true, codes.Unavailable, 503, true},
		"ErrLeaderChanged":   {loseLeader, false, codes.Unavailable, 503, false},
		"closed before":      {closeLog, true, codes.Unavailable, 503, true},
		"closed meanwhile":   {closeLog, false, codes.Unavailable, 503, false},
		"Raft has refused":   {func(w raftWrite) { w.log.Drop(w.id, errPlain) }, false, codes.Unavailable, 503, true},
		"ErrTooLarge":        {func(w raftWrite) { w.log.Drop(w.id, waitlist.ErrTooLarge) }, false, codes.InvalidArgument, 413, true},
		"ErrTimeout":         {func(w raftWrite) { w.clock.Advance(time.Hour) }, false, codes.DeadlineExceeded, 504, false},
		"canceled before":    {func(w raftWrite) { w.cancel() }, true, codes.Canceled, 503, true},
		"canceled meanwhile": {func(w raftWrite) { w.cancel() }, false, codes.Canceled, 503, false},
	} {
		t.Run(name, func(t *testing.T) {
			clock := waitlist.NewFakeClock(time.Unix(0, 0))
			host := raftwait.NewHost[int](raftwait.Options{MaxWrites: 1, Clock: clock})
			defer host.Close()
			log := host.Open("log", 1, 1)
			log.Observe(raftwait.State{Term: 1, Leader: 1})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			var secondErr error
			_, err := log.Propose(ctx, func(_ context.Context, id uint64) error {
				scene.event(raftWrite{log, clock, cancel, id})
				if scene.second {
					_, secondErr = log.Propose(ctx, func(context.Context, uint64) error { return errPlain })
					log.Complete(id, 0)
				}
				return nil
			})
			if scene.second {
				err = secondErr
			}
			assert.Equal(t, scene.code, status.Code(waitlistgrpc.Status(err)), "%v", err)
			assert.Equal(t, scene.http, waitlistgrpc.HTTPStatus(err))
			assert.Equal(t, scene.inNoLog, errors.Is(err, waitlist.ErrNotParked))
		})
	}
}
