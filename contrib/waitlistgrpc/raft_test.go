package waitlistgrpc_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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

// A handler makes these errors itself, before it calls Propose.
func TestStatus_RejectionsOfARaftHandler(t *testing.T) {
	tooLarge := fmt.Errorf("%w: %w", waitlist.ErrNotParked, waitlist.ErrTooLarge)
	assert.Equal(t, codes.InvalidArgument, status.Code(waitlistgrpc.Status(tooLarge)))
	assert.Equal(t, 413, waitlistgrpc.HTTPStatus(tooLarge))

	misdirected := fmt.Errorf("%w: node 2 leads", waitlist.ErrNotParked)
	assert.Equal(t, codes.Unavailable, status.Code(waitlistgrpc.Status(misdirected)))
	assert.Equal(t, 503, waitlistgrpc.HTTPStatus(misdirected))
}

func TestStatus_HeldWriteOfRaftwaitGetsTheCodeOfItsCause(t *testing.T) {
	const timeout = 10 * time.Second
	wait := func(raftWrite) {}
	for _, scene := range []struct {
		cause    error
		event    func(raftWrite)
		deadline time.Duration
		code     codes.Code
		http     int
	}{
		{waitlist.ErrTimeout, wait, time.Hour, codes.DeadlineExceeded, 504},
		{context.DeadlineExceeded, wait, time.Second, codes.DeadlineExceeded, 504},
		{context.Canceled, func(w raftWrite) { w.cancel() }, time.Hour, codes.Canceled, 503},
		{raftwait.ErrLeaderChanged, func(w raftWrite) { w.log.Observe(raftwait.State{Term: 1}) }, time.Hour, codes.Unavailable, 503},
		{waitlist.ErrClosed, func(w raftWrite) { w.log.Close() }, time.Hour, codes.Unavailable, 503},
	} {
		t.Run(scene.cause.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := raftwait.NewHost[int](raftwait.Options{Timeout: timeout})
				defer host.Close()
				log := host.Open("log", 1, 1)
				log.Observe(raftwait.State{Term: 1, Leader: 1})
				// write starts a write that Raft never applies, and waits until it blocks.
				write := func(ctx context.Context) <-chan error {
					ended := make(chan error, 1)
					go func() {
						_, err := log.Propose(ctx, func(context.Context, uint64) error { return nil })
						ended <- err
					}()
					synctest.Wait()
					return ended
				}
				for range 100 { // these time out one after another, which jams the host
					write(t.Context())
					time.Sleep(timeout / 50)
				}
				ctx, cancel := context.WithTimeout(t.Context(), scene.deadline)
				defer cancel()
				ended := write(ctx)
				for range 100 { // the host releases these newer writes first
					write(t.Context())
				}
				scene.event(raftWrite{log: log, cancel: cancel})

				err := <-ended
				require.ErrorContains(t, err, "the write was held")
				assert.ErrorIs(t, err, waitlist.ErrNotParked)
				assert.ErrorIs(t, err, scene.cause)
				assert.Equal(t, scene.code, status.Code(waitlistgrpc.Status(err)))
				assert.Equal(t, scene.http, waitlistgrpc.HTTPStatus(err))
			})
		})
	}
}
