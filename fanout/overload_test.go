package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// In these tests the load arrives at its own pace, whatever becomes of it, and peers have a finite speed.

const (
	deadline  = time.Second // of each call
	speed     = 200         // RPCs that a peer serves in a second
	roundTrip = 2 * time.Millisecond
)

// bounded is the config that docs/overload.md gives for that many calls a second to nearby peers.
func bounded(peak int) fanout.Config {
	return fanout.Config{Options: waitlist.Options{Timeout: deadline}, MaxInFlight: finite.RecommendedLimit(float64(peak), deadline, roundTrip)}
}

// server is a replica and the network that leads to it.
type server struct {
	*finite.Server
	far       time.Duration         // adds to the round trip
	death     atomic.Pointer[death] // nil while the server is alive
	shedAbove int                   // the most requests that the server holds; 0 means no limit
}

// errShedding has gRPC's code ResourceExhausted.
var errShedding = &grpcStatus{code: 8}

// death is what an RPC to a dead server does.
type death func(context.Context) error

func refuse(context.Context) error           { return errOutage }
func neverRespond(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

func (s *server) die(how death) { s.death.Store(&how) }
func (s *server) revive()       { s.death.Store(nil) }

func (s *server) serve(ctx context.Context) error {
	if dead := s.death.Load(); dead != nil {
		return (*dead)(ctx)
	}
	if s.shedAbove > 0 && s.Len() >= s.shedAbove {
		return errShedding
	}
	if err := s.Serve(ctx, 1); err != nil {
		return err
	}
	select {
	case <-time.After(roundTrip + s.far):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func servers(speeds ...int) (all []*server) {
	for _, speed := range speeds {
		all = append(all, &server{Server: finite.NewServer(float64(speed))})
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

// gatherItemErrors is a Gather whose peers report an outage in the result of the item.
func gatherItemErrors(ctx context.Context, g *fanout.Group[*server], replicas []*server) error {
	_, err := fanout.Gather(ctx, g, 1, func(int) ([]*server, int, error) { return replicas, 0, nil },
		func(ctx context.Context, s *server, _ []int) ([]result, error) {
			return []result{{Err: s.serve(ctx)}}, ctx.Err()
		}, fanout.GatherOptions[*server, int]{})
	return err
}

var operations = map[string]operation{
	"Call":            plainWrite,
	"Batch":           batchWrite,
	"Gather":          gatherOf(fanout.GatherOptions[*server, int]{}),
	"item errors":     gatherItemErrors,
	"hedged Call":     callOf(fanout.Options[*server, int]{Hedge: hedge}),
	"adaptive Call":   callOf(fanout.Options[*server, int]{Adaptive: true, CancelUnused: true}),
	"adaptive Gather": gatherOf(fanout.GatherOptions[*server, int]{Adaptive: true, CancelUnused: true}),
}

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
	for name, r := range operations {
		for _, load := range []float64{1.1, 2, 10} {
			t.Run(fmt.Sprint(name, "/", load), func(t *testing.T) {
				if name != "Call" || load != 2 {
					quick.Skip(t)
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
	for name, how := range map[string]death{"is marked down": neverRespond, "refuses": refuse, "hangs": neverRespond} {
		t.Run("another "+name, func(t *testing.T) {
			quick.Skip(t)
			synctest.Test(t, func(t *testing.T) {
				tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(2*speed, 2*speed, slow), plainWrite)
				before := tr.offer(speed, time.Minute)
				time.Sleep(20 * roundTrip) // the calls that count on it have their response
				if tr.replicas[0].die(how); name == "is marked down" {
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

// uneven returns n servers. Servers of exactly one speed would have room at the same moments, which
// hides the cost of a dead one.
func uneven(n int) []*server {
	return servers(speed, speed*11/10, speed*12/10, speed*13/10, speed*14/10)[:n]
}

// deaths says which of a call's peers die.
type deaths struct {
	peers  int
	dead   []int
	midway bool // they die during the overload, and not before it
}

// goodput offers five times the capacity. marked says whether the group learns of the deaths.
func (d deaths) goodput(t *testing.T, r operation, how death, marked bool) (share float64) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTraffic(t, fanout.New[*server](bounded(speed)), uneven(d.peers), r)
		if d.midway {
			tr.offer(5*speed, deadline)
		}
		for _, i := range d.dead {
			tr.replicas[i].die(how)
			if marked {
				tr.group.PeerDown(tr.replicas[i], errDown)
			}
		}
		tr.offer(5*speed, 2*deadline)
		p := tr.offer(5*speed, 2*deadline)
		tr.callers.Wait()
		share = p.goodput(speed)
	})
	return share
}

func TestOverload_DeadPeersNeedNoPeerDown(t *testing.T) {
	for op, r := range operations {
		for who, d := range map[string]deaths{
			"the first":   {peers: 3, dead: []int{0}},
			"the last":    {peers: 3, dead: []int{2}},
			"one midway":  {peers: 3, dead: []int{1}, midway: true},
			"one of five": {peers: 5, dead: []int{1}},
			"two of five": {peers: 5, dead: []int{1, 3}},
		} {
			for verb, how := range map[string]death{"refuse": refuse, "hang": neverRespond} {
				name := op + "/" + who + "/" + verb
				t.Run(name, func(t *testing.T) {
					if name != "adaptive Call/the first/refuse" {
						quick.Skip(t)
					}
					marked, unmarked := d.goodput(t, r, how, true), d.goodput(t, r, how, false)
					t.Logf("goodput %.3f, and %.3f with PeerDown", unmarked, marked)
					assert.GreaterOrEqual(t, marked, 0.95)
					assert.GreaterOrEqual(t, unmarked, marked-0.05)
				})
			}
		}
	}
}

// A read that counts on the dead peer is canceled at once, so the limit does not see its work.
func TestOverload_PauseBesideADeadPeerCausesNoLastingCollapse(t *testing.T) {
	quick.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		tr := newTraffic(t, fanout.New[*server](bounded(speed)), uneven(3), operations["adaptive Call"])
		tr.replicas[2].die(refuse)
		tr.offer(5*speed, deadline)
		tr.replicas[0].Freeze(3 * deadline)
		tr.offer(5*speed, 5*deadline)
		after := tr.offer(5*speed, deadline)
		tr.callers.Wait()
		assert.GreaterOrEqual(t, after.goodput(speed), 0.95)
	})
}

func TestAdaptive_HoldsHedgesBackForSomeSecondsAfterTheSparesWereSlow(t *testing.T) {
	quick.Skip(t)
	timeoutsAfter := func(stall time.Duration) (soon, later int64) {
		synctest.Test(t, func(t *testing.T) {
			var turn atomic.Int64
			readInTurn := func(ctx context.Context, g *fanout.Group[*server], replicas []*server) error {
				first := turn.Add(1) % 3
				return operations["adaptive Call"](ctx, g, slices.Concat(replicas[first:], replicas[:first]))
			}
			tr := newTraffic(t, fanout.New[*server](fanout.Config{}), servers(10*speed, 10*speed, 10*speed), readInTurn)
			tr.offer(speed, 5*time.Second)
			tr.replicas[0].die(neverRespond)
			tr.replicas[1].Freeze(stall)
			tr.replicas[2].Freeze(stall)
			first := tr.offer(speed, 10*time.Second)
			second := tr.offer(speed, 5*time.Second)
			tr.callers.Wait()
			soon, later = first.timedOut.Load(), second.timedOut.Load()
		})
		return soon, later
	}
	soon, _ := timeoutsAfter(0)
	assert.Zero(t, soon, "a hung peer alone must fail no read")
	soon, later := timeoutsAfter(deadline / 2)
	t.Logf("%d reads timed out", soon)
	assert.Positive(t, soon)
	assert.Zero(t, later)
}

// The first peer stays overloaded. The load can be served only by the other two together.
func TestOverload_RecoveredPeerIsUsedAgain(t *testing.T) {
	ops := maps.Clone(operations)
	ops["no hedges"] = callOf(fanout.Options[*server, int]{Hedge: waitlist.Forever}) // only a probe reaches the last peer
	for op, r := range ops {
		for verb, how := range map[string]death{"refuse": refuse, "hang": neverRespond} {
			t.Run(op+"/"+verb, func(t *testing.T) {
				if op != "no hedges" || verb != "hang" {
					quick.Skip(t)
				}
				synctest.Test(t, func(t *testing.T) {
					tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(speed, 5*speed, 5*speed), r)
					tr.replicas[2].die(how)
					before := tr.offer(3*speed, 2*deadline)
					tr.replicas[2].revive()
					tr.offer(3*speed, 2*deadline)
					after := tr.offer(3*speed, deadline)
					tr.callers.Wait()
					assert.Positive(t, before.rejected.Load())
					assert.Zero(t, after.failed())
				})
			})
		}
	}
}

func TestOverload_HungPeerDoesNotKeepARecoveredOneOut(t *testing.T) {
	for name, rate := range map[string]float64{"never overloaded": speed / 2, "overloaded until it hung": 2 * speed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := bounded(speed)
				cfg.Timeout = waitlist.Forever // so the hung peer stays full
				tr := newTraffic(t, fanout.New[*server](cfg), servers(speed, 5*speed, 5*speed), plainWrite)
				tr.replicas[2].die(refuse)
				tr.offer(rate, deadline)
				tr.replicas[0].die(neverRespond)
				if rate > speed {
					tr.offer(speed/10, 15*time.Second)
				}
				tr.offer(speed, deadline/2)
				tr.replicas[2].revive()
				after := tr.offer(speed, deadline/2)
				tr.callers.Wait()
				assert.Zero(t, after.failed())
			})
		})
	}
}

// writeCounting counts the writes that any replica has missed.
func writeCounting(missed *atomic.Int64) operation {
	return callOf(fanout.Options[*server, int]{Settled: func(all []fanout.Reply[*server, int], _ error) {
		if slices.ContainsFunc(all, func(r fanout.Reply[*server, int]) bool { return r.Err != nil }) {
			missed.Add(1)
		}
	}})
}

func TestFormula_LosesNothingAtThePeakAndKeepsItsGoodputBeyond(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		peak  float64
		speed int
		far   [3]time.Duration
	}{
		"near":             {400, 500, [3]time.Duration{}},
		"all are distant":  {400, 500, [3]time.Duration{200 * ms, 200 * ms, 200 * ms}},
		"half of deadline": {400, 500, [3]time.Duration{500 * ms, 500 * ms, 500 * ms}},
		"one is distant":   {1000, 1250, [3]time.Duration{2: 300 * ms}},
		"rare calls":       {8, 20, [3]time.Duration{}},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "rare_calls")
			synctest.Test(t, func(t *testing.T) {
				replicas := servers(tc.speed, tc.speed, tc.speed)
				for i, s := range replicas {
					s.far = tc.far[i]
				}
				var missed atomic.Int64
				slowest := roundTrip + tc.far[2] + time.Second/time.Duration(tc.speed)
				cfg := fanout.Config{MaxInFlight: finite.RecommendedLimit(tc.peak, deadline, slowest)}
				tr := newTraffic(t, fanout.New[*server](cfg), replicas, writeCounting(&missed))
				length := max(2*deadline, 100*time.Second/time.Duration(tc.peak))
				healthy := tr.offer(tc.peak, length)
				time.Sleep(deadline)
				assert.Zero(t, healthy.failed())
				assert.Zero(t, missed.Load(), "writes that a replica has missed")

				overload := tr.offer(3*float64(tc.speed), length)
				tr.callers.Wait()
				assert.GreaterOrEqual(t, overload.goodput(tc.speed), 0.95)
				assert.Zero(t, overload.timedOut.Load())
			})
		})
	}
}

func TestFormula_PeersThatCannotServeTheLimitInTimeNeedALowerOne(t *testing.T) {
	quick.Skip(t)
	goodput := func(limit, speed int, load float64) (share float64) {
		synctest.Test(t, func(t *testing.T) {
			tr := newTraffic(t, fanout.New[*server](fanout.Config{MaxInFlight: limit}), servers(speed, speed, speed), plainWrite)
			tr.offer(load*float64(speed), 2*time.Second)
			p := tr.offer(load*float64(speed), 20*time.Second)
			tr.callers.Wait()
			share = max(p.goodput(speed), float64(p.succeeded.Load())/float64(p.offered.Load()))
		})
		return share
	}
	assert.GreaterOrEqual(t, goodput(bounded(400).MaxInFlight, 200, 4), 0.95, "half of the peak needs no lower limit")
	for peak, slow := range map[int]int{400: 80, 8: 8} {
		assert.Less(t, goodput(bounded(peak).MaxInFlight, slow, 5), 0.5)
		assert.GreaterOrEqual(t, goodput(slow/2, slow, 5), 0.95)
	}
	assert.GreaterOrEqual(t, goodput(190, 200, 2), 0.95, "a limit above a burst that a peer serves within T")
	assert.Less(t, goodput(256, 200, 2), 0.05, "a limit above a burst that a peer cannot serve within T")
	assert.EqualValues(t, 1, goodput(80/2, 80, 0.7), "a healthy load")
}

// ringBatch writes one item for each replica, with copies on that replica and on the next two.
func ringBatch(ctx context.Context, g *fanout.Group[*server], ring []*server) error {
	twice := slices.Concat(ring, ring)
	return fanout.Batch(ctx, g, len(ring), func(i int) ([]*server, int, error) { return twice[i : i+3], 0, nil },
		func(ctx context.Context, s *server, _ []int) error { return s.serve(ctx) }, fanout.BatchOptions[*server]{})
}

// Two callers share five peers, and together send a burst of five times what a peer can serve.
func TestFormula_PeersShouldShedOnlyAboveTheSumOfTheLimits(t *testing.T) {
	goodput := func(limit, shedAbove int) (share float64) {
		synctest.Test(t, func(t *testing.T) {
			ring := uneven(5)
			for _, s := range ring {
				s.shedAbove = shedAbove
			}
			cfg := fanout.Config{MaxInFlight: limit}
			a, b := newTraffic(t, fanout.New[*server](cfg), ring, ringBatch), newTraffic(t, fanout.New[*server](cfg), ring, ringBatch)
			b.random = rand.New(rand.NewPCG(kit.Seed(t), 1)) // or both would call at the same instants
			var ofA *period
			a.callers.Go(func() { ofA = a.offer(2.5*speed, 2*deadline) })
			ofB := b.offer(2.5*speed, 2*deadline)
			a.callers.Wait()
			b.callers.Wait()
			share = ofA.goodput(speed) + ofB.goodput(speed)
			t.Logf("limits of %d, shedding above %d: goodput %.3f", limit, shedAbove, share)
		})
		return share
	}
	limit := bounded(speed / 2).MaxInFlight
	assert.Less(t, goodput(limit, limit), 0.8, "peers that shed below the sum must waste work")
	assert.GreaterOrEqual(t, goodput(limit, 2*limit), 0.95, "with a higher threshold")
	assert.GreaterOrEqual(t, goodput(limit/2, limit), 0.95, "with lower limits")
}

func TestFormula_MaxStragglersSkipsADistantPeerOnlyBeyondThePeak(t *testing.T) {
	quick.Skip(t)
	const lag = deadline / 2
	synctest.Test(t, func(t *testing.T) {
		replicas := servers(5*speed, 5*speed, 5*speed)
		replicas[2].far = lag
		var missed atomic.Int64
		g := fanout.New[*server](fanout.Config{MaxStragglers: int(2 * speed * lag.Seconds())})
		tr := newTraffic(t, g, replicas, writeCounting(&missed))
		tr.offer(speed, 3*deadline)
		assert.Zero(t, missed.Load())
		beyond := tr.offer(3*speed, 3*deadline)
		tr.callers.Wait()
		assert.Positive(t, missed.Load())
		assert.Zero(t, beyond.failed())
	})
}

func TestFormula_CancelUnusedHidesTheBacklogOfAPeerThatFinishesCanceledWork(t *testing.T) {
	quick.Skip(t)
	backlog := func(opts fanout.Options[*server, int]) (work time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			tr := newTraffic(t, fanout.New[*server](bounded(speed)), servers(2*speed, 2*speed, speed/2), callOf(opts))
			tr.offer(speed, 5*time.Second)
			tr.callers.Wait()
			work = time.Duration(tr.replicas[2].Len()) * time.Second / (speed / 2)
		})
		return work
	}
	assert.Greater(t, backlog(fanout.Options[*server, int]{CancelUnused: true}), 3*deadline)
	assert.Less(t, backlog(fanout.Options[*server, int]{}), deadline)
}

