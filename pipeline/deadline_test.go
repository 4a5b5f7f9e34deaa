package pipeline_test

import (
	"cmp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

const ms = time.Millisecond

var paced = pipeline.Options{Deadline: time.Second}

// A scene is three replicas, and nodes whose only limit is a Deadline of a second.
type scene struct {
	profile                  // of each replica; a speed of 0 means peak
	nodes   int              // 0 means one
	local   bool             // each node reaches one of the replicas through Local
	fault   func([]*replica) // strikes after a second at 0.9 of the capacity
	left    float64          // the share of the capacity that the fault leaves; 0 means all
}

// A stage is a scene in progress.
type stage struct {
	nodes    []*node
	capacity float64 // writes a second
}

func (s scene) play(t *testing.T, test func(*stage)) {
	bubble.Test(t, func(t *testing.T) {
		s.speed = cmp.Or(s.speed, peak)
		st, replicas := &stage{capacity: s.speed}, newReplicas(threeAlike(s.profile))
		if s.cost != nil {
			st.capacity /= meanCost(s.cost)
		}
		for i := range cmp.Or(s.nodes, 1) {
			var self waitlist.PeerID
			if s.local {
				self = waitlist.PeerID(i + 1)
			}
			st.nodes = append(st.nodes, newNode(t, oneSecond, paced))
			st.nodes[i].connect(replicas, self)
		}
		if s.fault != nil {
			st.offer(0.9, 1)
			s.fault(replicas)
			st.capacity *= cmp.Or(s.left, 1)
		}
		test(st)
	})
}

func meanCost(cost func(int) float64) (mean float64) {
	for key := range 100 {
		mean += cost(key) / 100
	}
	return mean
}

// offer spreads a load over the nodes. Both the load and the goodput are shares of the capacity.
func (st *stage) offer(load float64, seconds int) (total results) {
	each := make([]results, len(st.nodes))
	var clients sync.WaitGroup
	for i, n := range st.nodes {
		clients.Go(func() { each[i] = n.offer(int(load*st.capacity)/len(each), time.Duration(seconds)*time.Second) })
	}
	clients.Wait()
	for _, r := range each {
		total.goodput += r.goodput / st.capacity
		total.failed += r.failed
		total.rejected += r.rejected
	}
	return total
}

func slowedTo(share float64) scene {
	return scene{left: share, fault: func(replicas []*replica) {
		for _, r := range replicas {
			r.SetSpeed(share * r.speed)
		}
	}}
}

func oneInHundredIsCostly(key int) float64 {
	if key%100 == 0 {
		return 100
	}
	return 1
}

func freezeSpare(replicas []*replica) { replicas[2].Freeze(time.Hour) }
func killSpare(replicas []*replica)   { replicas[2].setDead(true) }

func pauseAll(replicas []*replica) {
	for _, r := range replicas {
		r.Freeze(200 * ms)
	}
}

func reconnectEvery3s(replicas []*replica) {
	for _, r := range replicas {
		r.setDead(true)
		r.setDead(false)
	}
	time.AfterFunc(3*time.Second, func() { reconnectEvery3s(replicas) })
}

func TestDeadline_OverloadKeepsItsGoodputAndEndsWithTheLoad(t *testing.T) {
	for name, c := range map[string]struct {
		scene
		load float64
	}{
		"twice":               {scene{}, 2},
		"5 times":             {scene{}, 5},
		"10 times":            {scene{}, 10},
		"30 times":            {scene{profile: profile{speed: 100}}, 30},
		"slowed to a quarter": {slowedTo(0.25), 0.9 / 0.25},
		"slowed to 5%":        {slowedTo(0.05), 0.9 / 0.05},
		"shared":              {scene{nodes: 3, local: true, profile: profile{speed: 200}}, 3},
		"shared, one dead":    {scene{nodes: 2, local: true, fault: killSpare}, 3},
		"commits of 5 ms":     {scene{profile: profile{commit: 5 * ms}}, 3},
		"commits of 20 ms":    {scene{profile: profile{commit: 20 * ms}}, 3},
		"out of order":        {scene{profile: profile{jitter: 100 * ms}}, 3},
		"far":                 {scene{profile: profile{roundTrip: 250 * ms}}, 3},
		"costly values":       {scene{profile: profile{speed: 1000, cost: oneInHundredIsCostly}}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "slowed_to_a_quarter")
			c.play(t, func(st *stage) {
				st.offer(c.load, 4)
				assert.GreaterOrEqual(t, st.offer(c.load, quick.FullOrShort(20, 4)).goodput, 0.95)
				st.offer(0.5, 2)
				after := st.offer(0.9, 1)
				assert.Zero(t, after.rejected+after.failed)
			})
		})
	}
}

