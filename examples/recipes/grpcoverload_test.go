package recipes

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// unbatchedStream sends each request in a frame of its own. The simulated peer then responds to each
// request as soon as it has served it, as serveStream does.
type unbatchedStream struct{ nodeStream }

func (s unbatchedStream) Send(frame *pb.Requests) error {
	for i := range frame.Requests {
		if err := s.nodeStream.Send(&pb.Requests{Requests: frame.Requests[i : i+1]}); err != nil {
			return err
		}
	}
	return nil
}

// loadedNode starts the node "a" with the limits of newNode, and returns a function that makes a
// write. Reads take the same path.
func loadedNode(w *world, peakRate int, disks map[string]storage) func(context.Context) error {
	n := newNode(three, timeout, peakRate)
	n.endWith(w.ctx)
	n.connectLocal("a", disks["a"])
	for _, peer := range three[1:] {
		n.start(peer, func(ctx context.Context) (nodeStream, func() error, error) {
			stream, hangUp, err := openSimulated(ctx, w, peer, disks[peer])
			return unbatchedStream{stream}, hangUp, err
		})
	}
	return func(ctx context.Context) error { return n.write(ctx, "k", "v", w.lastID.Add(1)) }
}

// nodeAtPeak is a node whose peers can just serve its peak rate.
func nodeAtPeak(w *world) func(context.Context) error { return loadedNode(w, speed, newDisks(w, nil)) }

// writeToHealthyPeers is a node whose peers can serve 2.5 times its peak rate.
func writeToHealthyPeers(w *world) func(context.Context) error {
	return loadedNode(w, speed/2.5, newDisks(w, nil))
}

// At ten times the load, an accepted write can wait ten times MaxQueueTime, so some time out.
func TestNode_OverloadKeepsItsGoodputAndEndsWithTheLoad(t *testing.T) {
	checkOverload(t, speed, shares{0.95, 0.95, 0.75}, nodeAtPeak)
}

func TestNode_FiveTimesTheLoadIsRejectedAndDoesNotTimeOut(t *testing.T) {
	withoutFaults(t, func(w *world) {
		l := &load{world: w, request: nodeAtPeak(w)}
		l.offer(5*speed, timeout)
		assert.Zero(w, l.checkGoodput(5*speed, 3*timeout, speed, 0.95).failed)
	})
}

func TestNode_PeersThatSlowToHalfOfThePeakRateServeAllThatTheyCan(t *testing.T) {
	withoutFaults(t, func(w *world) {
		for _, peer := range three {
			w.setSpeed(peer, speed/2)
		}
		l := &load{world: w, request: nodeAtPeak(w)}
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
				l := &load{world: w, request: nodeAtPeak(w)}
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
				l := &load{world: w, request: loadedNode(w, speed, newDisks(w, func(peer string, _ *pb.Request) error {
					if peer == "a" {
						return failure
					}
					return nil
				}))}
				l.checkAllSucceed(0.6*speed, 5*timeout)
			})
		})
	}
}
