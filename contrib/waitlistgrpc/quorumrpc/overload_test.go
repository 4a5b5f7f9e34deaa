package quorumrpc_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// load is a flow of calls that arrive at their own pace, whatever becomes of them.
type load struct {
	*cluster
	call     func(turn int) error
	arrivals *rand.Rand // if set, the calls arrive at random, and not at even intervals

	succeeded, rejected, failed atomic.Int64
}

// load returns a load whose methods take turns.
func (c *cluster) load(request string, methods ...*method) *load {
	message := say(request)
	return &load{cluster: c, call: func(turn int) error {
		_, err := methods[turn%len(methods)].Do(context.Background(), message)
		return err
	}}
}

type replies struct{ succeeded, rejected, failed int64 }

// offer makes calls at a rate for a while, and returns the replies that came meanwhile.
func (l *load) offer(perSecond float64, d time.Duration) replies {
	for turn, end := 0, time.Now().Add(d); time.Now().Before(end); turn++ {
		go func() {
			switch err := l.call(turn); {
			case err == nil:
				l.succeeded.Add(1)
			case errors.Is(err, waitlist.ErrFull):
				l.rejected.Add(1)
			default:
				l.failed.Add(1)
			}
		}()
		interval := float64(time.Second) / perSecond
		if l.arrivals != nil {
			interval *= l.arrivals.ExpFloat64()
		}
		time.Sleep(time.Duration(interval))
	}
	return replies{l.succeeded.Swap(0), l.rejected.Swap(0), l.failed.Swap(0)}
}

// checkGoodput offers more than the capacity, nearly all of which must be used.
func (l *load) checkGoodput(perSecond float64, d time.Duration, capacity float64) replies {
	l.Helper()
	got := l.offer(perSecond, d)
	goodput := float64(got.succeeded) / (capacity * d.Seconds())
	l.Logf("goodput %.1f%%: %+v", 100*goodput, got)
	assert.GreaterOrEqual(l, goodput, 0.95, "goodput")
	return got
}

// checkAllSucceed offers a load that the replicas can serve.
func (l *load) checkAllSucceed(perSecond float64, d time.Duration) {
	l.Helper()
	got := l.offer(perSecond, d)
	assert.Zero(l, got.rejected+got.failed, "%+v", got)
	assert.Greater(l, float64(got.succeeded), 0.9*perSecond*d.Seconds()) // the rest is in flight
}

// checkRecovery checks that all calls succeed again soon after an overload.
func (l *load) checkRecovery(capacity float64) {
	l.Helper()
	l.offer(0.7*capacity, 2*timeout)
	l.checkAllSucceed(0.7*capacity, 2*timeout)
}

func together(flows ...func()) {
	var group sync.WaitGroup
	for _, flow := range flows {
		group.Go(flow)
	}
	group.Wait()
}

// scene runs a test with thousands of calls. A quick run has only those that are marked as short.
func scene(t *testing.T, name string, short bool, test func(*cluster)) {
	t.Run(name, func(t *testing.T) {
		if quick.UnderRace() || quick.Enabled() && !short {
			t.Skip("it takes too many calls")
		}
		t.Parallel()
		run(t, test)
	})
}

// limitDisks makes each disk serve that many calls a second. The other calls cost nothing.
func (c *cluster) limitDisks(perSecond float64, usesDisk func(method, request string) bool) {
	for _, h := range c.hosts {
		h.disk.SetSpeed(perSecond)
	}
	c.serve = func(ctx context.Context, h *host, method, request string) error {
		if usesDisk(method, request) {
			return h.disk.Serve(ctx, 1)
		}
		return nil
	}
}

func everyCall(string, string) bool    { return true }
func onlyWrites(method, _ string) bool { return method == "write" }

func writesOf(nodes []*node) (methods []*method) {
	for _, n := range nodes {
		methods = append(methods, n.write)
	}
	return methods
}

func TestHungWritesFailNoOtherWrite(t *testing.T) {
	for _, s := range []struct {
		hung int
		rate float64
	}{{1, 50}, {2, 500}, {20, 500}, {300, 500}, {2, 20}, {20, 20}} {
		scene(t, fmt.Sprintf("%d hang at %v a second", s.hung, s.rate), s.rate < 100, func(c *cluster) {
			c.setLatency(5*time.Millisecond, abc...)
			a := c.start(abc...)[0]
			l := c.load("row", a.write)
			l.checkAllSucceed(s.rate, timeout)
			for range s.hung {
				go a.put("hang")
			}
			l.checkAllSucceed(s.rate, 14*timeout) // the streams end after 10 seconds
			assert.Less(c, a.running.Load(), int64(10), "the hung handlers are canceled")
		})
	}
}

