package bench

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

var payload = new(int)

// calls counts callbacks.
type calls struct{ reached, onEnd, onSettled uint64 }

// A node makes production requests, which have OnEnd, a session, payloads, Remind, OnSettled and
// their own quorum. respond delivers the response of member i.
type node struct {
	add     func(key uint64)
	respond func(key, i uint64)
	close   func()
}

func waitlistNode(c *calls) node {
	l := waitlist.New[uint64](waitlist.Options{Timeout: timeout, OnEnd: func(waitlist.Ended) { c.onEnd++ }})
	opts := []waitlist.AddOption{
		waitlist.InSession(new(waitlist.Session)),
		waitlist.Remind(time.Minute, func(waitlist.Tally) time.Duration { return time.Minute }),
		waitlist.OnSettled(timeout, func(waitlist.Tally) { c.onSettled++ }),
	}
	done := func(out waitlist.Outcome[uint64]) {
		if out.Err == nil {
			c.reached++
		}
	}
	peer := func(key, i uint64) waitlist.PeerID { return waitlist.PeerID(ringPeer(key, i)) }
	return node{
		add: func(key uint64) {
			must(l.Add(key, waitlist.Majority(peer(key, 0), peer(key, 1), peer(key, 2)), done, opts...))
		},
		respond: func(key, i uint64) { l.AckWith(key, peer(key, i), payload) },
		close:   func() { must(l.Close()) },
	}
}

func handNode(c *calls) node {
	full := baselines.NewFull(baselines.FullConfig{
		Now:         baselines.SystemClock,
		Timeout:     timeout,
		RemindEvery: time.Minute,
		OnEnd:       func(baselines.Outcome, time.Duration) { c.onEnd++ },
	})
	r := baselines.Request{
		Session:   new(baselines.Session),
		Remind:    func(baselines.Tally) {},
		OnSettled: func(baselines.Tally) { c.onSettled++ },
		Done: func(out baselines.Outcome) {
			if out.Err == nil {
				c.reached++
			}
		},
	}
	return node{
		add: func(key uint64) {
			r.Peers = [3]uint64{ringPeer(key, 0), ringPeer(key, 1), ringPeer(key, 2)}
			must(full.Add(key, &r))
		},
		respond: func(key, i uint64) { full.Respond(key, ringPeer(key, i), payload, nil) },
		close:   full.Close,
	}
}

// BenchmarkProduction keeps 1,000 requests in flight: each step adds one, and three peers respond
// to the oldest.
func BenchmarkProduction(b *testing.B) {
	const inFlight = 1000
	for _, impl := range []struct {
		name string
		open func(*calls) node
	}{{"waitlist", waitlistNode}, {"Full", handNode}} {
		b.Run("impl="+impl.name, func(b *testing.B) {
			var got calls
			n := impl.open(&got)
			defer n.close()
			for key := range uint64(inFlight) {
				n.add(key)
			}
			steps := measure(b, warmUp, func(oldest uint64) {
				n.add(oldest + inFlight)
				for i := range uint64(3) {
					n.respond(oldest, i)
				}
			})
			require.Equal(b, calls{steps, steps, steps}, got)
		})
	}
}
