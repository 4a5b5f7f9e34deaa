package pipeline_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

var errDisk = errors.New("disk has failed")

// A disk is the store of a local replica. It acks a batch at the end of the call.
type disk struct {
	node *node
	id   waitlist.PeerID

	perCall, perMessage time.Duration
	fault               atomic.Pointer[func(ctx context.Context, batch []int) error] // runs first in each call
	busy                atomic.Bool

	mu      sync.Mutex
	batches [][]int // that were stored, including empty ones
}

func (d *disk) store(ctx context.Context, batch []int) error {
	assert.False(d.node, d.busy.Swap(true), "two calls at once")
	defer d.busy.Store(false)
	if fault := d.fault.Load(); fault != nil {
		if err := (*fault)(ctx, batch); err != nil {
			return err
		}
	}
	if takes := d.perCall + time.Duration(len(batch))*d.perMessage; len(batch) > 0 && takes > 0 {
		select {
		case <-time.After(takes):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	d.mu.Lock()
	d.batches = append(d.batches, batch)
	d.mu.Unlock()
	d.node.list.AckBatch(batch, d.id)
	return nil
}

func (d *disk) inject(fault func(ctx context.Context, batch []int) error) { d.fault.Store(&fault) }
func (d *disk) repair()                                                   { d.fault.Store(nil) }

func failAlways(context.Context, []int) error { return errDisk }

// stallOnWrites passes the check of a dial.
func stallOnWrites(ctx context.Context, batch []int) error {
	if len(batch) == 0 {
		return nil
	}
	return hang(ctx)
}

func (d *disk) calls() [][]int {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.batches)
}

func (d *disk) stored() []int { return slices.Concat(d.calls()...) }

func upTo(n int) (keys []int) {
	for key := 1; key <= n; key++ {
		keys = append(keys, key)
	}
	return keys
}

func TestLocal_StoresInOrderInBatchesThatGrowFromOne(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, time.Millisecond, 0)
		n.write(waitlist.All(1), 100)
		sleep(time.Second)
		var sizes []int
		for _, batch := range d.calls() {
			sizes = append(sizes, len(batch))
		}
		assert.Equal(n, []int{0, 1, 4, 16, 64, 15}, sizes, "the dial checks the store with an empty batch")
		assert.Equal(n, upTo(100), d.stored())
	})
}

func TestLocal_BatchesGrowIfTimeoutIsTenSyncs(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{Timeout: time.Second}, func(n *node) {
		d := n.startDisk(1, time.Second/10, 0)
		n.write(waitlist.All(1), 20)
		sleep(time.Second)
		assert.True(n, slices.ContainsFunc(d.calls(), func(batch []int) bool { return len(batch) > 1 }), "no batch has grown")
	})
}

func TestLocal_MaxBatchBytesDoesNotLimitABatch(t *testing.T) {
	inNode(t, waitlist.Options{MaxBatchBytes: 10}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, time.Millisecond, 0)
		for _, key := range upTo(20) {
			require.NoError(n, n.list.Add(key, waitlist.All(1), func(waitlist.Outcome[int]) {}, waitlist.SizedMessage(key, 10)))
		}
		sleep(time.Second)
		assert.True(n, slices.ContainsFunc(d.calls(), func(batch []int) bool { return len(batch) > 1 }), "no batch has exceeded MaxBatchBytes")
	})
}

func TestLocal_SlowButSteadyStoreIsNotTakenForHung(t *testing.T) {
	for _, limit := range []time.Duration{100 * time.Millisecond, timeout, time.Hour} {
		for _, share := range []time.Duration{2, 10, 17, 100} {
			perMessage := min(limit, timeout) / share
			t.Run(fmt.Sprint(limit, perMessage), func(t *testing.T) {
				inNode(t, waitlist.Options{Timeout: waitlist.Forever}, pipeline.Options{Timeout: limit}, func(n *node) {
					d := n.startDisk(1, 0, perMessage)
					for range 20 { // short calls of one message say nothing about a large batch
						n.write(waitlist.All(1), 1)
						sleep(2 * perMessage)
					}
					n.write(waitlist.All(1), 500)
					for range 51 {
						sleep(10 * perMessage)
						require.NoError(n, n.peers.Ready(waitlist.All(1)))
					}
					assert.Equal(n, upTo(520), d.stored())
					assert.NotContains(n, fmt.Sprint(n.log.take()), "connection failed")
				})
			})
		}
	}
}

