package fanout_test

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/fanout"
)

// outages makes adaptive reads of peers that take a millisecond, unless they hang or fail.
type outages struct {
	*cluster
	peers    string
	need     int
	keys     int // of a Gather; 0 for a Call
	deadline time.Duration
	cancels  bool // the caller has no deadline, and cancels after that time instead, as with net/http
	gap      time.Duration
	rotate   bool // each read prefers the next peer
	turn     int

	hung, failing string
	paused        string // they respond late, but in time
}

func (o *outages) respond(ctx context.Context, peer string) (int, error) {
	switch {
	case strings.Contains(o.hung, peer):
		return 0, hang(ctx, nil)
	case strings.Contains(o.failing, peer):
		return 0, errOutage
	case strings.Contains(o.paused, peer) && o.cancels: // the promise is for callers that wait 10 times as long
		return 1, sleep(ctx, o.deadline/10)
	case strings.Contains(o.paused, peer):
		return 1, sleep(ctx, o.deadline*7/10)
	}
	return 1, sleep(ctx, time.Millisecond+time.Duration(peer[0]-'a')*time.Microsecond)
}

// read makes one read, and reports whether it succeeds.
func (o *outages) read(turn int) bool {
	ctx, cancel := context.WithCancel(o.t.Context())
	if o.cancels {
		defer time.AfterFunc(o.deadline, cancel).Stop()
	} else {
		defer cancel()
		ctx, cancel = context.WithTimeout(ctx, o.deadline)
	}
	defer cancel()
	order := func(item int) ([]string, int, error) {
		return split(o.peers + o.peers)[(turn+item)%len(o.peers):][:len(o.peers)], o.need, nil
	}
	if o.keys == 0 {
		peers, _, _ := order(0)
		_, err := fanout.Call(ctx, o.Group, peers, o.respond, options{Need: o.need, Adaptive: true, CancelUnused: true})
		return err == nil
	}
	_, err := fanout.Gather(ctx, o.Group, o.keys, order, func(ctx context.Context, peer string, items []int) ([]result, error) {
		_, err := o.respond(ctx, peer)
		return make([]result, len(items)), err
	}, gatherOptions{Adaptive: true, CancelUnused: true})
	return err == nil
}

// reads makes rounds of reads that start o.gap apart, and returns how many fail.
func (o *outages) reads(rounds, callers int) int {
	var failures atomic.Int64
	for range rounds {
		var round sync.WaitGroup
		for range callers {
			if o.rotate {
				o.turn++
			}
			turn := o.turn
			round.Go(func() {
				if !o.read(turn) {
					failures.Add(1)
				}
			})
			time.Sleep(o.gap)
		}
		round.Wait()
		synctest.Wait()
	}
	return int(failures.Load())
}

// afflict gives each of these peers a random fault, or none, and heals the rest.
func (o *outages) afflict(r *rand.Rand, peers string) {
	o.hung, o.failing, o.paused = "", "", ""
	for _, peer := range split(peers) {
		*pick(r, &o.hung, &o.hung, &o.hung, &o.failing, &o.paused, new(string)) += peer
	}
}

func TestAdaptive_CallsAPeerThatIsBackAfterAnOutage(t *testing.T) {
	for _, caller := range []outages{{deadline: time.Second}, {deadline: 2 * time.Second, cancels: true}} {
		for _, keys := range []int{0, 1, 30} {
			synctest.Test(t, func(t *testing.T) {
				o := caller
				o.cluster, o.peers, o.need, o.keys = newCluster(t, fanout.Config{}), "abc", 2, keys
				require.Zero(t, o.reads(20, 1))
				o.hung = "bc"
				require.Equal(t, 5, o.reads(5, 1))
				time.Sleep(time.Hour)
				o.hung = "b"
				assert.Zero(t, o.reads(40, 1), "%+v", o)
			})
		}
	}
}

func TestAdaptive_EveryCallSucceedsOnceAQuorumHasBeenHealthyForAMinute(t *testing.T) {
	eachSeed(t, 300, func(t *testing.T, c *cluster, r *rand.Rand) {
		o := &outages{cluster: c, peers: "abcdefg"[:pick(r, 2, 3, 3, 3, 5, 7)], keys: pick(r, 0, 0, 1, 20), rotate: pick(r, false, true)}
		o.need, o.deadline = 1+r.IntN(len(o.peers)-1), pick(r, 100*time.Millisecond, time.Second, time.Minute)
		if o.cancels = r.IntN(3) == 0; o.cancels {
			o.deadline = pick(r, 2*time.Second, 2*time.Second, 5*time.Second)
		}
		o.reads(pick(r, 0, 15), 1)
		for range 1 + r.IntN(5) {
			o.afflict(r, shuffled(r, o.peers)[r.IntN(2):])
			o.reads(1+r.IntN(8), pick(r, 1, 1, 25))
			time.Sleep(pick(r, 0, time.Second, time.Hour))
		}

		others := shuffled(r, o.peers)[o.need:]
		o.afflict(r, others)
		if busy := r.IntN(10) == 0; busy {
			o.gap = 80 * time.Millisecond
			o.reads(1, int(time.Minute/o.gap))
		} else {
			for range 4 {
				o.reads(pick(r, 0, 0, 1), 1)
				time.Sleep(15 * time.Second)
			}
		}
		for range 4 {
			require.Zero(t, o.reads(4, pick(r, 1, 1, 30)), "%+v", *o)
			o.afflict(r, others)
		}
	})
}

// The budget may pay for only the first hedges of a burst, which must not then be taken for busy traffic.
func TestAdaptive_ABurstAfterAQuietMinuteSucceeds(t *testing.T) {
	eachSeed(t, 80, func(t *testing.T, c *cluster, r *rand.Rand) {
		o := &outages{cluster: c, peers: "abcdefghi"[:pick(r, 5, 7, 9)], keys: pick(r, 0, 1, 4), deadline: 50 * time.Millisecond}
		o.need = len(o.peers)/2 + 1
		for range 1 + r.IntN(4) {
			o.afflict(r, o.peers)
			o.reads(1+r.IntN(6), pick(r, 1, 1, 4))
		}
		o.afflict(r, shuffled(r, o.peers)[o.need:])
		time.Sleep(time.Minute)

		var callers sync.WaitGroup
		for caller := range 20 {
			callers.Go(func() {
				for range 2 {
					assert.True(t, o.read(caller), "caller %d", caller)
				}
			})
			time.Sleep(150 * time.Microsecond)
		}
		callers.Wait()
	})
}
