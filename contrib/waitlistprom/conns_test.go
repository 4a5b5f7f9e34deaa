package waitlistprom_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/pipeline"
)

// connect runs a pipeline to a peer that needs that long for each message. With 0 the peer is dead.
func connect(ctx context.Context, list *waitlist.WaitingList[int], peer waitlist.PeerID, each time.Duration, opts pipeline.Options) {
	opts.Logger = slog.New(slog.DiscardHandler)
	_ = pipeline.Run(ctx, list, peer, func(ctx context.Context) (pipeline.Conn[int], error) {
		if each == 0 {
			return pipeline.Conn[int]{}, errOutage
		}
		socket := make(chan int, 10_000) // for all that a scene sends
		send := func(batch []int) error {
			for _, key := range batch {
				socket <- key
			}
			return nil
		}
		recv := func() (int, error) {
			select {
			case key := <-socket:
				time.Sleep(each)
				list.Ack(key, peer)
				return 1, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
		return pipeline.Conn[int]{Send: send, Recv: recv, Close: func() error { return nil }}, nil
	}, opts)
}

// A slowPeer is a list with 4 writes a second, whose third peer never keeps up with them.
type slowPeer struct {
	list    string
	tracked bool
	each    time.Duration // that the peer needs for a message
	opts    pipeline.Options
}

func (s slowPeer) start(t *testing.T, m *waitlistprom.Metrics) (stop func()) {
	list := watched[int](m, waitlist.Options{Name: s.list, TrackPeers: s.tracked, Shards: 1})
	var running sync.WaitGroup
	for i, each := range []time.Duration{ms, ms, s.each} {
		running.Go(func() { connect(t.Context(), list, waitlist.PeerID(i+1), each, s.opts) })
	}
	running.Go(func() {
		for key := range int(sceneEnds / (250 * ms)) {
			assert.NoError(t, list.Add(key, waitlist.Majority(1, 2, 3), drop, waitlist.Message(key)))
			time.Sleep(250 * ms)
		}
	})
	return func() {
		list.Close()
		running.Wait()
	}
}

func TestScrape_HasAPeerOnlyWhileItHasARun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := waitlistprom.New(waitlistprom.Options{})
		list, r := watched[int](m, waitlist.Options{Name: "writes"}), registry(t, m)
		ofPeers := func() (names []string) {
			synctest.Wait()
			families, err := r.Gather()
			require.NoError(t, err)
			for _, f := range families {
				if name, ok := strings.CutPrefix(f.GetName(), "waitlist_peer_"); ok {
					names = append(names, name)
				}
			}
			return names
		}
		ctx, cancel := context.WithCancel(t.Context())
		go connect(ctx, list, 3, 0, pipeline.Options{})
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"3:silent"}, gauged(t, r))
		assert.Equal(t, []string{"down", "lagging", "silent", "state"}, ofPeers(), "the counters need TrackPeers")
		cancel()
		assert.Empty(t, ofPeers())
	})
}
