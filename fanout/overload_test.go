package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// In these tests the load arrives at its own pace, whatever becomes of it, and peers have a finite speed.

const (
	deadline  = time.Second // of each call
	speed     = 200         // RPCs that a peer serves in a second
	roundTrip = 2 * time.Millisecond
)

// bounded is the config that docs/overload.md gives for a peak of that many calls a second.
func bounded(peak int) fanout.Config {
	return fanout.Config{Options: waitlist.Options{Timeout: deadline}, MaxInFlight: peak / 4}
}

// server serves RPCs in order, behind a buffer that never fills. It cannot tell that the caller of one has left.
type server struct {
	speed int
	far   time.Duration                               // adds to the round trip
	death atomic.Pointer[func(context.Context) error] // what an RPC does once the server is dead

	mu     sync.Mutex
	idleAt time.Time
}

func (s *server) serve(ctx context.Context) error {
	if dead := s.death.Load(); dead != nil {
		return (*dead)(ctx)
	}
	s.mu.Lock()
	wait := max(0, time.Until(s.idleAt)) + time.Second/time.Duration(s.speed)
	s.idleAt = time.Now().Add(wait)
	s.mu.Unlock()
	select {
	case <-time.After(wait + roundTrip + s.far):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func servers(speeds ...int) (all []*server) {
	for _, speed := range speeds {
		all = append(all, &server{speed: speed})
	}
	return all
}

// operation makes one call to a majority of replicas.
type operation func(ctx context.Context, g *fanout.Group[*server], replicas []*server) error

func callOf(opts fanout.Options[*server, int]) operation {
	return func(ctx context.Context, g *fanout.Group[*server], replicas []*server) error {
		_, err := fanout.Call(ctx, g, replicas, func(ctx context.Context, s *server) (int, error) { return 0, s.serve(ctx) }, opts)
		return err
	}
}

func gatherOf(opts fanout.GatherOptions[*server, int]) operation {
	return func(ctx context.Context, g *fanout.Group[*server], replicas []*server) error {
		_, err := fanout.Gather(ctx, g, 2, func(int) ([]*server, int, error) { return replicas, 0, nil },
			func(ctx context.Context, s *server, items []int) ([]result, error) {
				return make([]result, len(items)), s.serve(ctx)
			}, opts)
		return err
	}
}

func batchWrite(ctx context.Context, g *fanout.Group[*server], replicas []*server) error {
	return fanout.Batch(ctx, g, 2, func(int) ([]*server, int, error) { return replicas, 0, nil },
		func(ctx context.Context, s *server, _ []int) error { return s.serve(ctx) }, fanout.BatchOptions[*server]{})
}

var plainWrite = callOf(fanout.Options[*server, int]{})

// traffic is the callers of one set of replicas.
type traffic struct {
	group    *fanout.Group[*server]
	replicas []*server
	request  operation
	random   *rand.Rand
	callers  sync.WaitGroup
}

func newTraffic(t *testing.T, g *fanout.Group[*server], replicas []*server, r operation) *traffic {
	t.Cleanup(func() { g.List().Close() })
	return &traffic{group: g, replicas: replicas, request: r, random: rand.New(rand.NewPCG(kit.Seed(t), 0))}
}

// period counts what became of the calls that started during it. Read it after traffic.callers.Wait.
type period struct {
	length                                 time.Duration
	offered, succeeded, rejected, timedOut atomic.Int64
}

// goodput returns the successes as a share of what a peer of that speed can serve.
func (p *period) goodput(speed int) float64 {
	return float64(p.succeeded.Load()) / p.length.Seconds() / float64(speed)
}

func (p *period) failed() int64 { return p.offered.Load() - p.succeeded.Load() }

// offer starts calls at random times, rate in a second on average, and returns without waiting for them.
func (tr *traffic) offer(rate float64, length time.Duration) *period {
	p := &period{length: length}
	for start := time.Now(); time.Since(start) < length; {
		p.offered.Add(1)
		tr.callers.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), deadline)
			defer cancel()
			switch err := tr.request(ctx, tr.group, tr.replicas); {
			case err == nil:
				p.succeeded.Add(1)
			case errors.Is(err, waitlist.ErrNotParked) && errors.Is(err, fanout.ErrBusy):
				p.rejected.Add(1)
			case errors.Is(err, context.DeadlineExceeded):
				p.timedOut.Add(1)
			}
		})
		time.Sleep(time.Duration(tr.random.ExpFloat64() / rate * float64(time.Second)))
	}
	return p
}

