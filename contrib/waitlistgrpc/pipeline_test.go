package waitlistgrpc_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// writer sends writes through package pipeline to hosts that echo them, and needs a majority.
type writer struct {
	t        *testing.T
	list     *waitlist.WaitingList[uint64]
	majority waitlist.Quorum
	lastID   atomic.Uint64
}

const stallTimeout = time.Second

func startWriter(t *testing.T, writeTimeout time.Duration, hosts ...*host) *writer {
	w := &writer{t: t, list: waitlist.New[uint64](waitlist.Options{Timeout: writeTimeout})}
	opts := pipeline.Options{Timeout: stallTimeout, Logger: slog.New(slog.DiscardHandler)}
	var members []waitlist.PeerID
	var runs sync.WaitGroup
	t.Cleanup(runs.Wait)
	for i, h := range hosts {
		peer := waitlist.PeerID(i + 1)
		members = append(members, peer)
		runs.Go(func() { pipeline.Run(t.Context(), w.list, peer, w.dialer(peer, h), opts) })
	}
	w.majority = waitlist.Majority(members...)
	synctest.Wait()
	return w
}

func (w *writer) dialer(peer waitlist.PeerID, h *host) func(context.Context) (pipeline.Conn[*request], error) {
	return func(ctx context.Context) (pipeline.Conn[*request], error) {
		stream, hangUp, err := h.dial(ctx)
		return pipeline.Conn[*request]{
			Send: func(batch []*request) error {
				for _, r := range batch {
					if err := stream.Send(r); err != nil {
						return err
					}
				}
				return nil
			},
			Recv: func() (int, error) {
				r, err := stream.Recv()
				if err != nil {
					return 0, err
				}
				w.list.Ack(binary.BigEndian.Uint64(r.GetPayload().GetBody()), peer)
				return 1, nil
			},
			Close: hangUp,
		}, err
	}
}

// write sends a write of at least 8 bytes, which must succeed.
func (w *writer) write(size int) {
	id, body := w.lastID.Add(1), make([]byte, size)
	binary.BigEndian.PutUint64(body, id)
	_, err := w.list.Wait(context.Background(), id, w.majority, nil, waitlist.SizedMessage(withBody(body), size))
	assert.NoError(w.t, err)
}

// underLoad makes 50 writes a second while during runs.
func (w *writer) underLoad(during func()) {
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, stop := context.WithCancel(w.t.Context())
	defer stop()
	writes.Go(func() {
		for ctx.Err() == nil {
			writes.Go(func() { w.write(8) })
			time.Sleep(20 * time.Millisecond)
		}
	})
	during()
}

func startHosts(t *testing.T, n int, opts ...grpc.ServerOption) (hosts []*host) {
	for range n {
		hosts = append(hosts, startHost(t, echo, opts...))
	}
	return hosts
}

func TestPipeline_RollingRestartFailsNoWrite(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		hosts := startHosts(t, 3)
		startWriter(t, time.Second, hosts...).underLoad(func() {
			for _, h := range hosts {
				_, err := h.shutdown(time.Second)
				assert.NoError(t, err)
				time.Sleep(2 * time.Second)
				h.start()
				time.Sleep(2 * time.Second) // for the writer to find the new server
			}
		})
		for _, h := range hosts {
			assert.EqualValues(t, 2, h.streams.Load())
		}
	})
}

func TestPipeline_MaxConnectionAgeFailsNoWrite(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint("replicas=", replicas), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				hosts := startHosts(t, replicas, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 2 * time.Second}))
				startWriter(t, time.Second, hosts...).underLoad(func() { time.Sleep(9 * time.Second) })
				for _, h := range hosts {
					assert.InDelta(t, 4.5, h.streams.Load(), 0.5) // gRPC varies the age by 10%
				}
			})
		})
	}
}

func TestPipeline_DeadSocketIsReplacedAfterOneTimeout(t *testing.T) {
	wideWindows := []grpc.ServerOption{grpc.InitialWindowSize(16 << 20), grpc.InitialConnWindowSize(16 << 20)}
	for name, c := range map[string]struct {
		size int
		opts []grpc.ServerOption
	}{
		"blocked in Recv":       {8, nil},
		"blocked in Send":       {256 << 10, nil},
		"blocked in the socket": {256 << 10, wideWindows},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				h := startHost(t, echo, c.opts...)
				w := startWriter(t, time.Minute, h)
				h.FreezeExisting()
				start := time.Now()
				var writes sync.WaitGroup
				for range 8 {
					writes.Go(func() { w.write(c.size) })
				}
				writes.Wait()
				assert.Less(t, time.Since(start), 3*stallTimeout/2)
			})
		})
	}
}

func TestPipeline_FrozenPeerThatAcceptsConnectionsIsNotConnected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		w := startWriter(t, time.Second, h)
		require.NoError(t, pipeline.ConnErr(w.list, 1))
		h.Freeze()
		time.Sleep(30 * time.Second)
		for range 30 {
			require.ErrorContains(t, pipeline.ConnErr(w.list, 1), "timed out")
			time.Sleep(time.Second)
		}
		h.Thaw()
		time.Sleep(3 * time.Second)
		assert.NoError(t, pipeline.ConnErr(w.list, 1))
	})
}

func TestPipeline_ProxyInFrontOfADeadServerFailsNoWriteAndIsDialedWithBackoff(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		backend := startHost(t, echo)
		proxy := startGRPCProxy(t, backend)
		startWriter(t, time.Minute, proxy).underLoad(func() {
			backend.server.Stop()
			time.Sleep(10 * time.Second)
			assert.Less(t, proxy.streams.Load(), int64(25))
			backend.start()
		})
	})
}