func TestDo_HungCallHoldsUpNoOtherIfTheLimitIsMeasuredOrFixed(t *testing.T) {
	const rate, latency, longTimeout = 1000, 2 * time.Millisecond, 10 * time.Second
	for name, s := range map[string]struct {
		warmUp      time.Duration
		maxInFlight int
	}{
		"measured": {warmUp: 100 * time.Millisecond},
		"fixed":    {maxInFlight: finite.RecommendedLimit(rate, longTimeout, latency)},
	} {
		scene(t, name, true, func(c *cluster) {
			c.config.List.Timeout, c.config.MaxInFlight = longTimeout, s.maxInFlight
			c.setLatency(latency, abc...)
			a := c.start(abc...)[0]
			l := c.load("row", a.write)
			l.offer(rate, s.warmUp)
			go a.put("hang")
			synctest.Wait()
			l.checkAllSucceed(rate, time.Second)
		})
	}
}

// A measured limit would reject some of the quick calls, since the overload has lowered it.
func TestMaxInFlight_SlowCallAfterAnOverloadFailsNoOther(t *testing.T) {
	const rate, slowDisk, latency, longTimeout = 200, 20, 10 * time.Millisecond, 10 * time.Second
	scene(t, "the disks recover", false, func(c *cluster) {
		c.config.List.Timeout = longTimeout
		c.config.MaxInFlight = finite.RecommendedLimit(slowDisk, longTimeout, latency)
		c.limitDisks(slowDisk, everyCall)
		c.setLatency(latency, abc...)
		a := c.start(abc...)[0]
		assert.Positive(c, c.load("row", a.write).offer(rate, 4*longTimeout).rejected)
		time.Sleep(time.Minute) // the queues drain
		for _, h := range c.hosts {
			h.disk.SetSpeed(1e6)
		}

		go a.put("hang")
		synctest.Wait()
		c.load("row", a.write).checkAllSucceed(rate, 3*time.Second)
	})
}

func TestHangAtAQuietTimeFailsNoLaterBurst(t *testing.T) {
	for _, latency := range []time.Duration{5 * time.Millisecond, timeout / 5, timeout / 2} {
		run(t, func(c *cluster) {
			c.setLatency(latency, abc...)
			a := c.start(abc...)[0]
			l := c.load("row", a.write)
			l.offer(5, 2*timeout)
			go a.put("hang")
			time.Sleep(3 * timeout)
			l = c.load("row", a.write)
			during := l.offer(2000, timeout/5)
			time.Sleep(timeout)
			assert.EqualValues(c, 400, during.succeeded+l.succeeded.Load(), "latency %v", latency)
		})
	}
}

func TestHangOfAllWritesFailsNoRead(t *testing.T) {
	scene(t, "for 25 seconds", true, func(c *cluster) {
		c.setLatency(5*time.Millisecond, abc...)
		a := c.start(abc...)[0]
		together(
			func() { assert.Zero(c, c.load("hang", a.write).offer(100, 25*timeout).succeeded) },
			func() { c.load("row", a.read).checkAllSucceed(100, 25*timeout) },
		)
		writes := c.load("row", a.write)
		writes.offer(100, 11*timeout)
		writes.checkAllSucceed(100, 2*timeout)
	})
}

func TestOverloadOfWritesKeepsItsGoodputAndFailsNoRead(t *testing.T) {
	const capacity = 200
	for _, times := range []float64{1.1, 3, 10} {
		scene(t, fmt.Sprint(times, " times"), times == 3, func(c *cluster) {
			c.limitDisks(capacity, onlyWrites)
			a := c.start(abc...)[0]
			onset := max(3*timeout, time.Duration(float64(timeout)/(times-1))) // an unbounded queue is then too long
			writes := c.load("row", a.write)
			together(func() {
				writes.offer(times*capacity, onset)
				assert.Zero(c, writes.checkGoodput(times*capacity, 4*timeout, capacity).failed)
			}, func() {
				c.load("row", a.read).checkAllSucceed(capacity, onset+4*timeout)
			})
			writes.checkRecovery(capacity)
		})
	}
}