// The peers finish the RPCs that have timed out, and the limit no longer counts those.
func TestFormula_PauseNeedsALimitThatPeersServeWellWithinTheDeadline(t *testing.T) {
	quick.Skip(t)
	goodput := func(limit int, pause time.Duration) (share float64) {
		synctest.Test(t, func(t *testing.T) {
			cfg := bounded(speed)
			cfg.MaxInFlight = limit
			tr := newTraffic(t, fanout.New[*server](cfg), servers(speed, speed, speed), plainWrite)
			tr.offer(2*speed, 2*time.Second)
			for _, s := range tr.replicas {
				s.Freeze(pause)
			}
			tr.offer(2*speed, pause+3*time.Second)
			after := tr.offer(2*speed, 3*time.Second)
			tr.callers.Wait()
			share = after.goodput(speed)
		})
		return share
	}
	assert.GreaterOrEqual(t, goodput(150, deadline/2), 0.95)
	assert.Less(t, goodput(195, deadline/2), 0.05, "a limit that a peer serves only just within T")
	assert.Less(t, goodput(150, 5*deadline), 0.05, "RPCs that time out let the backlog exceed the limit")
}

func TestFormula_TimeoutOfTheGroupCutsALongerDeadlineShort(t *testing.T) {
	for timeout, want := range map[time.Duration]error{deadline: waitlist.ErrTimeout, 5 * deadline: nil} {
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[*server](fanout.Config{Options: waitlist.Options{Timeout: timeout}})
			ctx, cancel := context.WithTimeout(t.Context(), 5*deadline)
			defer cancel()
			assert.ErrorIs(t, plainWrite(ctx, g, []*server{{Server: finite.NewServer(speed), far: 2 * deadline}}), want)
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
