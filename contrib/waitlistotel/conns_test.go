package waitlistotel_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestCollect_HasTheDeadPeerOfAnIdleListWhileItHasARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, reader := meter(t, waitlistotel.Options{})
		list := waitlist.New[int](m.Instrument(waitlist.Options{Name: "writes"}))
		waitlistotel.Watch(m, list)
		ctx, cancel := context.WithCancel(t.Context())
		refuse := func(context.Context) (pipeline.Conn[int], error) { return pipeline.Conn[int]{}, errors.New("refused") }
		go func() {
			_ = pipeline.Run(ctx, list, 3, refuse, pipeline.Options{Logger: slog.New(slog.DiscardHandler)})
		}()

		const silent = "waitlist.peer.state list=writes peer=3 state=silent"
		time.Sleep(time.Minute)
		assert.Equal(t, 1., collect(t, reader)[silent])
		cancel()
		synctest.Wait()
		assert.NotContains(t, collect(t, reader), silent)
	})
}