func TestCheapCallsHideNoOverloadOfCostlyOnes(t *testing.T) {
	const capacity = 50
	for _, times := range []float64{1.2, 3, 10} {
		scene(t, fmt.Sprint(times, " times"), times == 3, func(c *cluster) {
			c.limitDisks(capacity, func(_, request string) bool { return request == "costly" })
			a := c.start(abc...)[0]
			costly := c.load("costly", a.write)
			together(func() {
				onset := costly.offer(times*capacity, 6*timeout)
				assert.Less(c, float64(onset.failed), times*capacity/8, "few time out as the overload begins")
				costly.checkGoodput(times*capacity, 8*timeout, capacity)
			}, func() {
				c.load("cheap", a.write).offer(4*times*capacity, 14*timeout)
			})
			costly.checkRecovery(capacity)
		})
	}
}

func TestMethodsShareASaturatedStoreEqually(t *testing.T) {
	const capacity = 200
	for _, s := range []struct {
		rate        float64
		maxHandlers int
	}{{300, 0}, {1000, 0}, {300, 16}} {
		scene(t, fmt.Sprintf("%+v", s), false, func(c *cluster) {
			c.config.MaxHandlers = s.maxHandlers
			c.limitDisks(capacity, everyCall)
			a := c.start(abc...)[0]
			var writes, reads float64
			measure := func(m *method, perSecond *float64) func() {
				return func() {
					l := c.load("row", m)
					l.offer(s.rate, 8*timeout)
					*perSecond = float64(l.offer(s.rate, 5*timeout).succeeded) / 5
				}
			}
			together(measure(a.write, &writes), measure(a.read, &reads))
			c.Logf("%v writes and %v reads a second", writes, reads)
			assert.InDelta(c, 0.5, reads/(reads+writes), 0.1)
			assert.Greater(c, reads+writes, 0.95*capacity)
		})
	}
}

// Reads take 10% of the store's capacity. Scans, which have a longer timeout, overload the store.
func TestDo_OverloadOfAMethodWithALongerTimeoutSparesAnother(t *testing.T) {
	const capacity, readRate = 100, 10
	for name, s := range map[string]struct {
		scanTimeout time.Duration
		maxInFlight int
		minutes     int
		atLeast     float64 // the share of the reads that succeed
	}{
		// If the scans mistake their queue for the base latency, the reads fail after some minutes.
		"twice the timeout":       {2 * timeout, 0, 10, 0.8},
		"5 times, with the limit": {5 * timeout, finite.RecommendedLimit(capacity, timeout, time.Second/capacity), 2, 0.99},
	} {
		scene(t, name, false, func(c *cluster) {
			c.limitDisks(capacity, everyCall)
			nodes := c.start(abc...)
			c.config.List.Timeout, c.config.MaxInFlight = s.scanTimeout, s.maxInFlight
			var scanMethods []*method
			for _, n := range nodes {
				scanMethods = append(scanMethods, c.handle(n, "scan"))
			}
			reads, scans := c.load("row", nodes[0].read), c.load("row", scanMethods[0])
			reads.arrivals, scans.arrivals = rand.New(rand.NewPCG(1, 0)), rand.New(rand.NewPCG(2, 0))
			var succeeded, ended int64
			together(func() { scans.offer(3*capacity, time.Duration(s.minutes)*time.Minute) }, func() {
				for minute := range s.minutes {
					got := reads.offer(readRate, time.Minute)
					assert.Positive(c, got.succeeded, "minute %d", minute)
					succeeded += got.succeeded
					ended += got.succeeded + got.rejected + got.failed
				}
			})
			share := float64(succeeded) / float64(ended)
			c.Logf("%.1f%% of the reads succeed", 100*share)
			assert.GreaterOrEqual(c, share, s.atLeast)
		})
	}
}