func TestOverload_PeersServeWhatTheyCan(t *testing.T) {
	for name, r := range map[string]operation{
		"Call":            plainWrite,
		"Batch":           batchWrite,
		"Gather":          gatherOf(fanout.GatherOptions[*server, int]{}),
		"hedged Call":     callOf(fanout.Options[*server, int]{Hedge: hedge}),
		"adaptive Call":   callOf(fanout.Options[*server, int]{Adaptive: true, CancelUnused: true}),
		"adaptive Gather": gatherOf(fanout.GatherOptions[*server, int]{Adaptive: true, CancelUnused: true}),
	} {
		for _, load := range []float64{1.1, 2, 10} {
			t.Run(fmt.Sprint(name, "/", load), func(t *testing.T) {
				if name != "Call" {
					long(t)
				}
				synctest.Test(t, func(t *testing.T) {
					tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(speed, speed, speed), r)
					tr.offer(load*speed, time.Duration(float64(deadline)/(load-1))) // long enough for an unbounded queue to exceed the deadline
					during := tr.offer(load*speed, 3*time.Second)
					tr.offer(0.7*speed, deadline)
					after := tr.offer(0.7*speed, 2*time.Second)
					tr.callers.Wait()
					t.Logf("goodput %.3f", during.goodput(speed))
					assert.GreaterOrEqual(t, during.goodput(speed), 0.95)
					assert.Equal(t, during.failed(), during.rejected.Load(), "the others are safe to retry")
					assert.Zero(t, after.failed())
				})
			})
		}
	}
}

func TestOverload_SlowReplicaBecomesNeeded(t *testing.T) {
	const slow = speed * 87 / 100
	refuse := func(context.Context) error { return errOutage }
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, death := range map[string]func(context.Context) error{"is marked down": hang, "refuses": refuse, "hangs": hang} {
		t.Run("another "+name, func(t *testing.T) {
			long(t)
			synctest.Test(t, func(t *testing.T) {
				tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(2*speed, 2*speed, slow), plainWrite)
				before := tr.offer(speed, time.Minute)
				time.Sleep(20 * roundTrip) // the calls that count on it have their response
				if tr.replicas[0].death.Store(&death); name == "is marked down" {
					tr.group.PeerDown(tr.replicas[0], errDown)
				}
				after := tr.offer(speed, 10*time.Second)
				tr.callers.Wait()
				t.Logf("goodput %.3f, %d of %d timed out", after.goodput(slow), after.timedOut.Load(), after.offered.Load())
				assert.Zero(t, before.failed())
				assert.GreaterOrEqual(t, after.goodput(slow), 0.95)
				if name != "hangs" { // a call that skips the slow peer has to wait for the hung one
					assert.Zero(t, after.timedOut.Load())
				}
			})
		})
	}
}

func TestOverload_PeerThatFailsAtOnceNeedsPeerDown(t *testing.T) {
	goodput := func(marked bool) (share float64) {
		synctest.Test(t, func(t *testing.T) {
			// Peers of exactly one speed would have room at the same moments, and hide the loss.
			tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(speed, speed, speed*11/10), plainWrite)
			refuse := func(context.Context) error { return errOutage }
			tr.replicas[0].death.Store(&refuse)
			if marked {
				tr.group.PeerDown(tr.replicas[0], errDown)
			}
			tr.offer(4*speed, deadline)
			p := tr.offer(4*speed, 3*time.Second)
			tr.callers.Wait()
			share = p.goodput(speed)
		})
		t.Logf("marked as down: %v, goodput %.3f", marked, share)
		return share
	}
	assert.GreaterOrEqual(t, goodput(true), 0.95)
	assert.Less(t, goodput(false), 0.9, "docs/overload.md says that the limit is then not enough")
}

// peak is the rate for which the tests of the formula choose their limit.
const peak = 400

