package debug

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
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

func TestFanout_ShowsErrorsThatBlameTheRequestWhileTheyAreRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("reads", g.List()))
		read := func(err error) {
			for range 100 {
				_, _ = fanout.Call(t.Context(), g, []string{"fra", "ams", "lon"},
					func(context.Context, string) (int, error) { return 0, err },
					fanout.Options[string, int]{Classify: func(error) waitlist.Class { return 1 }})
				time.Sleep(time.Second)
			}
		}
		read(errors.New("no such row"))
		require.Empty(t, getJSON(t, h, "").Unhealthy)
		for _, format := range []string{"html", "text", "json"} {
			require.Contains(t, get(t, h, "?format="+format).Body.String(), "of recent responses blame the request: no such row")
		}
		read(nil)
		require.NotContains(t, get(t, h, "?format=text").Body.String(), "no such row")
	})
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

// failLon makes n calls, which lon fails with err unless that is nil.
func failLon(t *testing.T, g *fanout.Group[string], n int, err error) {
	for range n {
		_, failure := fanout.Call(t.Context(), g, []string{"ams", "fra", "lon"}, func(_ context.Context, peer string) (int, error) {
			if peer == "lon" {
				return 0, err
			}
			return 0, nil
		}, fanout.Options[string, int]{})
		require.NoError(t, failure)
		synctest.Wait()
	}
}

// A far peer never succeeds under CancelUnused, so only its canceled RPCs lie between its errors.
func TestFanout_ErrorsBetweenCanceledRPCsAreNoStreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("reads", g.List()))
		failLon(t, g, 10, errors.New("refused"))
		require.Contains(t, get(t, h, "?format=text").Body.String(), "lon is failing")

		time.Sleep(2 * time.Minute)
		_, err := fanout.Call(t.Context(), g, []string{"ams", "lon"}, func(ctx context.Context, peer string) (int, error) {
			if peer == "lon" {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		}, fanout.Options[string, int]{Need: 1, CancelUnused: true})
		require.NoError(t, err)
		synctest.Wait()
		require.NotContains(t, get(t, h, "?format=text").Body.String(), "lon is failing")
		failLon(t, g, 1, errors.New("reset"))
		require.NotContains(t, get(t, h, "?format=text").Body.String(), "lon is failing")
	})
}

func TestFanout_ALongHealthyPastDoesNotHideARecentFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("reads", g.List()))
		opening := func() string {
			line, _, _ := strings.Cut(get(t, h, "?format=text").Body.String(), "\n")
			return line
		}
		failLon(t, g, quick.FullOrShort(500, 50), nil)
		time.Sleep(time.Hour)
		failLon(t, g, 10, errors.New("refused"))
		failLon(t, g, 1, nil)
		require.Equal(t, "lon is failing in reads: 10 of 11 recent requests failed; last error: refused", opening())

		failLon(t, g, 500, nil)
		time.Sleep(time.Second)
		failLon(t, g, 10, errors.New("refused"))
		require.Equal(t, "lon is failing in reads: 20 of 521 recent requests failed; last error: refused", opening())
	})
}

type errorFunc func() string

func (f errorFunc) Error() string { return f() }

func TestFanout_AHostileLastErrorIsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("reads", g.List()))
		for _, err := range []error{
			errors.New("<script>\x1b[2J\xff" + strings.Repeat("x", quick.FullOrShort(1<<20, 1<<16))),
			(*nilError)(nil),
			errorFunc(func() string { panic("<script>") }),
			errorFunc(func() string { g.Stats(); g.List().Stats(); return "takes the locks" }),
		} {
			failLon(t, g, 5, err)
			require.NotEmpty(t, getJSON(t, h, "").Unhealthy[0].LastError)
			html, text := get(t, h, "?format=html").Body.String(), get(t, h, "?format=text").Body.String()
			require.NotContains(t, html, "<script>")
			require.NotContains(t, text, "\x1b")
			require.Less(t, len(html)+len(text), 50_000)
		}
	})
}

func TestFanout_AFirstLoadLongAfterARestartFindsItOK(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("reads", g.List()))
		perMinute := quick.FullOrShort(60, 12)
		for _, err := range slices.Concat(slices.Repeat([]error{errors.New("refused")}, perMinute), make([]error, 13*perMinute)) {
			failLon(t, g, 1, err)
			time.Sleep(time.Minute / time.Duration(perMinute))
		}
		require.Empty(t, getJSON(t, h, "").Unhealthy)
	})
}

func TestFanout_ThePageSaysWhyAPeerStandsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := Handler(List("writes", g.List()))
		for range 20 {
			_, err := fanout.Call(t.Context(), g, []string{"ams", "fra", "lon"}, func(_ context.Context, peer string) (int, error) {
				if peer == "fra" {
					return 0, errors.New("disk full")
				}
				time.Sleep(map[string]time.Duration{"ams": 2 * time.Millisecond, "lon": 80 * time.Millisecond}[peer])
				return 0, nil
			}, fanout.Options[string, int]{Classify: func(error) waitlist.Class { return 1 }})
			require.NoError(t, err)
		}
		page := get(t, h, "?format=text").Body.String()
		require.Contains(t, page, "fra is failing in writes: 100 % of recent requests failed, far more than on the best peer; last error: disk full")
		require.Contains(t, page, "lon is slow in writes: responds in 80 ms, other peers in 2.0 ms; not seen much faster")
	})
}

func TestFanout_EachKindOfItemErrorKeepsItsOwnLast(t *testing.T) {
	notFound, badDisk := fanout.Result[int]{Err: errors.New("not found")}, fanout.Result[int]{Err: errors.New("bad disk")}
	opts := fanout.GatherOptions[string, int]{Classify: func(err error) waitlist.Class {
		if err == notFound.Err {
			return 1
		}
		return 0
	}}
	for _, results := range [][]fanout.Result[int]{{notFound, badDisk}, {badDisk, notFound}} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
			defer g.List().Close()
			h := Handler(List("reads", g.List()))
			for range 100 {
				_, _ = fanout.Gather(t.Context(), g, 2, func(int) ([]string, int, error) { return []string{"lon"}, 0, nil },
					func(context.Context, string, []int) ([]fanout.Result[int], error) { return results, nil }, opts)
				time.Sleep(time.Second)
			}
			page := get(t, h, "?format=text").Body.String()
			require.Contains(t, page, "blame the request: not found")
			require.Contains(t, page, "last error: bad disk")
		})
	}
}