// A call waits for up to two commits, so it takes most of the timeout even without a queue.
func TestDo_OverloadOfSlowCommitsEndsWithItsCause(t *testing.T) {
	const capacity, rate, ms = 100, 50, time.Millisecond
	stall := func(l *load) {
		for _, h := range l.hosts {
			h.disk.Freeze(2 * time.Second)
		}
		l.offer(rate, 2*time.Second)
	}
	burst := func(l *load) { l.offer(3*capacity, 3*time.Second) }
	overload := func(l *load) { l.offer(1.5*capacity, 30*time.Second) }
	// A call's work and two of these commits just fit within the timeout. With shorter commits, a
	// measured limit often recovers too, so the scene could pass without the fixed limit.
	const longCommit = 494 * ms
	fixedLimit := finite.RecommendedLimit(capacity, timeout, longCommit*3/2) // L is 1.5 commits
	for name, s := range map[string]struct {
		commit      time.Duration
		fault       func(*load)
		maxInFlight int
	}{
		"a stall":       {425 * ms, stall, 0},
		"a burst":       {400 * ms, burst, 0},
		"an overload":   {425 * ms, overload, 0},
		"a fixed limit": {longCommit, overload, fixedLimit},
	} {
		scene(t, name, false, func(c *cluster) {
			c.config.MaxInFlight = s.maxInFlight
			c.limitDisks(capacity, everyCall)
			for _, h := range c.hosts {
				h.disk.SetCommitTime(s.commit)
			}
			l := c.load("row", c.start(abc...)[0].write)
			l.offer(rate, 30*time.Second)
			s.fault(l)
			l.offer(rate, time.Minute)
			l.checkAllSucceed(rate, 20*time.Second)
		})
	}
}

func TestMaxInFlightLimitsOutstandingRequestsPerReplica(t *testing.T) {
	run(t, func(c *cluster) {
		c.config.MaxInFlight = 600 // higher than the initial adaptive limit
		nodes := c.start(abc...)
		for range 599 {
			go nodes[0].put("hang")
		}
		time.Sleep(2 * timeout)
		c.load("row", nodes[0].write).checkAllSucceed(50, timeout) // one more fits at a time

		go nodes[0].put("hang")
		synctest.Wait()
		assert.Zero(c, c.load("row", nodes[0].write).offer(50, timeout/2).succeeded)
		err := nodes[0].put("row")
		assert.ErrorIs(c, err, waitlist.ErrFull)
		assert.ErrorIs(c, err, waitlist.ErrNotParked)
		assert.EqualValues(c, 600, nodes[1].running.Load())
		assert.NoError(c, nodes[0].Ready(), "an overloaded replica still works")
	})
}

func TestMaxInFlight_RejectsNoCallIfTheTimeoutIsForever(t *testing.T) {
	run(t, func(c *cluster) {
		c.members, c.config.MaxInFlight, c.config.List.Timeout = abc[:1], 1, waitlist.Forever
		a := c.start("a")[0]
		c.setLatency(10*time.Second, "a")
		defer c.burst(a, 5, "row")()
		time.Sleep(25 * time.Second)
		assert.NoError(c, a.put("row"))
	})
}

func TestAdvisedLimitsLoseNothingAtThePeakAndKeepTheirGoodputBeyond(t *testing.T) {
	const peak, capacity, latency = 100, 125, 100 * time.Millisecond
	for name, config := range map[string]quorumrpc.MethodConfig{
		"MaxInFlight": {MaxInFlight: finite.RecommendedLimit(peak, timeout, latency)},
		"MaxHandlers": {MaxHandlers: int(2 * peak * latency.Seconds())},
		"Capacity":    {List: waitlist.Options{Capacity: int(peak * timeout.Seconds())}},
	} {
		scene(t, name, false, func(c *cluster) {
			c.config = config
			c.limitDisks(capacity, everyCall)
			c.setLatency(latency-time.Second/capacity, abc...)
			l := c.load("row", c.start(abc...)[0].write)
			l.checkAllSucceed(peak, 3*timeout)
			l.offer(3*capacity, 3*timeout)
			l.checkGoodput(3*capacity, 5*timeout, capacity)
		})
	}
}

func TestCallsWithLongDeadlinesToALostShardLeaveCapacityForOthers(t *testing.T) {
	const rate, longest = 50, 30 * timeout
	for name, s := range map[string]struct {
		wait time.Duration // Capacity is rate × wait
		opts []waitlist.AddOption
	}{
		"the longest deadline": {longest, nil},
		"a cap on each call":   {timeout, []waitlist.AddOption{waitlist.Timeout(timeout)}},
	} {
		scene(t, name, true, func(c *cluster) {
			c.config.List.Capacity = int(rate * s.wait.Seconds())
			a := c.start("a", "b")[0]
			lost := &load{cluster: c, call: func(turn int) error {
				ctx, cancel := context.WithTimeout(context.Background(), []time.Duration{timeout, longest}[turn%2])
				defer cancel()
				_, err := a.write.DoQuorum(ctx, all, say("row"), s.opts...)
				return err
			}}
			together(
				func() { assert.Zero(c, lost.offer(0.2*rate, longest/2).succeeded) },
				func() { c.load("row", a.write).checkAllSucceed(0.8*rate, longest/2) },
			)
		})
	}
}

