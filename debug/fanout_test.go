package debug

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestFanout_NamesAHungPeerAndNoHealthyOne(t *testing.T) {
	type options = fanout.Options[string, int]
	for name, c := range map[string]struct {
		latency time.Duration // of lon
		opts    options
		silent  bool
	}{
		"hung":            {time.Hour, options{}, true},
		"always last":     {5 * time.Millisecond, options{}, false},
		"always canceled": {5 * time.Millisecond, options{CancelUnused: true}, false},
		"never called":    {time.Hour, options{Hedge: time.Second}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: 2 * time.Second, TrackPeers: true}})
				defer g.List().Close()
				h := Handler(List("reads", g.List()))
				rpc := func(ctx context.Context, peer string) (int, error) {
					if peer == "lon" {
						select {
						case <-time.After(c.latency):
						case <-ctx.Done():
						}
					}
					return 0, ctx.Err()
				}
				for range 50 {
					_, err := fanout.Call(t.Context(), g, []string{"fra", "ams", "lon"}, rpc, c.opts)
					require.NoError(t, err)
					time.Sleep(100 * time.Millisecond)
				}
				if !c.silent {
					require.Empty(t, getJSON(t, h, "").Unhealthy)
					return
				}
				require.Contains(t, get(t, h, "?format=text").Body.String(), "lon is silent in reads: no response to 50 requests")
			})
		})
	}
}

func TestFanout_PageWideNamesDoNotBlameAHealthyPeer(t *testing.T) {
	g := fanout.New[string](fanout.Config{})
	g.List().PeerDown(g.Roster().ID("lon"), nil)
	names := Names(waitlist.NewRoster("fra", "lon").Name)
	var r Registry
	r.Add(List("reads", g.List()))
	r.Add(names)

	require.Equal(t, "lon", getJSON(t, &r, "").Unhealthy[0].Name)
	require.Equal(t, "lon", getJSON(t, Handler(List("reads", g.List()), names), "").Unhealthy[0].Name)
	require.Equal(t, "fra", getJSON(t, Handler(List("reads", g.List(), names)), "").Unhealthy[0].Name, "the list's setting wins")
}
