package health

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// limited is a group that has at most one RPC in flight to each peer. A peer responds after 200 ms,
// so it serves five RPCs a second.
type limited struct {
	group *fanout.Group[int]
	peers []int
	opts  fanout.Options[int, int]
	hung  int // the peer that never responds, or -1
}

func newLimited(t *testing.T, timeout time.Duration, opts fanout.Options[int, int], peers ...int) *limited {
	g := fanout.New[int](fanout.Config{Options: waitlist.Options{Timeout: timeout, TrackPeers: true, Shards: 1}, MaxInFlight: 1})
	t.Cleanup(func() { g.List().Close() })
	return &limited{group: g, peers: peers, opts: opts, hung: -1}
}

// offer starts a call at each interval, and returns the states of the peers after each second.
func (l *limited) offer(t *testing.T, interval time.Duration, seconds int) (seen [][]State) {
	ctx, hung := t.Context(), l.hung
	rpc := func(ctx context.Context, peer int) (int, error) {
		response := time.After(200 * ms)
		if peer == hung {
			response = nil
		}
		select {
		case <-response:
			return 0, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for range seconds {
		for range time.Second / interval {
			calls.Go(func() { _, _ = fanout.Call(ctx, l.group, l.peers, rpc, l.opts) })
			time.Sleep(interval)
			synctest.Wait()
		}
		seen = append(seen, look([]*Monitor{NewMonitor[uint64](l.group.List())}))
	}
	return seen
}

func TestSilent_ABusyPeerIsNotBlamedForTheCallsThatSkipIt(t *testing.T) {
	for name, opts := range map[string]fanout.Options[int, int]{
		"Hedge":    {Need: 1, Hedge: time.Second},
		"Adaptive": {Need: 1, Adaptive: true, CancelUnused: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLimited(t, 5*time.Second, opts, 0, 1, 2, 3, 4)
			for second, states := range l.offer(t, 35*ms, 15) {
				require.NotContains(t, states, Silent, "%s, second %d of the overload", name, second)
			}
			for second, states := range l.offer(t, time.Second, 30) {
				require.NotContains(t, states, Silent, "%s, second %d after the overload", name, second)
			}
		})
	}
}

// Without a timeout, the one RPC that keeps the peer busy soon leaves the peer's window.
func TestSilent_AHungPeerStaysSilentWhileCallsSkipIt(t *testing.T) {
	for _, timeout := range []time.Duration{5 * time.Second, waitlist.Forever} {
		synctest.Test(t, func(t *testing.T) {
			l := newLimited(t, timeout, fanout.Options[int, int]{}, 0, 1, 2)
			l.offer(t, time.Second, 10)
			l.hung = 2
			l.offer(t, time.Second, 15)
			for second, states := range l.offer(t, time.Second, 150) {
				require.Equal(t, []State{OK, OK, Silent}, states, "timeout %v, second %d", timeout, second)
			}
		})
	}
}

// The hung peer's canceled RPCs count as answers, but they do not excuse the calls that skip it.
func TestSilent_AnOverloadDoesNotHideAHungPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t, 5*time.Second, fanout.Options[int, int]{Need: 1, Adaptive: true, CancelUnused: true}, 0, 1, 2, 3, 4)
		l.offer(t, time.Second, 10)
		l.hung = 0
		l.offer(t, 55*ms, 11)
		for second, states := range l.offer(t, 55*ms, 30) {
			require.Equal(t, []State{Silent, OK, OK, OK, OK}, states, "second %d", second)
		}
	})
}
