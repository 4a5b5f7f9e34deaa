package pipeline_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/pipeline"
)

const socketBuffer = 30_000 // messages

var errBusy = errors.New("busy")

// A replica serves in order at a fixed speed. Its queue outlives a connection, as the work in a server does.
type replica struct {
	speed int // messages a second
	queue chan job
	busy  bool // it hangs up when its queue is full, and does not block the sender

	mu   sync.Mutex
	dead bool
	end  context.CancelCauseFunc // of the latest connection
}

type job struct {
	key       int
	responses chan<- int
}

func newReplica(speed int) *replica {
	return &replica{speed: speed, queue: make(chan job, socketBuffer)}
}

func (r *replica) serve(ctx context.Context) {
	for {
		select {
		case j := <-r.queue:
			time.Sleep(time.Second / time.Duration(r.speed))
			j.responses <- j.key
		case <-ctx.Done():
			return
		}
	}
}

func (r *replica) setDead(dead bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead = dead; dead && r.end != nil {
		r.end(errReset)
	}
}

func (r *replica) dial(ctx context.Context, ack func(key int)) (pipeline.Conn[int], error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead {
		return pipeline.Conn[int]{}, errRefused
	}
	ctx, r.end = context.WithCancelCause(ctx)
	responses := make(chan int, cap(r.queue)+2)
	return pipeline.Conn[int]{
		Send: func(batch []int) error {
			for _, key := range batch {
				if r.busy && len(r.queue) == cap(r.queue) {
					return errBusy
				}
				select {
				case r.queue <- job{key, responses}:
				case <-ctx.Done():
					return net.ErrClosed
				}
			}
			return nil
		},
		Recv: func() (int, error) {
			select {
			case key := <-responses:
				ack(key)
				return 1, nil
			case <-ctx.Done():
				return 0, context.Cause(ctx)
			}
		},
		Close: func() error { return nil },
	}, nil
}

// A cluster is a list whose writes need a majority of its replicas.
type cluster struct {
	*testing.T
	list    *waitlist.WaitingList[int]
	quorum  waitlist.Quorum
	log     logBuffer
	lastKey int

	succeeded, failed atomic.Int64
}

func inCluster(t *testing.T, listOpts waitlist.Options, opts pipeline.Options, replicas func() []*replica, test func(*cluster, []*replica)) {
	synctest.Test(t, func(t *testing.T) {
		c, all := &cluster{T: t, list: waitlist.New[int](listOpts)}, replicas()
		opts.Logger = slog.New(slog.NewTextHandler(&c.log, nil))
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		var ids []waitlist.PeerID
		for i, r := range all {
			id := waitlist.PeerID(i + 1)
			ids = append(ids, id)
			dial := func(ctx context.Context) (pipeline.Conn[int], error) {
				return r.dial(ctx, func(key int) { c.list.Ack(key, id) })
			}
			tasks.Go(func() { r.serve(ctx) })
			tasks.Go(func() { _ = pipeline.Run(ctx, c.list, id, dial, opts) })
		}
		c.quorum = waitlist.Majority(ids...)
		defer tasks.Wait()
		defer c.list.Close()
		defer cancel()
		synctest.Wait()
		test(c, all)
	})
}

func replicasOf(speeds ...int) func() []*replica {
	return func() (all []*replica) {
		for _, speed := range speeds {
			all = append(all, newReplica(speed))
		}
		return all
	}
}

// results are those of the writes that ended or were rejected during a load.
type results struct {
	goodput          float64 // successes a second
	failed, rejected int
}

// offer adds writes at a fixed rate, whatever becomes of them.
func (c *cluster) offer(rate int, d time.Duration) (r results) {
	const step = 2 * time.Millisecond
	succeeded, failed := c.succeeded.Load(), c.failed.Load()
	done := func(out waitlist.Outcome[int]) {
		if out.Err == nil {
			c.succeeded.Add(1)
		} else {
			c.failed.Add(1)
		}
	}
	for offered, passed := 0, step; passed <= d; passed += step {
		for ; offered < int(float64(rate)*passed.Seconds()); offered++ {
			if c.lastKey++; c.list.Add(c.lastKey, c.quorum, done, waitlist.Message(c.lastKey)) != nil {
				r.rejected++
			}
		}
		time.Sleep(step)
	}
	r.goodput, r.failed = float64(c.succeeded.Load()-succeeded)/d.Seconds(), int(c.failed.Load()-failed)
	return r
}

// advised returns the options that the docs advise for that timeout and the slowest peer's speed.
func advised(timeout time.Duration, speed int) pipeline.Options {
	return pipeline.Options{MaxInFlight: int(float64(speed) * timeout.Seconds() / 10), MaxQueueTime: timeout / 10}
}

func TestOverload_SlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	const load, slow = 1000, 870
	for _, opts := range []pipeline.Options{advised(time.Second, slow), {}} {
		inCluster(t, waitlist.Options{Timeout: time.Second}, opts, replicasOf(2*load, 2*load, slow), func(c *cluster, replicas []*replica) {
			before := c.offer(load, time.Duration(kit.Sized(60, 10))*time.Second)
			assert.Zero(c, before.failed+before.rejected)
			replicas[0].setDead(true)
			after := c.offer(load, 5*time.Second)
			if opts.MaxInFlight == 0 {
				assert.Less(c, after.goodput, 0.01*slow, "the replica is too fast to show the fault")
				return
			}
			assert.GreaterOrEqual(c, after.goodput, 0.95*slow)
			assert.Zero(c, after.failed)
		})
	}
}

func TestOverload_GoodputHoldsAndRecovers(t *testing.T) {
	const speed = 500
	for factor, want := range map[float64]float64{1.1: 0.95, 2: 0.95, 10: 0.85} {
		t.Run(fmt.Sprint(factor), func(t *testing.T) {
			inCluster(t, waitlist.Options{Timeout: time.Second}, advised(time.Second, speed), replicasOf(speed, speed, speed), func(c *cluster, _ []*replica) {
				during := c.offer(int(factor*speed), time.Duration(kit.Sized(30, 6))*time.Second)
				c.Logf("%+v", during)
				assert.GreaterOrEqual(c, during.goodput, want*speed)
				c.offer(0.7*speed, 1200*time.Millisecond)
				after := c.offer(0.7*speed, 2*time.Second)
				assert.Zero(c, after.failed+after.rejected)
			})
		})
	}
}

func TestOverload_ResendAfterAnOutageFitsTheReplicasQueue(t *testing.T) {
	replicas := func() (all []*replica) {
		for range 3 {
			all = append(all, &replica{speed: 10_000, queue: make(chan job, 1024), busy: true})
		}
		return all
	}
	inCluster(t, waitlist.Options{}, pipeline.Options{MaxInFlight: 512, MaxQueueTime: time.Second}, replicas, func(c *cluster, replicas []*replica) {
		for _, dead := range []bool{true, false} {
			for _, r := range replicas {
				r.setDead(dead)
			}
			assert.Zero(c, c.offer(2000, time.Second).rejected)
		}
		assert.Zero(c, c.offer(2000, time.Second).rejected)
		sleep(time.Second)
		assert.EqualValues(c, c.lastKey, c.succeeded.Load())
	})
}

func TestOverload_BackoffStartsOverAfterAConnectionThatGotResponses(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		for key := range 20 {
			b.add(key)
			b.conn().ack(key)
			b.conn().fail(errBusy)
			sleep(50 * time.Millisecond)
		}
		assert.Len(b, b.dialTimes(), 21)
		assert.Len(b, b.log.take(), 1, "such short connections are one outage")
	})
}
