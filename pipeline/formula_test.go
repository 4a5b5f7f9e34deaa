package pipeline_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

// advised returns the options that docs/overload.md gives for nearby peers.
func advised(timeout time.Duration, peak int) pipeline.Options {
	return pipeline.Options{MaxInFlight: finite.RecommendedLimit(float64(peak), timeout, 0), MaxQueueTime: timeout / 10}
}

// The tests of the formula have a deadline of a second, and a peak of this many writes a second.
const peak = 400

var (
	oneSecond = waitlist.Options{Timeout: time.Second}
	formula   = advised(time.Second, peak)
)

// steadyState returns the results of a load, once the queues have had time to build up.
func steadyState(t *testing.T, opts pipeline.Options, replicas []profile, rate int) (r results) {
	inCluster(t, oneSecond, opts, replicas, func(c *node, _ []*replica) {
		c.offer(rate, 2*time.Second)
		r = c.offer(rate, 6*time.Second)
	})
	t.Logf("MaxInFlight %d, MaxQueueTime %v, %d a second: %+v", opts.MaxInFlight, opts.MaxQueueTime, rate, r)
	return r
}

func TestFormula_FarReplicaAtHalfThePeakTakesOverFromOneThatDies(t *testing.T) {
	replicas := append(replicasOf(2*peak, 2*peak), profile{speed: peak / 2, roundTrip: 200 * time.Millisecond})
	inCluster(t, oneSecond, formula, replicas, func(c *node, replicas []*replica) {
		before := c.offer(peak, 3*time.Second)
		replicas[0].setDead(true)
		takeover := c.offer(peak, time.Second)
		after := c.offer(peak, 4*time.Second)
		assert.Zero(c, before.rejected+before.failed+takeover.failed+after.failed)
		assert.GreaterOrEqual(c, after.goodput, 0.95*peak/2)
	})
}

// Each case is in docs/overload.md or in the godoc of MaxQueueTime.
func TestFormula_CasesThatItDoesNotSuitHaveARemedy(t *testing.T) {
	quick.Skip(t)
	everyTenthIsLarge := func(key int) float64 {
		if key%10 == 0 {
			return 31
		}
		return 1
	}
	for name, tc := range map[string]struct {
		replica  profile
		rate     int
		capacity float64 // the goodput that the replicas allow
		remedy   pipeline.Options
	}{
		"a quarter of the peak": {profile{speed: peak / 4}, peak, peak / 4,
			pipeline.Options{MaxInFlight: peak / 4 / 2, MaxQueueTime: formula.MaxQueueTime}},
		"large values": {profile{speed: peak * 5 / 4, cost: everyTenthIsLarge}, peak, peak * 5 / 16,
			pipeline.Options{MaxInFlight: peak * 5 / 16 / 2, MaxQueueTime: formula.MaxQueueTime}},
		"ten times the load": {profile{speed: peak}, 10 * peak, peak,
			pipeline.Options{MaxInFlight: formula.MaxInFlight, MaxQueueTime: formula.MaxQueueTime / 2}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Less(t, steadyState(t, formula, threeAlike(tc.replica), tc.rate).goodput, 0.85*tc.capacity)
			got := steadyState(t, tc.remedy, threeAlike(tc.replica), tc.rate)
			assert.GreaterOrEqual(t, got.goodput, 0.95*tc.capacity)
			assert.Zero(t, got.failed)
		})
	}
}

func TestFormula_BurstOfTwoStepReadsNeedsALongerQueue(t *testing.T) {
	quick.Skip(t)
	const speed, reads = peak * 5 / 4, 240 // the replicas can serve both steps of all within a second
	burst := func(opts pipeline.Options) (succeeded int) {
		inCluster(t, oneSecond, opts, threeAlike(profile{speed: speed}), func(c *node, _ []*replica) {
			var readers sync.WaitGroup
			for i := range reads {
				readers.Go(func() {
					for _, key := range []int{i, reads + i} {
						if _, err := c.list.Wait(c.Context(), key, c.quorum, nil, waitlist.Message(key)); err != nil {
							return
						}
					}
					c.succeeded.Add(1)
				})
			}
			readers.Wait()
			succeeded = int(c.succeeded.Load())
		})
		t.Logf("MaxQueueTime %v: %d of %d succeed", opts.MaxQueueTime, succeeded, reads)
		return succeeded
	}
	longer := pipeline.Options{MaxInFlight: formula.MaxInFlight, MaxQueueTime: time.Second / 2}
	assert.Less(t, burst(formula), reads/2)
	assert.Equal(t, reads, burst(longer))
	assert.Less(t, steadyState(t, longer, threeAlike(profile{speed: speed}), 5*speed).goodput, 0.85*speed, "the price")
}

func TestFormula_ReplicaThatStaysTooSlowIsReportedMissingFromWritesThatItStores(t *testing.T) {
	quick.Skip(t)
	const slowPeer, writes = 3, 5 * peak
	var stored, reported atomic.Int64 // among the last writes
	firstCounted := 10 * peak         // by then the replica trails by the duration of OnSettled
	replicas := replicasOf(2*peak, 2*peak, peak*6/7)
	replicas[slowPeer-1].cost = func(key int) float64 {
		if key >= firstCounted {
			stored.Add(1)
		}
		return 1
	}
	inCluster(t, oneSecond, formula, replicas, func(c *node, _ []*replica) {
		for key := range firstCounted + writes {
			settled := waitlist.OnSettled(time.Second, func(tally waitlist.Tally) {
				if key >= firstCounted && slices.Contains(slices.Collect(tally.Missing()), slowPeer) {
					reported.Add(1)
				}
			})
			assert.NoError(c, c.list.Add(key, c.quorum, func(waitlist.Outcome[int]) {}, waitlist.Message(key), settled))
			time.Sleep(time.Second / peak)
		}
		sleep(3 * time.Second)
	})
	t.Logf("of %d writes, it stored %d and was reported missing from %d", writes, stored.Load(), reported.Load())
	assert.Greater(t, stored.Load(), int64(0.8*writes))
	assert.Greater(t, reported.Load(), int64(0.95*writes))
}

func TestFormula_LosesNothingAtThePeakAndKeepsItsGoodputBeyond(t *testing.T) {
	for name, tc := range map[string]struct {
		peak    int
		replica profile
	}{
		"near":       {400, profile{speed: 500}},
		"distant":    {400, profile{speed: 500, roundTrip: 300 * time.Millisecond}},
		"farther":    {400, profile{speed: 500, roundTrip: 500 * time.Millisecond}},
		"rare calls": {8, profile{speed: 20}},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "rare_calls")
			slowest := tc.replica.roundTrip + time.Second/time.Duration(tc.replica.speed)
			opts := pipeline.Options{MaxInFlight: finite.RecommendedLimit(float64(tc.peak), time.Second, slowest), MaxQueueTime: time.Second / 10}
			healthy := steadyState(t, opts, threeAlike(tc.replica), tc.peak)
			assert.Zero(t, healthy.rejected+healthy.failed)
			overload := steadyState(t, opts, threeAlike(tc.replica), 3*int(tc.replica.speed))
			assert.GreaterOrEqual(t, overload.goodput, 0.95*tc.replica.speed)
		})
	}
}