// To each node, the queue that the others fill looks like a slow peer.
func TestDeadline_ManyNodesDoNotOutbidEachOtherInALongOverload(t *testing.T) {
	quick.Skip(t)
	scene{nodes: 10, profile: profile{speed: 300}}.play(t, func(st *stage) {
		st.offer(1.5, 60)
		assert.GreaterOrEqual(t, st.offer(1.5, 120).goodput, 0.8)
	})
}

// The replicas serve the messages in flight twice, which is a loss that the godoc states.
func TestDeadline_ReconnectDoesNotFloodASlowPeerAnew(t *testing.T) {
	quick.Skip(t)
	scene{profile: profile{speed: 100}, fault: reconnectEvery3s}.play(t, func(st *stage) {
		st.offer(5, 4)
		assert.GreaterOrEqual(t, st.offer(5, 9).goodput, 0.8)
	})
}

func TestDeadline_HeartbeatsDoNotKeepAConnectionAtItsLimit(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(paced)
		b.add(upTo(1000)...)
		c := b.conn()
		sleep(timeout / 2)
		c.ack() // a heartbeat
		sleep(timeout * 3 / 4)
		assert.True(b, c.isClosed(), "the heartbeat has extended Timeout")
	})
}

func TestDeadline_CombinesWithTheOtherLimits(t *testing.T) {
	const all = 1000
	for name, c := range map[string]struct {
		opts            pipeline.Options
		atLeast, atMost int // messages in flight
		behind          bool
	}{
		"alone":              {paced, 4, all - 1, true},
		"Forever":            {pipeline.Options{Deadline: waitlist.Forever}, all, all, false},
		"MaxInFlight":        {pipeline.Options{Deadline: time.Second, MaxInFlight: 3}, 3, 3, true},
		"a high MaxInFlight": {pipeline.Options{Deadline: time.Second, MaxInFlight: all}, 1, all - 1, true},
		"a shorter queue":    {pipeline.Options{Deadline: time.Minute, MaxQueueTime: time.Second}, 4, all - 1, true},
		"a longer queue":     {pipeline.Options{Deadline: time.Second, MaxQueueTime: time.Minute}, 4, all - 1, false},
		"an unbounded queue": {pipeline.Options{Deadline: time.Second, MaxQueueTime: waitlist.Forever}, 4, all - 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{}, func(b *bench) {
				b.start(c.opts)
				b.add(upTo(all)...)
				sleep(2 * time.Second)
				assert.GreaterOrEqual(b, len(b.conn().messages()), c.atLeast)
				assert.LessOrEqual(b, len(b.conn().messages()), c.atMost)
				assert.Equal(b, c.behind, b.isBehind())
				assert.Equal(b, all, b.list.Len(), "Deadline ends no request")
			})
		})
	}
}

func TestDeadline_NothingIsRejectedBelowTheCapacity(t *testing.T) {
	for name, s := range map[string]scene{
		"plain":        {},
		"far":          {profile: profile{roundTrip: 250 * ms}},
		"pause":        {fault: pauseAll},
		"far and fast": {profile: profile{speed: 4000, roundTrip: 250 * ms}},
		"frozen spare": {fault: freezeSpare},
		"shared":       {nodes: 3, local: true, profile: profile{commit: 20 * ms}},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "pause")
			s.play(t, func(st *stage) {
				r := st.offer(0.9, quick.FullOrShort(15, 3))
				assert.Zero(t, r.rejected+r.failed)
			})
		})
	}
}

