package recipes

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// loadedNodes starts nodes with the limits of newNode, and returns a function that makes a write
// through each in turn. Reads take the same path.
func loadedNodes(w *world, disks map[string]storage, names ...string) func(context.Context) error {
	var nodes []*node
	for _, self := range names {
		n := newNode(testCluster, waitlist.Options{Timeout: timeout}, three)
		n.endWith(w.ctx)
		for _, peer := range three {
			n.connectSimulated(w, self, peer, disks[peer])
		}
		nodes = append(nodes, n)
	}
	return func(ctx context.Context) error {
		version := w.lastID.Add(1)
		return nodes[int(version)%len(nodes)].write(ctx, "k", "v", version)
	}
}

func writeToHealthyPeers(w *world) func(context.Context) error {
	return loadedNodes(w, newDisks(w, nil), "a")
}

func TestNode_NodesThatShareReplicasSurviveThreeTimesTheirCapacity(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const capacity = 200
		for _, peer := range three {
			w.setSpeed(peer, capacity)
		}
		l := &load{world: w, request: loadedNodes(w, newDisks(w, nil), three...)}
		l.offer(3*capacity, 5*timeout)
		l.checkGoodput(3*capacity, 5*timeout, capacity, 0.95)
		l.offer(0.7*capacity, 2*timeout)
		l.checkAllSucceed(0.7*capacity, 2*timeout)
	})
}

func TestNode_CommitsThatSlowDownFailNoWriteSinceWritesShareThem(t *testing.T) {
	withoutFaults(t, func(w *world) {
		l := &load{world: w, request: loadedNodes(w, newDisks(w, nil), three...)}
		for _, commit := range []time.Duration{5 * time.Millisecond, 50 * time.Millisecond} {
			for _, peer := range three {
				w.servers[peer].SetCommitTime(commit)
			}
			l.checkAllSucceed(120, 3*timeout)
		}
	})
}

func TestNode_OverloadKeepsItsGoodputAndEndsWithTheLoad(t *testing.T) {
	checkOverload(t, speed, shares{0.95, 0.95, 0.75}, writeToHealthyPeers)
}

func TestNode_LastingFivefoldLoadIsRejectedAndDoesNotTimeOut(t *testing.T) {
	withoutFaults(t, func(w *world) {
		l := &load{world: w, request: writeToHealthyPeers(w)}
		l.offer(5*speed, 2*timeout) // some writes time out until the node has found its limit
		assert.Zero(w, l.checkGoodput(5*speed, 3*timeout, speed, 0.95).failed)
	})
}

func TestNode_PeersThatSlowToHalfOfTheLoadServeAllThatTheyCan(t *testing.T) {
	withoutFaults(t, func(w *world) {
		for _, peer := range three {
			w.setSpeed(peer, speed/2)
		}
		l := &load{world: w, request: writeToHealthyPeers(w)}
		l.offer(speed, 2*timeout)
		l.checkGoodput(speed, 5*timeout, speed/2, 0.95)
	})
}

func TestNode_SlowReplicaThatBecomesNeededServesAllThatItCan(t *testing.T) {
	for name, slow := range map[string]string{"local": "a", "remote": "c"} {
		t.Run(name, func(t *testing.T) {
			withoutFaults(t, func(w *world) {
				const rate = speed / 0.87
				for _, peer := range three {
					w.setSpeed(peer, 2*speed)
				}
				w.setSpeed(slow, speed)
				l := &load{world: w, request: writeToHealthyPeers(w)}
				l.checkAllSucceed(rate, 10*timeout) // by then an unbounded queue is longer than a timeout
				w.freeze("b", time.Minute)
				assert.Zero(w, l.checkGoodput(rate, 10*timeout, speed, 0.95).failed)
			})
		})
	}
}

func TestNode_SlowOrFailingLocalDiskFailsNoWriteThatThePeersCanServe(t *testing.T) {
	for name, failure := range map[string]error{"slow": nil, "slow and failing": errOutage} {
		t.Run(name, func(t *testing.T) {
			withoutFaults(t, func(w *world) {
				w.setSpeed("a", speed/10)
				l := &load{world: w, request: loadedNodes(w, newDisks(w, func(peer string, _ *pb.Request) error {
					if peer == "a" {
						return failure
					}
					return nil
				}), "a")}
				l.checkAllSucceed(0.6*speed, 5*timeout)
			})
		})
	}
}

