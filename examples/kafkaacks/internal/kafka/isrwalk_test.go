package kafka

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// isrWalk takes random steps on a partition, and checks the guarantees of acks=all.
type isrWalk struct {
	*loneLeader
	rnd          *rand.Rand
	ids          []int32         // of the followers
	has          map[int32]int64 // each follower's log end offset
	acknowledged int64           // a producer has been told that the offsets below it are committed
	seen         map[string]int  // how often the rare cases have occurred
}

func (w *isrWalk) step() {
	id := w.ids[w.rnd.IntN(len(w.ids))]
	switch n := w.rnd.IntN(100); {
	case n < 20:
		w.batches++
		w.send(w.batches, acksAll, w.checkReply)
	case n < 40:
		w.produce(acksLeader)
	case n < 45: // a producer's retry
		w.send(w.rnd.Int64N(w.batches+1), acksAll, w.checkReply)
	case n < 50 && w.acknowledged > 0: // a retry that passed the check in append some steps ago
		offset := w.acknowledged - 1
		w.DelayProduce(offset, time.Minute, new(waitlist.Session), w.hasMinISR, func(err error) { w.checkReply(offset, err) })
	case n < 78:
		w.fetchAll(id)
	case n < 88: // a partial fetch
		w.fetch(id, w.has[id])
		w.has[id] += w.rnd.Int64N(w.log.End() - w.has[id] + 1)
	case n < 93:
		// The leader can detect a loss only by a fetch, and after its restart only if it has had an
		// earlier fetch: see Broker.host.
		w.fetch(id, w.has[id])
		w.has[id] = w.rnd.Int64N(w.has[id] + 1)
		w.fetch(id, w.has[id])
	case n < 98:
		time.Sleep(time.Duration(w.rnd.Int64N(int64(testLag))))
		w.removeLagging(time.Now())
	default:
		w.restart(w.rnd.Int64N(w.HighWatermark() + 1))
		if w.HighWatermark() < w.acknowledged {
			w.seen["a stale checkpoint"]++
		}
	}
	if len(w.joiners()) > 1 {
		w.seen["two joiners"]++
	}
	w.checkISR()
}

func (w *isrWalk) fetchAll(id int32) {
	w.fetch(id, w.has[id])
	w.has[id] = w.log.End()
}

func (w *isrWalk) checkReply(offset int64, err error) {
	switch {
	case err == nil:
		require.GreaterOrEqual(w.t, len(w.inSync()), w.minISR, "acks=all has succeeded with too small an ISR")
		w.acknowledged = max(w.acknowledged, offset+1)
		w.seen["a success"]++
	case errors.Is(err, kerr.NotEnoughReplicasAfterAppend) && len(w.joiners()) > 0:
		w.seen["too small an ISR beside a joiner"]++
	}
}

func (w *isrWalk) checkISR() {
	for _, id := range w.inSync()[1:] {
		require.GreaterOrEqual(w.t, w.has[id], max(w.acknowledged, w.HighWatermark()), "broker %d is in sync, and lacks committed records", id)
	}
}

func TestISR_RandomStepsLoseNoAcknowledgedRecord(t *testing.T) {
	seen := make(map[string]int)
	for seed := range uint64(quick.FullOrShort(600, 60)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			replicas := []int32{1, 2, 3, 4, 5}[:3+seed%3]
			withLoneLeader(t, replicas, replicas, func(l *loneLeader) {
				w := &isrWalk{
					loneLeader: l, rnd: rand.New(rand.NewPCG(seed, 0)),
					ids: replicas[1:], has: make(map[int32]int64), seen: seen,
				}
				for range 400 {
					w.step()
				}
				for range 4 { // the faults have ended, and the load goes on
					for _, id := range w.ids {
						w.produce(acksLeader)
						w.fetchAll(id)
						w.checkISR()
					}
				}
				require.Equal(l.t, replicas, w.inSync())
			})
		})
	}
	require.Len(t, seen, 4, "the steps have missed a case: %v", seen)
}
