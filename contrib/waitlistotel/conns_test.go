package waitlistotel_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestCollect_HasTheDeadPeerOfAnIdleListWhileItHasARun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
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

func TestCollect_HasTheFollowersOfAnIdleLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, reader := meter(t, waitlistotel.Options{})
		log := waitlist.NewWatermarkList(0, m.Instrument(waitlist.Options{Name: "log"}))
		defer log.Close()
		waitlistotel.Watch(m, log)
		_, err := log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
		require.NoError(t, err)
		log.Appended(0)
		log.Ack(0, 1)

		// 2 works, 3 has diverged, and the learner 4 is dead.
		for peer, fault := range map[waitlist.PeerID]error{2: nil, 3: pipeline.ErrDiverged, 4: errors.New("refused")} {
			dial := func(context.Context) (pipeline.LogConn[int], error) { return idleFollower(), fault }
			go func() {
				_ = pipeline.RunLog(t.Context(), log, peer, dial, pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)})
			}()
		}
		time.Sleep(time.Minute)
		assert.Subset(t, collect(t, reader), map[string]float64{
			"waitlist.peer.state list=log peer=2 state=ok":     1,
			"waitlist.peer.state list=log peer=3 state=silent": 1,
			"waitlist.peer.state list=log peer=4 state=silent": 1,
			"waitlist.peer.in_quorum list=log peer=3":          1,
			"waitlist.peer.in_quorum list=log peer=4":          0,
			"waitlist.quorum.at_risk list=log":                 1,
		})
	})
}

// idleFollower is the connection of a follower that reports an empty log, and then nothing.
func idleFollower() pipeline.LogConn[int] {
	reports := make(chan int, 1)
	reports <- 0
	return pipeline.LogConn[int]{
		Send: func(_, last int) (int, error) { return last, nil },
		Recv: func() (int, error) {
			stored, open := <-reports
			if !open {
				return 0, io.EOF
			}
			return stored, nil
		},
		Close: func() error { close(reports); return nil },
	}
}
