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
	"github.com/waitlist-go/waitlist/internal/kit/quick"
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

func TestAlerts_OneWarningForAPeersConnection(t *testing.T) {
	quick.Long(t)
	limits := pipeline.Options{MaxInFlight: 4, MaxQueueTime: time.Second}
	for _, scene := range []struct {
		name  string
		track bool
		rate  int           // writes a second
		third time.Duration // for each message
		opts  pipeline.Options
		fired string
	}{
		{"idle", false, 0, ms, limits, ""},
		{"idle and dead", false, 0, 0, limits, "PeerSilent:3"},
		{"dead", true, 4, 0, limits, "PeerSilent:3"},
		{"at 87%", false, 4, 287 * ms, limits, "PeerLagging:3"},
		{"at 40%", true, 4, 625 * ms, pipeline.Options{}, "PeerLagging:3"},
		{"longpoll", false, 4, 625 * ms, pipeline.Options{}, ""},
	} {
		t.Run(scene.name, func(t *testing.T) {
			var input []object
			bubble.Test(t, func(t *testing.T) {
				m := waitlistprom.New(waitlistprom.Options{})
				list := watched[int](m, waitlist.Options{Name: scene.name, TrackPeers: scene.track, Shards: 1})
				var runs sync.WaitGroup
				for i, each := range []time.Duration{ms, ms, scene.third} {
					runs.Go(func() { connect(t.Context(), list, waitlist.PeerID(i+1), each, scene.opts) })
				}
				key := 0
				input = record(t, m, func(int) {
					for range 60 {
						for range scene.rate {
							key++
							require.NoError(t, list.Add(key, waitlist.Majority(1, 2, 3), drop, waitlist.Message(key)))
						}
						time.Sleep(time.Second)
					}
				})
				list.Close()
				runs.Wait()
			})
			expectAlerts(t, input, scene.fired)
		})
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
