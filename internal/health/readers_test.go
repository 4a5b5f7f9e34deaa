package health

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// cluster plays seeded traffic to a list, a log and a group, whose peers keep changing their behavior.
type cluster struct {
	writes *waitlist.WaitingList[int]
	log    *waitlist.WatermarkList[int]
	reads  *fanout.Group[int]
}

type behavior struct {
	latency time.Duration
	err     error
}

var behaviors = []behavior{{}, {}, {}, {}, {latency: 60 * time.Millisecond}, {latency: time.Hour}, {err: io.EOF}, {err: io.ErrShortWrite}}

func classify(err error) waitlist.Class {
	if err == io.ErrShortWrite {
		return 1
	}
	return 0
}

func (c *cluster) monitors() []*Monitor {
	return []*Monitor{NewMonitor[int](c.writes), NewMonitor[int](c.log), NewMonitor[uint64](c.reads.List())}
}

func look(monitors []*Monitor) (states []State) {
	for _, m := range monitors {
		for _, p := range reportOf(m, time.Now(), waitlist.Stats{}).Peers {
			states = append(states, p.State)
		}
	}
	return states
}

func (c *cluster) request(t *testing.T, key int, peers [3]behavior, cancelUnused bool) {
	require.NoError(t, c.writes.Add(key, waitlist.Majority(0, 1, 2), func(waitlist.Outcome[int]) {}))
	for i, p := range peers {
		if id := waitlist.PeerID(i); p.err != nil {
			c.writes.NackAs(key, id, p.err, classify(p.err))
		} else if p.latency < time.Hour {
			c.writes.Ack(key, id)
			c.log.Ack(key, id)
		}
	}
	call(t, c.reads, peers, fanout.Options[int, int]{Classify: classify, CancelUnused: cancelUnused})
}

// play returns the states after every few requests, as seen by a reader that is new each time, while others read at will.
func play(t *testing.T, seed uint64, readers int) (seen [][]State) {
	synctest.Test(t, func(t *testing.T) {
		opts := waitlist.Options{Timeout: time.Second, TrackPeers: true, Shards: 2}
		c := &cluster{waitlist.New[int](opts), waitlist.NewWatermarkList(0, opts), fanout.New[int](fanout.Config{Options: opts})}
		_, err := c.log.SetQuorum(waitlist.Majority(0, 1, 2), nil)
		require.NoError(t, err)
		all := [][]*Monitor{c.monitors()} // the first never reads but to compare
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range readers {
			monitors, rng := c.monitors(), rand.New(rand.NewPCG(seed, uint64(i+1)))
			all = append(all, monitors)
			wg.Go(func() {
				for ; ctx.Err() == nil; look(monitors) {
					time.Sleep(time.Duration(rng.Int64N(int64(3 * time.Second << i))))
				}
			})
		}

		rng := rand.New(rand.NewPCG(seed, 0))
		var peers [3]behavior
		for phase := range quick.FullOrShort(12, 3) {
			peers[rng.IntN(3)] = behaviors[rng.IntN(len(behaviors))]
			pause := []time.Duration{time.Second / 4, time.Second, 20 * time.Second}[rng.IntN(3)]
			for n := range 60 {
				jittered := peers
				for i := range jittered {
					jittered[i].latency += time.Millisecond + time.Duration(3*rng.IntN(100_000)+i) // no ties
				}
				c.request(t, 60*phase+n+1, jittered, seed%2 == 0)
				if time.Sleep(pause); n%10 == 9 {
					synctest.Wait()
					seen = append(seen, look(c.monitors()))
					for _, monitors := range all {
						assert.Equal(t, seen[len(seen)-1], look(monitors), "seed %d", seed)
					}
				}
			}
		}
		stop()
		wg.Wait()
	})
	return seen
}

func TestReaders_AllSeeTheSameStatesWheneverTheyRead(t *testing.T) {
	covered := map[State]bool{}
	for seed := range uint64(quick.FullOrShort(4, 1)) {
		alone := play(t, seed, 0)
		require.Equal(t, alone, play(t, seed, 1+int(seed)), "seed %d", seed)
		for _, states := range alone {
			for _, s := range states {
				covered[s] = true
			}
		}
	}
	require.GreaterOrEqual(t, len(covered), quick.FullOrShort(5, 3), "a full run meets all states but down")
}