// Each row is judged against the same writes without a limit.
func TestDeadline_SlowPeerIsNotTakenForAnOverloadedOne(t *testing.T) {
	const fast = 10_000
	rate := quick.FullOrShort(1500, 300)
	delayed := func(delay func(key int, since time.Duration) time.Duration) profile {
		return profile{speed: fast, delay: delay}
	}
	slowFrom := func(onset, before, after time.Duration) profile {
		return delayed(func(_ int, since time.Duration) time.Duration {
			if since < onset {
				return before
			}
			return after
		})
	}
	someAreLate := delayed(func(key int, _ time.Duration) time.Duration {
		return time.Duration(max(key%100-90, 0)) * 300 * ms
	})
	for name, c := range map[string]struct {
		profile
		learning time.Duration // is not judged: docs/overload.md states the losses of a sudden load
	}{
		"all slow":      {profile: profile{speed: fast, roundTrip: 500 * ms}},
		"commits":       {profile: profile{speed: fast, commit: 250 * ms}},
		"turns slow":    {profile: slowFrom(2*time.Second, 0, 600*ms)},
		"turns slower":  {profile: slowFrom(2*time.Second, 200*ms, 500*ms)},
		"some are late": {profile: someAreLate},
		"very slow":     {profile{speed: fast, roundTrip: 700 * ms, jitter: 50 * ms}, 4 * time.Second},
		"scattered":     {profile{speed: fast, jitter: 900 * ms}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "turns_slow")
			goodput := func(opts pipeline.Options) (perSecond float64) {
				inCluster(t, oneSecond, opts, threeAlike(c.profile), func(n *node, _ []*replica) {
					n.offer(rate, c.learning)
					perSecond = n.offer(rate, time.Duration(quick.FullOrShort(16, 4))*time.Second).goodput
					sleep(3 * time.Second) // for the late responses
				})
				return perSecond
			}
			assert.GreaterOrEqual(t, goodput(paced), 0.97*goodput(pipeline.Options{}))
		})
	}
}

func TestDeadline_PeerThatStaysSlowAfterAnOverloadGetsItsFullLoad(t *testing.T) {
	for _, roundTrip := range []time.Duration{250 * ms, 350 * ms, 450 * ms, 600 * ms} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			quick.Skip(t)
			inCluster(t, oneSecond, paced, threeAlike(profile{speed: 10, roundTrip: roundTrip}), func(n *node, replicas []*replica) {
				n.offer(30, 15*time.Second)
				for _, r := range replicas {
					r.SetSpeed(10_000)
				}
				n.offer(300, 20*time.Second)
				r := n.offer(300, 2*time.Second)
				assert.Zero(n, r.rejected+r.failed)
			})
		})
	}
}

func TestDeadline_SlowPeerGetsItsFullLoadSoonAfterAStall(t *testing.T) {
	for _, roundTrip := range []time.Duration{250 * ms, 500 * ms, 800 * ms} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			quick.SkipAllBut(t, "800ms")
			inCluster(t, oneSecond, paced, threeAlike(profile{speed: 10_000, roundTrip: roundTrip}), func(n *node, replicas []*replica) {
				n.offer(200, 3*time.Second)
				for _, r := range replicas {
					r.Freeze(3 * time.Second)
				}
				n.offer(200, 3*time.Second+3*roundTrip)
				assert.Zero(n, n.offer(200, 5*time.Second).rejected)
			})
		})
	}
}

// A write waits for up to two commits, so it takes most of the deadline even without a queue.
func TestDeadline_OverloadOfSlowCommitsEndsWithTheLoad(t *testing.T) {
	quick.Skip(t)
	const capacity, roundTrip = 100, 675 * ms // 1.5 commits of 450 ms
	fixed := pipeline.Options{MaxInFlight: finite.RecommendedLimit(capacity, time.Second, roundTrip), MaxQueueTime: 100 * ms}
	for commit, opts := range map[time.Duration]pipeline.Options{425 * ms: paced, 450 * ms: fixed} {
		inCluster(t, oneSecond, opts, threeAlike(profile{speed: capacity, commit: commit}), func(n *node, _ []*replica) {
			n.offer(capacity/2, 30*time.Second)
			n.offer(1.5*capacity, 30*time.Second)
			n.offer(capacity/2, time.Minute)
			r := n.offer(capacity/2, 20*time.Second)
			assert.Zero(n, r.rejected+r.failed, "commits of %v", commit)
		})
	}
}

