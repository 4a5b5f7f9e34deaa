package health

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/pipeline"
)

// restartable is peer 3 of a list. It acks each message after a millisecond, unless it is dead or
// its connection has stalled.
type restartable struct {
	list    *waitlist.WaitingList[int]
	dead    atomic.Bool
	stalled atomic.Bool // until the next dial
	acks    atomic.Int64
}

// write adds a request, which peers 1 and 2 ack immediately.
func (r *restartable) write(t *testing.T, key int) {
	ignore := func(waitlist.Outcome[int]) {}
	require.NoError(t, r.list.Add(key, waitlist.Majority(1, 2, 3), ignore, waitlist.Message(key)))
	r.list.Ack(key, 1)
	r.list.Ack(key, 2)
}

func (r *restartable) dial(ctx context.Context) (pipeline.Conn[int], error) {
	if r.dead.Load() {
		return pipeline.Conn[int]{}, errors.New("connection refused")
	}
	r.stalled.Store(false)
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
			if r.stalled.Load() {
				<-ctx.Done()
				return 0, ctx.Err()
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

// writeFunc makes writes at a steady rate for d, and returns the state that peer 3 then has.
type writeFunc func(d time.Duration) State

const writeGap = time.Second / 30

// runUnderLoad runs a scene in a bubble, beside a Run for peer 3. onDial is called before each dial.
func runUnderLoad(t *testing.T, track bool, onDial func(*restartable), scene func(*testing.T, *restartable, writeFunc)) {
	bubble.Test(t, func(t *testing.T) {
		list := waitlist.New[int](waitlist.Options{TrackPeers: track, Shards: 1})
		peer, monitor := &restartable{list: list}, NewMonitor[int](list)
		dial := func(ctx context.Context) (pipeline.Conn[int], error) {
			onDial(peer)
			return peer.dial(ctx)
		}
		var run sync.WaitGroup
		defer run.Wait()
		defer list.Close()
		opts := pipeline.Options{Logger: slog.New(slog.DiscardHandler)}
		run.Go(func() { _ = pipeline.Run(t.Context(), list, 3, dial, opts) })

		key := 0
		scene(t, peer, func(d time.Duration) State {
			for range d / writeGap {
				key++
				peer.write(t, key)
				time.Sleep(writeGap)
			}
			synctest.Wait()
			peers := reportOf(monitor, time.Now(), list.Stats()).Peers
			return peers[len(peers)-1].State
		})
	})
}

func TestRecoveredPeer_IsOKOnceItResponds(t *testing.T) {
	type fault func(*testing.T, *restartable, writeFunc)
	outage := func(d time.Duration) fault {
		return func(t *testing.T, peer *restartable, writeFor writeFunc) {
			peer.dead.Store(true)
			require.Equal(t, Silent, writeFor(d))
			peer.dead.Store(false)
		}
	}
	stall := func(_ *testing.T, peer *restartable, _ writeFunc) { peer.stalled.Store(true) }
	awaitAck := func(peer *restartable, writeFor writeFunc) {
		for before := peer.acks.Load(); peer.acks.Load() == before; {
			writeFor(writeGap)
		}
	}
	twice := func(blip fault) fault {
		return func(t *testing.T, peer *restartable, writeFor writeFunc) {
			blip(t, peer, writeFor)
			awaitAck(peer, writeFor)
			writeFor(2 * time.Second)
			blip(t, peer, writeFor)
		}
	}
	faults := map[string]fault{
		"outage of 12s": outage(12 * time.Second),
		"outage of 21s": outage(21 * time.Second),
		"outage of 1m":  outage(time.Minute),
		"one stall":     stall,
		"two stalls":    twice(stall),
		"two outages":   twice(outage(6 * time.Second)),
	}
	for name, fault := range faults {
		for _, track := range []bool{false, true} {
			runUnderLoad(t, track, func(*restartable) {}, func(t *testing.T, peer *restartable, writeFor writeFunc) {
				require.Equal(t, OK, writeFor(10*time.Second))
				fault(t, peer, writeFor)
				awaitAck(peer, writeFor)
				writeFor(time.Second) // a Run looks at its connection once a second
				for i := range 400 {
					require.Equal(t, OK, writeFor(3*writeGap), "TrackPeers %v, %s, check %d", track, name, i)
				}
			})
		}
	}
}

func TestStallingPeer_IsSilentForMostOfEachStall(t *testing.T) {
	stallSoon := func(peer *restartable) { time.AfterFunc(2*time.Second, func() { peer.stalled.Store(true) }) }
	runUnderLoad(t, true, stallSoon, func(t *testing.T, _ *restartable, writeFor writeFunc) {
		writeFor(time.Minute)
		const checks = 1000
		share := map[State]float64{}
		for range checks {
			share[writeFor(6*writeGap)] += 1.0 / checks
		}
		assert.Greater(t, share[Silent], 0.7, "the share of each state: %v", share)
	})
}

// In each scene the first dial takes 50 ms, so peer 3 is never sent a write at time 0.
func TestFirstConnection_PeerIsSilentOnlyIfItIgnoresWhatItIsSent(t *testing.T) {
	const second, never = time.Second, time.Duration(0)
	type conn = pipeline.Conn[int]
	healthy := func(context.Context, *conn) error { return nil }
	slow := func(_ context.Context, c *conn) error {
		recv := c.Recv
		c.Recv = func() (int, error) { defer time.Sleep(900 * time.Millisecond); return recv() }
		return nil
	}
	frozenInDial := func(ctx context.Context, _ *conn) error { <-ctx.Done(); return ctx.Err() }
	frozen := func(_ context.Context, c *conn) error {
		c.Send = func([]int) error { return nil }
		return nil
	}
	// Package quorumrpc counts a request that hangs as answered, to make room for the next one.
	hungHandlers := func(ctx context.Context, c *conn) error {
		sent := make(chan int, 10)
		c.Send = func(batch []int) error { sent <- len(batch); return nil }
		c.Recv = func() (int, error) {
			select {
			case n := <-sent:
				return n, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
		return nil
	}
	for name, scene := range map[string]struct {
		alter    func(context.Context, *conn) error
		writes   []time.Duration
		silentAt time.Duration
	}{
		"healthy, and then idle":      {healthy, []time.Duration{0}, never},
		"healthy, with a later write": {healthy, []time.Duration{0, 0, 0, 20 * second}, never},
		"slow, with a later write":    {slow, []time.Duration{0, 0, 0, 20*second + second/2}, never},
		"frozen in the dial":          {frozenInDial, []time.Duration{0}, 4 * second},
		"frozen":                      {frozen, []time.Duration{0, 3 * second}, 10 * second},
		"frozen, and no write missed": {frozen, []time.Duration{second}, 11 * second},
		"hung handlers":               {hungHandlers, []time.Duration{0, 3 * second}, 10 * second},
	} {
		bubble.Test(t, func(t *testing.T) {
			list := waitlist.New[int](waitlist.Options{TrackPeers: true, Shards: 1})
			peer, monitor := &restartable{list: list}, NewMonitor[int](list)
			dial := func(ctx context.Context) (conn, error) {
				time.Sleep(50 * time.Millisecond)
				c, _ := peer.dial(ctx)
				err := scene.alter(ctx, &c)
				return c, err
			}
			var run sync.WaitGroup
			defer run.Wait()
			defer list.Close()
			opts := pipeline.Options{Logger: slog.New(slog.DiscardHandler)}
			run.Go(func() { _ = pipeline.Run(t.Context(), list, 3, dial, opts) })

			silentAt := never
			for now := time.Duration(0); now < 130*second && silentAt == never; now += second / 4 {
				for key, at := range scene.writes {
					if at == now {
						peer.write(t, key)
					}
				}
				synctest.Wait()
				peers := reportOf(monitor, time.Now(), list.Stats()).Peers
				if slices.ContainsFunc(peers, func(p Peer) bool { return p.State == Silent }) {
					silentAt = now
				}
				time.Sleep(second / 4)
			}
			assert.Equal(t, scene.silentAt, silentAt, name)
		})
	}
}
