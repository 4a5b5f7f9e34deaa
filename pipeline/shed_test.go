package pipeline_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

const replicaSpeed = 500 // writes a second

// inLimitedNode runs a test on a node with a timeout of a second, and both limits against overload.
func inLimitedNode(t *testing.T, test func(*node)) {
	opts := pipeline.Options{MaxInFlight: replicaSpeed / 4, MaxQueueTime: 100 * time.Millisecond}
	inNode(t, waitlist.Options{Timeout: time.Second}, opts, test)
}

// startNacking starts a replica that nacks the writes that match, and acks the others.
func (n *node) startNacking(id waitlist.PeerID, class waitlist.Class, matches func(key int) bool) {
	n.peers.Start(id, pipeline.Local(func(_ context.Context, batch []int) error {
		for _, key := range batch {
			if matches(key) {
				n.list.NackAs(key, id, errDisk, class)
			} else {
				n.list.Ack(key, id)
			}
		}
		return nil
	}))
}

// startSteady starts a replica that responds to each write as soon as it has stored that one.
func (n *node) startSteady(id waitlist.PeerID, perWrite time.Duration) {
	n.startResponding(id, perWrite, func(key int) { n.list.Ack(key, id) })
}

func (n *node) startResponding(id waitlist.PeerID, perWrite time.Duration, respond func(key int)) {
	n.peers.Start(id, newReplicas(replicasOf(1 / perWrite.Seconds()))[0].remote(respond))
}

func share(t testing.TB, of float64) func(int) bool {
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	return func(int) bool { return random.Float64() < of }
}

func TestShedding_FullDiskDoesNotSwitchTheLimitsOff(t *testing.T) {
	for _, c := range []struct {
		load, nacked float64 // a disk that is full still serves reads
		class        waitlist.Class
	}{{1.2, 1, 0}, {2, 1, 1}, {5, 1, 0}, {2, 0.7, 0}, {3, 0.5, 0}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			quick.SkipAllBut(t, "{load:2_nacked:1_class:1}")
			inLimitedNode(t, func(n *node) {
				n.startDisk(1, 0, 0)
				n.startNacking(2, c.class, share(n, c.nacked))
				n.startSteady(3, time.Second/replicaSpeed)
				n.offer(int(c.load*replicaSpeed), 4*time.Second)
				r := n.offer(int(c.load*replicaSpeed), 4*time.Second)
				assert.GreaterOrEqual(n, r.goodput, 0.95*replicaSpeed, "as if the peer were dead")
				assert.Less(n, float64(r.failed), 0.05*4*replicaSpeed)
			})
		})
	}
}

func TestShedding_FullDisksAreNotTakenForConflicts(t *testing.T) {
	quick.Skip(t)
	type ids = []waitlist.PeerID
	for name, c := range map[string]struct {
		quorum     waitlist.Quorum
		full, slow ids
		inline     bool // peer 1 is a healthy member without a Run
	}{
		"1 of 2": {waitlist.AtLeast(1, 2, 3), ids{2}, ids{3}, false},
		"1 of 3": {waitlist.AtLeast(1, 2, 3, 4), ids{2, 3}, ids{4}, false},
		"2 of 4": {waitlist.AtLeast(2, 2, 3, 4, 5), ids{2, 3}, ids{4, 5}, false},
		"3 of 5": {waitlist.Majority(1, 2, 3, 4, 5), ids{2, 3}, ids{4, 5}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inLimitedNode(t, func(n *node) {
				n.quorum = c.quorum
				if c.inline {
					n.inline = func(key int) { n.list.Ack(key, 1) }
				}
				for _, id := range c.full {
					n.startNacking(id, 0, share(n, 1))
				}
				for _, id := range c.slow {
					n.startSteady(id, time.Second/replicaSpeed)
				}
				n.offer(2*replicaSpeed, 4*time.Second)
				assert.GreaterOrEqual(n, n.offer(2*replicaSpeed, 4*time.Second).goodput, 0.95*replicaSpeed)
			})
		})
	}
}

// ackUnless returns a function that responds for a peer: it nacks conflicts, and acks the rest.
func (n *node) ackUnless(id waitlist.PeerID, conflict func(key int) bool) func(key int) {
	return func(key int) {
		if conflict(key) {
			n.list.NackAs(key, id, errDisk, 1)
		} else {
			n.list.Ack(key, id)
		}
	}
}

