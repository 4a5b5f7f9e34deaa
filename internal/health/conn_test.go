package health

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/pipeline"
)

// restartable is peer 3 of a list. It acks each message after a millisecond, unless it is dead.
type restartable struct {
	list *waitlist.WaitingList[int]
	dead atomic.Bool
	acks atomic.Int64
}

func (r *restartable) dial(ctx context.Context) (pipeline.Conn[int], error) {
	if r.dead.Load() {
		return pipeline.Conn[int]{}, errors.New("connection refused")
	}
	socket := make(chan int, 10_000) // for all that the test sends
	send := func(batch []int) error {
		for _, key := range batch {
			socket <- key
		}
		return nil
	}
	recv := func() (int, error) {
		select {
		case key := <-socket:
			time.Sleep(time.Millisecond)
			if r.dead.Load() {
				return 0, io.ErrUnexpectedEOF
			}
			r.list.Ack(key, 3)
			r.acks.Add(1)
			return 1, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return pipeline.Conn[int]{Send: send, Recv: recv, Close: func() error { return nil }}, nil
}

func TestRestartedPeer_IsOKOnceItResponds(t *testing.T) {
	const gap = 100 * time.Millisecond // between writes
	for _, track := range []bool{false, true} {
		for _, outage := range []time.Duration{12 * time.Second, 21 * time.Second, time.Minute} {
			bubble.Test(t, func(t *testing.T) {
				list := waitlist.New[int](waitlist.Options{TrackPeers: track, Shards: 1})
				peer, monitor := &restartable{list: list}, NewMonitor[int](list)
				var run sync.WaitGroup
				defer run.Wait()
				defer list.Close()
				opts := pipeline.Options{Logger: slog.New(slog.DiscardHandler)}
				run.Go(func() { _ = pipeline.Run(t.Context(), list, 3, peer.dial, opts) })

				key := 0
				writeFor := func(d time.Duration) State {
					for range d / gap {
						key++
						ignore := func(waitlist.Outcome[int]) {}
						require.NoError(t, list.Add(key, waitlist.Majority(1, 2, 3), ignore, waitlist.Message(key)))
						list.Ack(key, 1)
						list.Ack(key, 2)
						time.Sleep(gap)
					}
					synctest.Wait()
					peers := monitor.Check(time.Now(), list.Stats()).Peers
					return peers[len(peers)-1].State
				}
				require.Equal(t, OK, writeFor(10*time.Second))
				peer.dead.Store(true)
				require.Equal(t, Silent, writeFor(outage))

				peer.dead.Store(false)
				for before := peer.acks.Load(); peer.acks.Load() == before; {
					writeFor(gap)
				}
				writeFor(time.Second) // a Run looks at its connection once a second
				for i := range 400 {
					require.Equal(t, OK, writeFor(gap), "TrackPeers %v, outage of %v, write %d", track, outage, i)
				}
			})
		}
	}
}