func TestTwoStepOperationsThatShareADeadlineKeepTheirGoodput(t *testing.T) {
	const capacity = 100 // operations a second
	for name, s := range map[string]struct {
		inProgress int
		overload   time.Duration
		atLeast    float64
	}{
		// Goodput varies between runs, and can stay near 50% for half a minute. The overload is
		// long, so that one such dip does not decide the result.
		// Goodput averages about 93%, or about 67% if each method has the whole deadline.
		"each method has half of the deadline": {math.MaxInt, 5 * time.Minute, 0.8},
		"operations are limited too":           {finite.RecommendedLimit(capacity, timeout, 2*time.Second/capacity), time.Minute, 0.95},
	} {
		scene(t, name, false, func(c *cluster) {
			c.config.List.Timeout = timeout / 2
			c.limitDisks(2*capacity, everyCall)
			a, room := c.start(abc...)[0], make(chan struct{}, s.inProgress)
			l := &load{cluster: c, call: func(int) error {
				select {
				case room <- struct{}{}:
					defer func() { <-room }()
				default:
					return waitlist.ErrFull
				}
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				if _, err := a.read.Do(ctx, say("row")); err != nil {
					return err
				}
				_, err := a.write.Do(ctx, say("row"))
				return err
			}}
			l.checkAllSucceed(0.9*capacity, 2*timeout)
			goodput := float64(l.offer(3*capacity, s.overload).succeeded) / (capacity * s.overload.Seconds())
			c.Logf("goodput %.0f%%", 100*goodput)
			assert.GreaterOrEqual(c, goodput, s.atLeast)
		})
	}
}

func TestRejectionForOverloadExplainsItself(t *testing.T) {
	const advice = "raise List.Timeout or MaxInFlight"
	for latency, warnings := range map[time.Duration]int{timeout / 10: 0, 800 * time.Millisecond: 1} {
		run(t, func(c *cluster) {
			c.config.MaxInFlight = 20
			c.setLatency(latency, abc...)
			nodes := c.start(abc...)
			time.Sleep(time.Second) // Check is slow too
			l := c.load("row", nodes[0].write)
			l.offer(10, 4*timeout)
			assert.NotContains(c, c.log.String(), advice, "nothing has been rejected")

			nodes[1].kill()
			time.Sleep(time.Second)
			var rejection atomic.Pointer[error]
			l.call = func(int) error {
				err := nodes[0].put("row")
				if errors.Is(err, waitlist.ErrFull) && strings.Contains(err.Error(), "a, c") {
					rejection.Store(&err)
				}
				return err
			}
			l.offer(400, 3*timeout)
			require.NotNil(c, rejection.Load())
			assert.Regexp(c, "needs peers that are behind: a, c; .*no connection to peer b", *rejection.Load())
			assert.Equal(c, codes.ResourceExhausted, status.Code(waitlistgrpc.Status(*rejection.Load())))
			assert.Equal(c, warnings, strings.Count(c.log.String(), advice))
			assert.Equal(c, warnings > 0, regexp.MustCompile(`method=write replica=. took=800ms timeout=1s max_in_flight=20`).MatchString(c.log.String()))
		})
	}
}

func TestNodesThatShareReplicasSurviveAnOverload(t *testing.T) {
	scene(t, "3 times", false, func(c *cluster) {
		const capacity = 200
		c.limitDisks(capacity, everyCall)
		l := c.load("row", writesOf(c.start(abc...))...)
		l.offer(3*capacity, 5*timeout)
		l.checkGoodput(3*capacity, 5*timeout, capacity)
		l.checkRecovery(capacity)
	})
}

func TestSlowCommitsFailNoWriteSinceWritesShareThem(t *testing.T) {
	scene(t, "4,000 a second", false, func(c *cluster) {
		c.limitDisks(1e6, everyCall)
		l := c.load("row", c.start(abc...)[0].write)
		for _, commit := range []time.Duration{5 * time.Millisecond, 50 * time.Millisecond} {
			for _, h := range c.hosts {
				h.disk.SetCommitTime(commit)
			}
			l.checkAllSucceed(4000, 2*timeout)
		}
	})
}

func TestSlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	const capacity, rate = 500, 575
	for name, slow := range map[string]string{"local": "a", "remote": "c"} {
		scene(t, name, false, func(c *cluster) {
			c.limitDisks(2*capacity, everyCall)
			c.hosts[slow].disk.SetSpeed(capacity)
			l := c.load("row", c.start(abc...)[0].write)
			l.checkAllSucceed(rate, 10*timeout) // by then an unbounded queue is longer than a timeout
			c.hosts["b"].Freeze()
			assert.Zero(c, l.checkGoodput(rate, 10*timeout, capacity).failed)
		})
	}
}