func TestLocal_StoreThatHasSlowedDownIsNotTakenForHungAtTheNextBurst(t *testing.T) {
	for _, limit := range []time.Duration{time.Second, timeout} {
		for _, share := range []time.Duration{2, 5, 17, 200} {
			perMessage := limit / share
			t.Run(fmt.Sprint(limit, perMessage), func(t *testing.T) {
				opts := pipeline.Options{Timeout: limit, Deadline: time.Second, MaxQueueTime: waitlist.Forever}
				inNode(t, waitlist.Options{Timeout: waitlist.Forever}, opts, func(n *node) {
					d := n.startDisk(1, 0, ms)
					n.write(waitlist.All(1), 1)
					sleep(time.Second)
					d.inject(func(ctx context.Context, batch []int) error {
						time.Sleep(time.Duration(len(batch)) * (perMessage - ms))
						assert.NoError(n, ctx.Err(), "a call with %d messages", len(batch))
						return nil
					})
					n.write(waitlist.All(1), 1)
					n.write(waitlist.All(1), 300) // they queue during that call
					sleep(302 * perMessage)
					assert.Equal(n, upTo(302), d.stored())
				})
			})
		}
	}
}

func TestLocal_SmallBatchDoesNotMakeTheNextWaitForSeveralSyncs(t *testing.T) {
	const sync = 150 * ms // of which a quarter of Timeout holds only 16
	inNode(t, oneSecond, paced, func(n *node) {
		d := n.startDisk(1, sync, 0)
		n.write(waitlist.All(1), 100)
		sleep(time.Second)
		n.write(waitlist.All(1), 1)
		n.write(waitlist.All(1), 200)
		sleep(2 * sync)
		assert.Equal(n, upTo(301), d.stored())
	})
}

func TestLocal_StoreThatSyncsOnceForABatchKeepsUp(t *testing.T) {
	quick.Skip(t)
	for sync, opts := range map[time.Duration]pipeline.Options{
		20 * time.Millisecond:  {MaxInFlight: 500},
		70 * time.Millisecond:  {MaxInFlight: 500, Timeout: time.Second},
		150 * time.Millisecond: {MaxInFlight: 900, Timeout: time.Second}, // three times the rate times the call
	} {
		opts.MaxQueueTime = 100 * time.Millisecond
		inNode(t, waitlist.Options{Timeout: time.Second}, opts, func(n *node) {
			n.startDisk(1, sync, 0)
			n.quorum = waitlist.All(1)
			n.offer(2000, 4*time.Second)
			r := n.offer(2000, 2*time.Second)
			assert.Zero(n, r.failed+r.rejected)
		})
	}
}

func TestLocal_LargeWindowAllowsLargeBatches(t *testing.T) {
	quick.Skip(t)
	const rate, sync = 30_000, 50 * time.Millisecond // 1,500 messages arrive during a call
	inNode(t, waitlist.Options{Timeout: time.Second}, advised(time.Second, rate), func(n *node) {
		n.startDisk(1, sync, 0)
		n.quorum = waitlist.All(1)
		r := n.offer(rate, 2*time.Second)
		assert.Zero(n, r.failed+r.rejected)
	})
}

func TestLocal_BatchesShrinkWhenTheStoreSlowsDown(t *testing.T) {
	inNode(t, waitlist.Options{Timeout: waitlist.Forever}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, 0, 0)
		d.inject(func(_ context.Context, batch []int) error {
			for _, key := range batch {
				time.Sleep(time.Duration(key) * 5 * time.Microsecond)
			}
			return nil
		})
		n.write(waitlist.All(1), 4000)
		sleep(time.Minute)
		require.Equal(n, upTo(4000), d.stored())
		calls := d.calls()
		largest := slices.MaxFunc(calls, func(a, b []int) int { return len(a) - len(b) })
		assert.Less(n, len(calls[len(calls)-2]), len(largest)/2)
	})
}

func TestLocal_StoreMayKeepItsBatchAndAppendToIt(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, time.Millisecond, 0)
		d.inject(func(_ context.Context, batch []int) error {
			_ = append(batch, -1)
			return nil
		})
		n.write(waitlist.All(1), 100)
		sleep(time.Second)
		assert.Equal(n, upTo(100), d.stored())
	})
}

func TestLocal_SlowOrFailedDiskCostsNoWriteThatThePeersCanTake(t *testing.T) {
	for name, fault := range map[string]func(context.Context, []int) error{"slow": nil, "failed": failAlways, "hung": stallOnWrites} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "hung")
			opts := pipeline.Options{MaxInFlight: 125, MaxQueueTime: 100 * time.Millisecond}
			inNode(t, waitlist.Options{Timeout: time.Second}, opts, func(n *node) {
				local := n.startDisk(1, 0, 20*time.Millisecond)
				if fault != nil {
					local.inject(fault)
				}
				n.startDisk(2, 0, time.Millisecond)
				n.startDisk(3, 0, time.Millisecond)
				n.offer(500, 3*time.Second)
				sleep(time.Second)
				assert.EqualValues(n, 1500, n.succeeded.Load())
			})
		})
	}
}

func TestLocal_OverloadedStoreServesAllThatItCan(t *testing.T) {
	const speed = 500
	for factor, peak := range map[int]int{2: 2 * speed, 5: 1.6 * speed} {
		opts := pipeline.Options{MaxInFlight: peak / 4, MaxQueueTime: 100 * time.Millisecond}
		inNode(t, waitlist.Options{Timeout: time.Second}, opts, func(n *node) {
			n.startDisk(1, 0, time.Second/speed)
			n.quorum = waitlist.All(1)
			assert.GreaterOrEqual(n, n.offer(factor*speed, 6*time.Second).goodput, 0.95*speed)
		})
	}
}

