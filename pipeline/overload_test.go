package pipeline_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestOverload_SlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	quick.Skip(t)
	const load, slow = 1000, 870
	for _, opts := range []pipeline.Options{advised(time.Second, load), {}} {
		inCluster(t, waitlist.Options{Timeout: time.Second}, opts, replicasOf(2*load, 2*load, slow), func(c *node, replicas []*replica) {
			before := c.offer(load, time.Minute)
			assert.Zero(c, before.failed+before.rejected)
			replicas[0].setDead(true)
			takeover := c.offer(load, time.Second) // its window holds writes that have succeeded
			after := c.offer(load, 4*time.Second)
			if opts.MaxInFlight == 0 {
				assert.Less(c, after.goodput, 0.01*slow, "the replica is too fast to show the fault")
				return
			}
			assert.GreaterOrEqual(c, after.goodput, 0.95*slow)
			assert.Greater(c, takeover.goodput, 0.5*slow)
			assert.Zero(c, takeover.failed+after.failed)
		})
	}
}

func TestOverload_GoodputHoldsAndRecovers(t *testing.T) {
	const speed = 500
	for factor, want := range map[float64]float64{1.1: 0.95, 2: 0.95, 5: 0.95, 10: 0.7} {
		t.Run(fmt.Sprint(factor), func(t *testing.T) {
			quick.SkipAllBut(t, "2")
			inCluster(t, waitlist.Options{Timeout: time.Second}, advised(time.Second, speed), replicasOf(speed, speed, speed), func(c *node, _ []*replica) {
				during := c.offer(int(factor*speed), time.Duration(quick.FullOrShort(30, 3))*time.Second)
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
	replicas := threeAlike(profile{speed: 10_000, buffer: 1024, busy: true})
	inCluster(t, waitlist.Options{}, pipeline.Options{MaxInFlight: 512, MaxQueueTime: time.Second}, replicas, func(c *node, replicas []*replica) {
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