// slowWriters returns three disks that serve that many writes a second, and reads at once.
func slowWriters(w *world, perSecond float64) (disks []storage) {
	for _, peer := range three {
		w.setSpeed(peer, perSecond)
		disks = append(disks, hookedStorage{newMemoryStorage(peer), func(ctx context.Context, r *pb.Request) error {
			if r.Row == nil {
				return nil
			}
			return w.servers[peer].Serve(ctx, 1)
		}})
	}
	return disks
}

// nodeOnDisks returns a node that reaches the disks without a link, whose frames are small.
func nodeOnDisks(w *world, capacity int, disks []storage) *node {
	n := newNode(testCluster, waitlist.Options{Timeout: timeout, Capacity: capacity}, three)
	n.endWith(w.ctx)
	for _, disk := range disks {
		n.connectLocal(disk.identity().Replica, disk)
	}
	return n
}

func TestNode_FastReadsDoNotHideAnOverloadOfWrites(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const capacity, readsPerWrite = 50, 4
		n := nodeOnDisks(w, 0, slowWriters(w, capacity))
		l := &load{world: w, request: func(ctx context.Context) error {
			for range readsPerWrite {
				go n.read(w.ctx, "k")
			}
			return n.write(ctx, "k", "v", 1)
		}}
		l.offer(2*capacity, 4*timeout)
		assert.Zero(w, l.checkGoodput(2*capacity, 4*timeout, capacity, 0.95).failed)
		l.offer(0.7*capacity, 2*timeout)
		l.checkAllSucceed(0.7*capacity, 2*timeout)
	})
}

// These are the two cases of "Large values" in docs/sending.md.
func TestNode_OverloadWithLargeRowsKeepsItsGoodput(t *testing.T) {
	for name, c := range map[string]struct {
		speed    float64
		capacity int
		onset    time.Duration
	}{
		"ten writes in a timeout for each node": {30, 0, 4 * timeout},
		"fewer, with a Capacity":                {12, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withoutFaults(t, func(w *world) {
				disks := slowWriters(w, c.speed)
				var nodes []*node
				for range three {
					nodes = append(nodes, nodeOnDisks(w, c.capacity, disks))
				}
				l := &load{world: w, request: func(ctx context.Context) error {
					return nodes[w.lastID.Add(1)%3].wait(ctx, "k", largeRow).Reason()
				}}
				l.offer(3*c.speed, c.onset)
				assert.Zero(w, l.checkGoodput(3*c.speed, 4*timeout, c.speed, 0.95).failed)
			})
		})
	}
}

func TestNode_OneWriteThatHangsEverywhereFailsNoOther(t *testing.T) {
	withoutFaults(t, func(w *world) {
		n := nodeOnDisks(w, 0, []storage{newSlowStorage("a"), newSlowStorage("b")})
		assert.ErrorIs(w, n.write(w.ctx, "hung", "v", 1), waitlist.ErrTimeout)
		l := &load{world: w, request: func(ctx context.Context) error { return n.write(ctx, "k", "v", 1) }}
		l.checkAllSucceed(50, 2*timeout)
	})
}

func TestNode_RewriteAllOutlastsAPauseOfTheReplicas(t *testing.T) {
	withoutFaults(t, func(w *world) {
		const keys = 50
		disks := slowWriters(w, 10)[:2]
		for i := range keys {
			disks[0].(hookedStorage).rows[strconv.Itoa(i)] = largeRow
		}
		eachKey := func(f func(string) error) (err error) {
			for i := 0; i < keys && err == nil; i++ {
				err = f(strconv.Itoa(i))
			}
			return err
		}
		n := nodeOnDisks(w, 0, disks)
		w.freeze("b", 4*timeout)
		ctx, cancel := context.WithTimeout(w.ctx, 2*timeout)
		defer cancel()
		assert.Error(w, rewriteAll(ctx, n, eachKey))

		assert.NoError(w, rewriteAll(w.ctx, n, eachKey))
		assert.NoError(w, n.peers.Shutdown(w.ctx))
		assert.Equal(w, keys, len(disks[1].(hookedStorage).rows))
	})
}