func TestSlowOrFailingLocalDiskFailsNoWriteThatThePeersCanServe(t *testing.T) {
	for name, failure := range map[string]error{"slow": nil, "slow and failing": errors.New("disk is full")} {
		scene(t, name, false, func(c *cluster) {
			c.limitDisks(500, everyCall)
			c.hosts["a"].disk.SetSpeed(50)
			c.start("b", "c")
			c.serve = func(ctx context.Context, h *host, _, _ string) error {
				return errors.Join(h.disk.Serve(ctx, 1), failure)
			}
			c.load("row", c.start("a")[0].write).checkAllSucceed(300, 5*timeout)
		})
	}
}

func TestOverloadWithFewLargeRequestsKeepsItsGoodput(t *testing.T) {
	for name, s := range map[string]struct {
		speed float64
		limit int // both Capacity and MaxInFlight
		rate  float64
		onset time.Duration
	}{
		"ten calls in a timeout for each node": {30, 0, 90, 4 * timeout},
		"fewer, with a fixed limit":            {12, 2, 120, 0}, // at this rate, it needs Capacity too
	} {
		scene(t, name, false, func(c *cluster) {
			c.config.List.Capacity, c.config.MaxInFlight = s.limit, s.limit
			c.limitDisks(s.speed, everyCall)
			l := c.load(strings.Repeat("x", largest), writesOf(c.start(abc...))...)
			l.checkAllSucceed(0.7*s.speed, 2*timeout)
			l.offer(s.rate, s.onset)
			assert.Zero(c, l.checkGoodput(s.rate, 4*timeout, s.speed).failed)
		})
	}
}

// The limit that suits large requests has a price when the requests are small, and no replica is
// overloaded. Replica c is only slower than the others.
func TestMaxInFlight_LowLimitRejectsSmallCallsAndSkipsASlowerReplica(t *testing.T) {
	for name, limit := range map[string]int{"fixed": 2, "measured": 0} {
		scene(t, name, true, func(c *cluster) {
			c.config.List.Capacity, c.config.MaxInFlight = limit, limit
			c.setLatency(5*time.Millisecond, "a", "b")
			c.setLatency(30*time.Millisecond, "c")
			a := c.start(abc...)[0]
			var missed atomic.Int64
			l := &load{cluster: c, arrivals: rand.New(rand.NewPCG(1, 1)), call: func(turn int) error {
				row := fmt.Sprint("row ", turn)
				err := a.put(row)
				time.Sleep(timeout) // for the slower replica
				if err == nil && c.copies(row) < len(abc) {
					missed.Add(1)
				}
				return err
			}}
			got := l.offer(180, 3*timeout)
			time.Sleep(2 * timeout) // for the last calls
			c.Logf("%+v, %d missed", got, missed.Load())
			assert.Zero(c, got.failed)
			assert.Equal(c, limit > 0, got.rejected > 0, "whether calls are rejected")
			assert.Equal(c, limit > 0, missed.Load() > 0, "whether a replica misses writes")
		})
	}
}

// A canceled call frees its Capacity at once, so only MaxInFlight bounds the replicas' queues.
func TestMaxInFlight_CancelsFailNoCallToVerySlowReplicas(t *testing.T) {
	const speed, limit, rate = 8, 4, 5
	for name, maxInFlight := range map[string]int{"both limits": limit, "only Capacity": 0} {
		scene(t, name, true, func(c *cluster) {
			c.config.List.Capacity, c.config.MaxInFlight = limit, maxInFlight
			c.limitDisks(speed, everyCall)
			a := c.start(abc...)[0]
			patient := c.load("row", a.write)
			patient.checkAllSucceed(rate, 5*timeout)
			for range 900 {
				ctx, cancel := context.WithCancel(context.Background())
				go a.write.Do(ctx, say("row"))
				time.Sleep(200 * time.Millisecond / 900)
				cancel()
			}
			if maxInFlight > 0 {
				patient.checkAllSucceed(rate, 40*timeout)
			} else {
				got := patient.offer(rate, 10*timeout)
				assert.Less(c, got.succeeded, got.rejected+got.failed, "the scene must need MaxInFlight")
			}
		})
	}
}