// The limit is the one that docs/overload.md advises for lists that share a store.
func TestDeadline_OverloadOfALimitedListWithALongerDeadlineSparesAnother(t *testing.T) {
	quick.Skip(t)
	const capacity, longer = 100, 5 * time.Second
	limited := pipeline.Options{Deadline: longer, MaxInFlight: finite.RecommendedLimit(capacity, time.Second, time.Second/capacity)}
	inCluster(t, oneSecond, paced, threeAlike(profile{speed: capacity}), func(reads *node, replicas []*replica) {
		scans := newNode(reads.T, waitlist.Options{Timeout: longer}, limited)
		scans.connect(replicas, 0)
		var overload sync.WaitGroup
		overload.Go(func() { assert.Positive(scans, scans.offer(3*capacity, 2*time.Minute).rejected) })
		r := reads.offer(capacity/10, 2*time.Minute)
		overload.Wait()
		assert.Zero(reads, r.rejected+r.failed)
	})
}

func TestDeadline_BurstsDoNotFloodAVerySlowPeerAgainAndAgain(t *testing.T) {
	quick.Skip(t)
	for _, c := range []struct {
		service time.Duration
		burst   int
	}{{120 * ms, 100}, {120 * ms, 40}, {60 * ms, 300}, {50 * ms, 500}, {250 * ms, 100}} {
		inCluster(t, oneSecond, paced, threeAlike(profile{speed: 1 / c.service.Seconds()}), func(n *node, _ []*replica) {
			for minute := range 3 {
				for range c.burst {
					_ = n.offerOne(func(waitlist.Outcome[int]) {}) // only the steady writes count
				}
				if r := n.offer(2, time.Minute); minute > 0 {
					assert.LessOrEqual(n, r.rejected+r.failed, 4, "%+v", c)
				}
			}
		})
	}
}

func TestDeadline_LightLoadWithSlowerCommitsDoesNotShrinkTheLimit(t *testing.T) {
	inCluster(t, oneSecond, paced, threeAlike(profile{speed: 10_000}), func(n *node, replicas []*replica) {
		n.offer(5, time.Second)
		for _, r := range replicas {
			r.SetCommitTime(150 * ms)
		}
		n.offer(5, 2*time.Second)
		assert.Zero(n, n.offer(1000, time.Second).rejected)
	})
}

func TestDeadline_StallAtAQuietTimeDoesNotThrottleALaterLoad(t *testing.T) {
	for name, c := range map[string]struct {
		roundTrip, stall time.Duration
		quiet, load      int // writes a second
		burst            int // writes at the start of the stall
	}{
		"far":              {300 * ms, 2 * time.Second, 2, 800, 0},
		"with a burst":     {300 * ms, 2 * time.Second, 2, 800, 200},
		"never idle":       {300 * ms, 2 * time.Second, 20, 800, 0},
		"short stall":      {300 * ms, 400 * ms, 20, 800, 0},
		"with a reconnect": {300 * ms, 15 * time.Second, 2, 800, 0},
		"less far":         {150 * ms, 2 * time.Second, 2, 4000, 0},
		"near":             {90 * ms, 2 * time.Second, 2, 4000, 0},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "far")
			inCluster(t, oneSecond, paced, threeAlike(profile{speed: 10_000, roundTrip: c.roundTrip}), func(n *node, replicas []*replica) {
				n.offer(c.quiet, time.Second)
				for _, r := range replicas {
					r.Freeze(c.stall)
				}
				for range c.burst {
					assert.NoError(n, n.offerOne(func(waitlist.Outcome[int]) {}))
				}
				n.offer(c.quiet, c.stall+time.Duration(quick.FullOrShort(60, 4))*time.Second)
				r := n.offer(c.load, time.Duration(quick.FullOrShort(8, 1))*time.Second)
				assert.Zero(n, r.rejected+r.failed)
			})
		})
	}
}

