package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

// speed is how many messages a second a replica serves.
const speed = 2500.0

// loaded is a leader of two replicas, whose writes arrive at their own pace, whatever becomes of them.
type loaded struct {
	*testing.T
	leader      *node
	fra, lon    *link
	unreachable sync.Map // the links whose dials fail

	succeeded, rejected, failed atomic.Int64
}

func underLoad(t *testing.T, fra, lon *link, scenario func(*loaded)) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var tasks sync.WaitGroup
		defer tasks.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := &loaded{T: t, leader: newNode("ams", twoOthers, nil), fra: fra, lon: lon}
		defer c.leader.Shutdown(ctx)
		for name, l := range map[string]*link{"fra": fra, "lon": lon} {
			l.to, l.latency = newNode(name, nil, nil), time.Millisecond
			tasks.Go(func() {
				_ = c.leader.Replicate(ctx, name, func(context.Context) (net.Conn, error) { // fails only when ctx ends
					if _, cut := c.unreachable.Load(l); cut {
						return nil, errors.New("connection refused")
					}
					return l.dial(&tasks), nil
				})
			})
		}
		c.leader.Lead(1)
		synctest.Wait()
		scenario(c)
	})
}

func (c *loaded) cut(l *link) {
	c.unreachable.Store(l, true)
	l.sever()
}

// replies are those of one period.
type replies struct {
	goodput          float64 // successes a second
	rejected, failed int64
}

// offer makes writes at a rate for a while, and returns the replies that came meanwhile.
func (c *loaded) offer(perSecond float64, d time.Duration) replies {
	for start, made := time.Now(), 0.0; time.Since(start) < d; time.Sleep(time.Millisecond) {
		for ; made < perSecond*(time.Since(start)+time.Millisecond).Seconds(); made++ {
			c.leader.Write("v", c.count)
		}
	}
	got := replies{float64(c.succeeded.Swap(0)) / d.Seconds(), c.rejected.Swap(0), c.failed.Swap(0)}
	c.Logf("%.0f writes a second for %v: %+v", perSecond, d, got)
	return got
}

func (c *loaded) count(err error) {
	switch {
	case err == nil:
		c.succeeded.Add(1)
	case errors.Is(err, waitlist.ErrFull) && errors.Is(err, waitlist.ErrNotParked):
		c.rejected.Add(1)
	default:
		c.failed.Add(1)
	}
}

func (c *loaded) checkAllSucceed(perSecond float64, d time.Duration) {
	c.Helper()
	got := c.offer(perSecond, d)
	assert.Zero(c, got.rejected+got.failed)
	assert.GreaterOrEqual(c, got.goodput, 0.95*perSecond) // the rest is still in flight
}

func TestSlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	const rate = speed / 0.87
	underLoad(t, &link{speed: 2 * speed}, &link{speed: speed}, func(c *loaded) {
		c.checkAllSucceed(rate, 10*timeout) // by then an unbounded queue is longer than a timeout
		c.cut(c.fra)
		assert.Zero(c, c.offer(rate, timeout/2).failed) // its window holds writes that have succeeded
		got := c.offer(rate, 4*timeout)
		assert.GreaterOrEqual(c, got.goodput, 0.95*speed)
		assert.Zero(c, got.failed)
	})
}

func TestOverloadKeepsItsGoodputAndEndsWithTheLoad(t *testing.T) {
	for times, share := range map[float64]float64{1.1: 0.95, 2: 0.95, 10: 0.95} {
		t.Run(fmt.Sprint(times, " times"), func(t *testing.T) {
			underLoad(t, &link{speed: speed}, &link{speed: speed}, func(c *loaded) {
				c.offer(times*speed, time.Duration(float64(timeout)/(times-1))) // until an unbounded queue would be too long
				assert.GreaterOrEqual(c, c.offer(times*speed, 4*timeout).goodput, share*speed)
				c.offer(0.7*speed, timeout*5/4)
				c.checkAllSucceed(0.7*speed, timeout)
			})
		})
	}
}

func TestReplicasThatAreFarSlowerServeAllThatTheyCan(t *testing.T) {
	const slow = speed / 20
	underLoad(t, &link{speed: slow}, &link{speed: slow}, func(c *loaded) {
		c.offer(speed, 3*timeout)
		got := c.offer(speed, 4*timeout)
		assert.GreaterOrEqual(c, got.goodput, 0.95*slow)
		assert.Zero(c, got.failed)
	})
}

// The outage and the backoff after it must fit within the timeout.
func TestWritesThatPileUpInAnOutageSucceed(t *testing.T) {
	const rate = 1500
	underLoad(t, &link{speed: 10 * rate}, &link{speed: 10 * rate}, func(c *loaded) {
		c.checkAllSucceed(rate, timeout)
		c.cut(c.fra)
		c.cut(c.lon)
		time.AfterFunc(timeout*9/20, c.unreachable.Clear)
		c.checkAllSucceed(rate, 2*timeout)
	})
}

// A replica sends no heartbeats, so one whose handler hangs is silent.
func TestConnectionThatHangsWithAFullWindowIsReplaced(t *testing.T) {
	underLoad(t, &link{speed: speed}, &link{speed: speed}, func(c *loaded) {
		c.cut(c.fra)
		c.lon.swallow.Store(true)
		assert.Zero(c, c.offer(speed/2, timeout).goodput)
		c.lon.swallow.Store(false) // too late for the messages that fill the window
		assert.Zero(c, c.offer(speed/2, timeout).goodput)
		c.offer(speed/2, 10*timeout)
		c.checkAllSucceed(speed/2, timeout)
	})
}

func TestReadThatIsRejectedAtItsWriteBackIsSafeToRetry(t *testing.T) {
	underLoad(t, &link{speed: 500}, &link{speed: 500}, func(c *loaded) {
		read := func() client {
			reply := make(client, 10)
			c.leader.Read(func(value string, err error) {
				assert.True(c, err != nil || value == "v", "read %q", value)
				reply <- err
			})
			return reply
		}
		startWrites(c.leader, 300)
		first := read()
		assert.Empty(c, first, "rejected at its first request")
		startWrites(c.leader, 500) // over a window, so that some are still unsent when the read has its responses
		assert.ErrorIs(c, <-first, waitlist.ErrFull)
		time.Sleep(2 * timeout)
		assert.NoError(c, <-read())
	})
}