func TestLocal_PauseCostsNoWriteThatFitsInFlight(t *testing.T) {
	for _, window := range []int{0, 2500} {
		inNode(t, waitlist.Options{}, pipeline.Options{MaxInFlight: window, MaxQueueTime: time.Second}, func(n *node) {
			local := n.startDisk(1, 0, 0)
			n.startDisk(2, 0, 0)
			n.startDisk(3, 0, 0)
			resumes := time.Now().Add(2 * time.Second)
			local.inject(func(context.Context, []int) error {
				time.Sleep(time.Until(resumes))
				return nil
			})
			n.offer(1000, 3*time.Second)
			assert.Equal(n, upTo(3000), local.stored())
		})
	}
}

func TestLocal_QueueIsBoundedWithoutAWindow(t *testing.T) {
	inNode(t, waitlist.Options{MaxBacklog: 100}, pipeline.Options{}, func(n *node) {
		local, resume := n.startDisk(1, 0, 0), make(chan struct{})
		local.inject(func(context.Context, []int) error {
			<-resume
			return nil
		})
		for range 200 {
			n.write(waitlist.All(1), 100)
			for key := n.lastKey - 99; key <= n.lastKey; key++ {
				n.list.Complete(key, nil)
			}
		}
		close(resume)
		assert.Greater(n, len(local.stored()), 2000)
		assert.Less(n, len(local.stored()), 10_000)
	})
}

func TestLocal_SendToAFullQueueWaitsForRoomOrForClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := pipeline.Local(func(context.Context, []int) error { return nil })(t.Context())
		require.NoError(t, err)
		const overfull = 10_000
		send := func() error { return c.Send(make([]int, overfull)) }
		require.NoError(t, send())
		second := inBackground(send)
		for stored := 0; stored < overfull; {
			count, err := c.Recv()
			require.NoError(t, err)
			stored += count
		}
		require.NoError(t, <-second)
		third := inBackground(send)
		require.NoError(t, c.Close())
		assert.Error(t, <-third)
	})
}

func TestLocal_ErrorOfStoreIsABrokenConnection(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, 0, 0)
		d.inject(failAlways)
		n.write(waitlist.All(1), 3)
		assert.Contains(n, n.log.take()[0], "store: disk has failed")
		require.ErrorIs(n, pipeline.ConnErr(n.list, 1), errDisk)
		sleep(3 * time.Second)
		require.ErrorIs(n, pipeline.ConnErr(n.list, 1), errDisk, "the dial checks the store")
		require.ErrorIs(n, n.peers.Ready(waitlist.All(1)), errDisk)

		d.repair()
		sleep(time.Second)
		assert.Equal(n, upTo(3), d.stored())
		assert.EqualValues(n, 3, n.succeeded.Load())
	})
}

func TestLocal_TimeoutEndsTheContextOfACall(t *testing.T) {
	inNode(t, waitlist.Options{Timeout: time.Minute}, pipeline.Options{Timeout: time.Second}, func(n *node) {
		d := n.startDisk(1, 0, 0)
		d.inject(stallOnWrites)
		n.write(waitlist.All(1), 1)
		d.repair()
		sleep(time.Second - 1)
		require.Empty(n, d.stored())
		sleep(time.Second / 4)
		assert.Equal(n, []int{1}, d.stored())
		assert.Contains(n, n.log.take()[0], "no response for 1s")
	})
}

func TestLocal_NilStorePanics(t *testing.T) {
	assert.PanicsWithValue(t, "pipeline: store is nil", func() { pipeline.Local[int](nil) })
}

func TestLocal_StoreThatIgnoresItsContextIsLoggedAfterTimeout(t *testing.T) {
	for want, inDial := range map[string]bool{"no response for 10s": false, "dial: timed out after 10s": true} {
		inNode(t, waitlist.Options{Timeout: time.Hour}, pipeline.Options{Timeout: timeout}, func(n *node) {
			release := make(chan struct{})
			n.peers.Start(1, pipeline.Local(func(_ context.Context, batch []int) error {
				if inDial || len(batch) > 0 {
					<-release
				}
				n.list.AckBatch(batch, 1)
				return nil
			}))
			n.write(waitlist.All(1), 1)
			sleep(timeout * 5 / 4)
			assert.Regexp(n, "WARN.*"+want, n.log.take())
			assert.ErrorContains(n, n.peers.Ready(waitlist.All(1)), want)

			close(release)
			sleep(time.Second)
			n.write(waitlist.All(1), 1)
			sleep(2 * time.Second)
			assert.Equal(n, []string{`level=INFO msg="pipeline: reconnected" list="" peer=n1 failures=1`}, n.log.take())
			assert.EqualValues(n, 2, n.succeeded.Load())
		})
	}
}