// steadyState returns what becomes of writes to three peers, once their queues have had time to build up.
func steadyState(t *testing.T, cfg fanout.Config, peerSpeed int, far time.Duration, rate float64) (p *period) {
	synctest.Test(t, func(t *testing.T) {
		replicas := servers(peerSpeed, peerSpeed, peerSpeed)
		for _, s := range replicas {
			s.far = far
		}
		tr := newTraffic(t, fanout.New[*server](cfg), replicas, plainWrite)
		tr.offer(rate, 2*time.Second)
		p = tr.offer(rate, 4*time.Second)
		tr.callers.Wait()
	})
	t.Logf("MaxInFlight %d: of %d calls, %d rejected and %d timed out", cfg.MaxInFlight, p.offered.Load(), p.rejected.Load(), p.timedOut.Load())
	return p
}

func TestFormula_HealthyPeersLoseNothingAtThePeak(t *testing.T) {
	assert.Zero(t, steadyState(t, bounded(peak), peak*5/4, deadline/20, peak).failed())

	long(t)
	const far = deadline / 5 // random arrivals now reach the limit at times
	p := steadyState(t, bounded(peak), peak*5/4, far, peak)
	assert.Less(t, p.failed(), p.offered.Load()/10)
	raised := fanout.Config{MaxInFlight: int(1.5 * peak * far.Seconds())}
	p = steadyState(t, raised, peak*5/4, far, peak)
	assert.Less(t, p.failed(), p.offered.Load()/100)
}

func TestFormula_FarPeersAtHalfThePeakKeepTheirGoodput(t *testing.T) {
	long(t)
	for _, far := range []time.Duration{deadline / 20, deadline / 5} {
		for _, rate := range []float64{peak, 2 * peak} {
			p := steadyState(t, bounded(peak), peak/2, far, rate)
			assert.GreaterOrEqual(t, p.goodput(peak/2), 0.95)
			assert.Zero(t, p.timedOut.Load())
		}
	}
}

func TestFormula_PeersFarBelowThePeakNeedALowerLimit(t *testing.T) {
	long(t)
	const slow = peak / 5
	assert.Less(t, steadyState(t, bounded(peak), slow, 0, peak).goodput(slow), 0.5)
	assert.GreaterOrEqual(t, steadyState(t, fanout.Config{MaxInFlight: slow / 2}, slow, 0, peak).goodput(slow), 0.95)
}

func TestFormula_CancelUnusedHidesTheBacklogOfAPeerThatFinishesCanceledWork(t *testing.T) {
	backlog := func(opts fanout.Options[*server, int]) (work time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(2*speed, 2*speed, speed/2), callOf(opts))
			tr.offer(speed, 5*time.Second)
			tr.callers.Wait()
			slow := tr.replicas[2]
			slow.mu.Lock()
			defer slow.mu.Unlock()
			work = time.Until(slow.idleAt)
		})
		return work
	}
	assert.Greater(t, backlog(fanout.Options[*server, int]{CancelUnused: true}), 3*deadline)
	assert.Less(t, backlog(fanout.Options[*server, int]{}), deadline)
}

func TestFormula_TimeoutOfTheGroupCutsALongerDeadlineShort(t *testing.T) {
	for timeout, want := range map[time.Duration]error{deadline: waitlist.ErrTimeout, 5 * deadline: nil} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[*server](fanout.Config{Options: waitlist.Options{Timeout: timeout}})
			ctx, cancel := context.WithTimeout(t.Context(), 5*deadline)
			defer cancel()
			assert.ErrorIs(t, plainWrite(ctx, g, []*server{{speed: speed, far: 2 * deadline}}), want)
		})
	}
}

func TestOverload_SparesOtherReplicasOfTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, all := fanout.New[*server](bounded(speed)), servers(speed, speed, speed, speed, speed)
		hot, cold := newTraffic(t, g, all[:3], plainWrite), newTraffic(t, g, all[2:], plainWrite) // they share one replica
		var overloaded *period
		hot.callers.Go(func() { overloaded = hot.offer(4*speed, 2*time.Second) })
		calm := cold.offer(0.7*speed, 2*time.Second)
		hot.callers.Wait()
		cold.callers.Wait()
		assert.Positive(t, overloaded.rejected.Load())
		assert.Zero(t, calm.failed())
	})
}