func TestShedding_ConflictsDoNotHideAFullDisk(t *testing.T) {
	quick.Skip(t)
	conflict := func(key int) bool { return key%10 < 3 }
	inLimitedNode(t, func(n *node) {
		n.startNacking(1, 1, conflict)
		n.startNacking(2, 1, share(n, 1))
		n.startResponding(3, time.Second/replicaSpeed, n.ackUnless(3, conflict))
		n.offer(5*replicaSpeed, 4*time.Second)
		assert.GreaterOrEqual(n, n.offer(5*replicaSpeed, 4*time.Second).goodput, 0.95*replicaSpeed)
	})
}

func TestShedding_SomeNacksCauseNoRejection(t *testing.T) {
	const frozen, spare, thrashing = time.Hour, 1200 * time.Millisecond / replicaSpeed, 100 * time.Millisecond
	half := func(key int) bool { return key%2 == 0 }
	for name, c := range map[string]struct {
		conflicts func(int) bool
		third     time.Duration // for each write
	}{
		"half, with a frozen spare":         {half, frozen},
		"half, with a spare that is slower": {half, spare},
		"in bursts, likewise":               {func(key int) bool { return key%200 < 25 }, spare},
		"a third, with a thrashing spare":   {share(t, 0.35), thrashing},
		"a tenth, with a thrashing spare":   {share(t, 0.1), thrashing},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "half,_with_a_frozen_spare")
			inLimitedNode(t, func(n *node) {
				n.startDisk(1, 0, 0)
				n.startNacking(2, 1, c.conflicts)
				n.startSteady(3, c.third)
				assert.Zero(n, n.offer(replicaSpeed, 5*time.Second).rejected)
			})
		})
	}
}

func TestShedding_NacksThatAllReplicasGiveCountAgainstNone(t *testing.T) {
	notFound := func(key int) bool { return key%10 != 0 }
	inLimitedNode(t, func(n *node) {
		n.startNacking(1, 1, notFound)
		n.startNacking(2, 1, notFound)
		n.startDisk(3, 0, 0).inject(stallOnWrites)
		assert.Zero(n, n.offer(4*replicaSpeed, 2*time.Second).rejected, "with a frozen spare")
	})
	inLimitedNode(t, func(n *node) {
		n.startNacking(1, 1, notFound)
		n.peers.Start(2, pipeline.Local(failAlways))
		n.startResponding(3, time.Second/replicaSpeed, n.ackUnless(3, notFound))
		assert.Positive(n, n.offer(2*replicaSpeed, 4*time.Second).rejected)
		assert.Zero(n, n.list.Stats().TimedOut, "with a dead peer and a slow one")
	})
}

// offerSettling offers writes that keep settling for a while, and returns how many were rejected.
func (n *node) offerSettling(d, within time.Duration) (rejected int) {
	settles := waitlist.OnSettled(within, func(waitlist.Tally) {})
	for range int(d.Seconds() * replicaSpeed) {
		if n.offerOne(func(waitlist.Outcome[int]) {}, settles) != nil {
			rejected++
		}
		time.Sleep(time.Second / replicaSpeed)
	}
	return rejected
}

func TestShedding_SpareThatIsBusyWithSettlingWritesIsNotSwamped(t *testing.T) {
	quick.Skip(t)
	conflict := func(key int) bool { return key%10 < 3 }
	orRareError := func(key int) bool { return conflict(key) || key%100 == 55 }
	for name, c := range map[string]struct {
		nacksOfFirst   func(int) bool
		secondIsInline bool
	}{
		"by conflicts, most of which it never sees": {conflict, false},
		"by those and rare errors of one replica":   {orRareError, false},
		"likewise, beside an inline replica":        {orRareError, true},
	} {
		t.Run(name, func(t *testing.T) {
			inLimitedNode(t, func(n *node) {
				n.startNacking(1, 1, c.nacksOfFirst)
				if c.secondIsInline {
					n.inline = n.ackUnless(2, conflict)
				} else {
					n.startNacking(2, 1, conflict)
				}
				n.startResponding(3, 5*time.Second/2/replicaSpeed, n.ackUnless(3, conflict))
				assert.Zero(n, n.offerSettling(4*time.Second, time.Second))
			})
		})
	}
	t.Run("by a short burst of nacks", func(t *testing.T) {
		inLimitedNode(t, func(n *node) {
			const burst = 4 * replicaSpeed // its first key
			n.startDisk(1, 0, 0)
			n.startNacking(2, 0, func(key int) bool { return burst <= key && key < burst+replicaSpeed/10 })
			n.startSteady(3, 2*time.Second/replicaSpeed)
			assert.Zero(n, n.offerSettling(6*time.Second, 30*time.Second))
		})
	})
}