// Unlike a stall, slow responses look like a low capacity, and a light load cannot disprove that.
func TestDeadline_LimitGrowsBackWithinSecondsOfLoadAfterSlowResponses(t *testing.T) {
	quick.Skip(t)
	slowSpell := func(_ int, since time.Duration) time.Duration {
		if since > 5*time.Second && since < 15*time.Second {
			return 1500 * ms
		}
		return 0
	}
	far := profile{speed: 10_000, roundTrip: 300 * ms, delay: slowSpell}
	inCluster(t, oneSecond, paced, threeAlike(far), func(n *node, _ []*replica) {
		n.offer(2, 75*time.Second)
		n.offer(800, 3*time.Second)
		r := n.offer(800, 5*time.Second)
		assert.Zero(n, r.rejected+r.failed)
	})
}

func TestDeadline_LullDoesNotLetTheNextOverloadFloodASlowPeer(t *testing.T) {
	quick.Skip(t)
	for _, roundTrip := range []time.Duration{0, 150 * ms, 300 * ms} {
		scene{profile: profile{speed: 50, roundTrip: roundTrip}}.play(t, func(st *stage) {
			st.offer(10, 8)
			st.offer(0.04, 15)
			assert.Greater(t, st.offer(10, 5).goodput, 0.7, "round trip %v", roundTrip)
		})
	}
}

func TestDeadline_LocalWithASlowSyncRecoversFromAPause(t *testing.T) {
	inNode(t, oneSecond, paced, func(n *node) {
		disks := newReplicas([]profile{{speed: 2000, commit: 120 * ms}})
		n.connect(disks, 1)
		n.quorum = waitlist.All(1)
		assert.Zero(n, n.offer(300, 2*time.Second).rejected)
		disks[0].Freeze(time.Second)
		n.offer(300, 6*time.Second)
		assert.Zero(n, n.offer(300, time.Second).rejected)
	})
}

// Reads would overtake writes on a shared connection, so each kind has its own list and Peers, as
// the godoc of Deadline advises. One request in 5,000 never gets a response.
func TestDeadline_SeparateListsForReadsAndWritesKeepTheirGoodputWhileRequestsHang(t *testing.T) {
	const readRate = 4 * peak
	rarelyHangs := func(key int, _ time.Duration) time.Duration {
		if key%5000 == 100 {
			return 24 * time.Hour
		}
		return 0
	}
	for name, writeRate := range map[string]int{"healthy": 0.8 * peak, "overloaded": 3 * peak} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "overloaded")
			bubble.Test(t, func(t *testing.T) {
				cache := profile{speed: 2 * readRate, delay: rarelyHangs}
				disk := profile{speed: peak, commit: 20 * ms, delay: rarelyHangs}
				reads, writes := newNode(t, oneSecond, paced), newNode(t, oneSecond, paced)
				reads.connect(newReplicas(threeAlike(cache)), 0)
				writes.connect(newReplicas(threeAlike(disk)), 0)

				loadAndShutDown := func(n *node, rate int, capacity float64) {
					warmup := n.offer(rate, 4*time.Second)
					got := n.offer(rate, time.Duration(quick.FullOrShort(60, 3))*time.Second)
					t.Logf("%d a second: %+v", rate, got)
					assert.GreaterOrEqual(t, got.goodput, 0.95*min(float64(rate), capacity))

					assert.NoError(t, n.peers.Shutdown(within(time.Minute)))
					accepted := n.lastKey - warmup.rejected - got.rejected
					assert.EqualValues(t, accepted, n.succeeded.Load()+n.failed.Load(),
						"every accepted request must have ended")
				}
				var kinds sync.WaitGroup
				kinds.Go(func() { loadAndShutDown(reads, readRate, cache.speed) })
				kinds.Go(func() { loadAndShutDown(writes, writeRate, disk.speed) })
				kinds.Wait()
			})
		})
	}
}