func TestShedding_FullDiskIsShedWithSettlingWritesToo(t *testing.T) {
	quick.Skip(t)
	// If only some writes are nacked, most of the slow replica's backlog is settling.
	for _, nacked := range []float64{1, 0.4} {
		inLimitedNode(t, func(n *node) {
			n.startDisk(1, 0, 0)
			n.startNacking(2, 0, share(n, nacked))
			n.startDisk(3, 0, 9*time.Second/5/replicaSpeed)
			n.offerSettling(4*time.Second, 5*time.Second)
			before := n.list.Stats().TimedOut
			assert.Positive(n, n.offerSettling(8*time.Second, 5*time.Second))
			assert.Equal(n, before, n.list.Stats().TimedOut)
		})
	}
}

func TestShedding_PeerThatRespondsInBatchesIsNotSwampedAnewAfterEachCatchUp(t *testing.T) {
	quick.Skip(t)
	// One call of store takes 2.5 to 3 times MaxQueueTime, so the slowest writes are near the
	// deadline.
	for _, speed := range []int{replicaSpeed / 2, replicaSpeed * 2 / 5} {
		t.Run(fmt.Sprint(speed, " writes a second"), func(t *testing.T) {
			inLimitedNode(t, func(n *node) {
				n.startDisk(1, 0, time.Second/time.Duration(speed))
				n.startNacking(2, 0, share(n, 1))
				n.startDisk(3, 0, 0)
				n.offer(2*speed, 4*time.Second)
				r := n.offer(2*speed, 6*time.Second)
				assert.Greater(n, r.goodput, 0.95*float64(speed))
				assert.Less(n, float64(r.failed), 0.01*6*r.goodput)
			})
		})
	}
}

func TestShedding_PeerThatCatchesUpWithEachBatchUnaidedCausesNoRejection(t *testing.T) {
	quick.Skip(t)
	// The spare serves half of the load, and is needed for less than that.
	for name, takes := range map[string]struct{ perCall, perMessage time.Duration }{
		"slow for each write": {perMessage: 2 * time.Second / replicaSpeed},
		"slow for each call":  {perCall: 250 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inLimitedNode(t, func(n *node) {
				n.startDisk(1, 0, 0)
				n.startNacking(2, 0, func(key int) bool { return key%10 < 3 })
				n.startDisk(3, takes.perCall, takes.perMessage)
				n.offer(replicaSpeed, 2*time.Second)
				r := n.offer(replicaSpeed, 4*time.Second)
				assert.Zero(n, r.rejected+r.failed)
			})
		})
	}
}

func TestShedding_RepairedPeerIsNotBlamedWhileTheSwampedOneIsFrozen(t *testing.T) {
	quick.Skip(t)
	for phase := time.Duration(0); phase < 400*time.Millisecond; phase += 100 * time.Millisecond {
		inLimitedNode(t, func(n *node) {
			var repaired, frozen atomic.Bool
			thaw := make(chan struct{})
			defer close(thaw)
			n.startDisk(1, 0, 0)
			n.startNacking(2, 0, func(int) bool { return !repaired.Load() })
			n.startResponding(3, time.Second/replicaSpeed, func(key int) {
				if frozen.Load() {
					<-thaw
				}
				n.list.Ack(key, 3)
			})
			require.Positive(n, n.offer(2*replicaSpeed, time.Second+phase).rejected)
			frozen.Store(true)
			n.offer(2*replicaSpeed, 500*time.Millisecond)
			repaired.Store(true)
			n.offer(replicaSpeed, 500*time.Millisecond)
			assert.Zero(n, n.offer(replicaSpeed, time.Second).rejected)
		})
	}
}

func TestShedding_NacksOfANeededMemberLeaveTheLimitsOn(t *testing.T) {
	quick.Skip(t)
	inLimitedNode(t, func(n *node) {
		n.peers.Start(1, pipeline.Local(failAlways))
		n.startNacking(2, 0, share(n, 0.4))
		n.startSteady(3, time.Second/replicaSpeed)
		n.offer(2*replicaSpeed, 3*time.Second)
		assert.InEpsilon(n, 0.6*replicaSpeed, n.offer(2*replicaSpeed, 3*time.Second).goodput, 0.1)
	})
}

func TestShedding_SlowMemberWithoutAVoteCausesNoRejection(t *testing.T) {
	quick.Skip(t)
	inLimitedNode(t, func(n *node) {
		n.startDisk(1, 0, 0)
		n.startNacking(2, 0, share(n, 0.7))
		n.startDisk(3, 0, 0).inject(stallOnWrites)
		n.startSteady(4, 2*time.Second/replicaSpeed)
		n.quorum = waitlist.Weighted(2, map[waitlist.PeerID]uint64{1: 1, 2: 1, 3: 1, 4: 0})
		assert.Zero(n, n.offer(replicaSpeed, 4*time.Second).rejected)
	})
}

func TestShedding_NackIsAResponseUnderAnswered(t *testing.T) {
	inLimitedNode(t, func(n *node) {
		n.startDisk(1, 0, 0)
		n.startNacking(2, 0, share(n, 1))
		n.startSteady(3, 2*time.Second/replicaSpeed)
		n.write(waitlist.All(3), 2*replicaSpeed, waitlist.Timeout(time.Minute)) // these swamp it
		n.quorum = waitlist.Answered(n.quorum)
		r := n.offer(replicaSpeed, 2*time.Second)
		assert.Zero(n, r.rejected+r.failed)
	})
}

func TestShedding_EndsOnceTheDiskIsRepaired(t *testing.T) {
	inLimitedNode(t, func(n *node) {
		var repaired atomic.Bool
		n.startDisk(1, 0, 0)
		n.startNacking(2, 0, func(int) bool { return !repaired.Load() })
		n.startSteady(3, time.Second/replicaSpeed)
		require.Positive(n, n.offer(2*replicaSpeed, 2*time.Second).rejected)
		repaired.Store(true)
		n.offer(2*replicaSpeed, time.Second)
		assert.Zero(n, n.offer(2*replicaSpeed, time.Second).rejected)
	})
}

func TestShedding_FrozenSpareRejectsNothingWhileANeededPeerReconnects(t *testing.T) {
	for name, reconnect := range map[string]func(*node, *disk){
		"its connection breaks": func(_ *node, d *disk) {
			d.inject(func(context.Context, []int) error {
				d.repair()
				return errReset
			})
		},
		"it moves": func(n *node, d *disk) {
			n.peers.Start(2, func(ctx context.Context) (pipeline.Conn[int], error) {
				time.Sleep(50 * time.Millisecond)
				return pipeline.Local(d.store)(ctx)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLimitedNode(t, func(n *node) {
				n.startDisk(1, 0, 0)
				needed := n.startDisk(2, 0, 0)
				n.startDisk(3, 0, 0).inject(stallOnWrites)
				for range quick.FullOrShort(10, 3) {
					reconnect(n, needed)
					r := n.offer(replicaSpeed, 300*time.Millisecond)
					require.Zero(n, r.rejected+r.failed)
				}
			})
		})
	}
}

func TestShedding_PeerThatDropsEveryConnectionIsNotExpectedBack(t *testing.T) {
	opts := pipeline.Options{MaxInFlight: 100, MaxQueueTime: 2 * time.Second} // above the longest backoff
	inNode(t, waitlist.Options{Timeout: 20 * time.Second}, opts, func(n *node) {
		n.startDisk(1, 0, 0)
		n.startDisk(2, 0, 0).inject(func(_ context.Context, batch []int) error {
			if len(batch) > 0 {
				return errReset
			}
			return nil
		})
		n.startDisk(3, 0, 20*time.Millisecond)
		assert.Positive(n, n.offer(100, 10*time.Second).rejected)
	})
}

func TestShedding_RejectsOnlyIfThePeersThatAreBehindCouldCompleteTheQuorum(t *testing.T) {
	const local, away, alsoAway, learner waitlist.PeerID = 1, 2, 3, 4
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.alsoRun(away, refuse, shedding)
		b.alsoRun(alsoAway, refuse, shedding)
		b.alsoRun(learner, accept, shedding)
		for key := 11; key <= 13; key++ {
			require.NoError(b, b.list.Add(key, waitlist.All(learner), b.ends.Record, waitlist.Message(key)))
		}
		b.fallBehind()
		assert.NoError(b, b.try(waitlist.Majority(away, alsoAway, peer)))
		assert.NoError(b, b.try(waitlist.Weighted(2, map[waitlist.PeerID]uint64{local: 1, away: 1, alsoAway: 1, learner: 0})))
		err := b.try(waitlist.Weighted(2, map[waitlist.PeerID]uint64{local: 1, away: 1, peer: 1, learner: 0}))
		assert.EqualError(b, err, "waitlist: not parked: the quorum needs peers that are behind: 7")
	})
}
