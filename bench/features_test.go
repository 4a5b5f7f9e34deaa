package bench

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

type features struct {
	name                                                                string
	onEnd, session, note, remind, onSettled, responses, nack, ownQuorum bool
}

var featureSets = []features{
	{name: "none"},
	{name: "OnEnd", onEnd: true},
	{name: "session", session: true},
	{name: "Note", note: true},
	{name: "Remind", remind: true},
	{name: "OnSettled", onSettled: true},
	{name: "responses", responses: true},
	{name: "nack", nack: true},
	{name: "own-quorum", ownQuorum: true},
	{name: "production", onEnd: true, session: true, remind: true, onSettled: true, responses: true, ownQuorum: true},
}

var payload, errNack = new(int), errors.New("disk full")

// peer returns member i of key's quorum: with ownQuorum one of 100, as on a hash ring.
func (f *features) peer(key, i uint64) uint64 {
	if f.ownQuorum {
		return ringPeer(key, i)
	}
	return i + 1
}

// calls counts callbacks.
type calls struct{ reached, onEnd, onSettled uint64 }

// A node makes requests with a set of features. respond delivers the response of member i.
type node struct {
	add     func(key uint64)
	respond func(key, i uint64)
	close   func()
}

func waitlistNode(f *features, c *calls) node {
	opts := waitlist.Options{Timeout: timeout}
	var add []waitlist.AddOption
	if f.onEnd {
		opts.OnEnd = func(waitlist.Ended) { c.onEnd++ }
	}
	if f.session {
		add = append(add, waitlist.InSession(new(waitlist.Session)))
	}
	if f.note {
		add = append(add, waitlist.Note(payload))
	}
	if f.remind {
		add = append(add, waitlist.Remind(time.Minute, func(waitlist.Tally) time.Duration { return time.Minute }))
	}
	if f.onSettled {
		add = append(add, waitlist.OnSettled(timeout, func(waitlist.Tally) { c.onSettled++ }))
	}
	done := func(out waitlist.Outcome[uint64]) {
		if out.Err == nil {
			c.reached++
		}
	}
	l := waitlist.New[uint64](opts)
	peer := func(key, i uint64) waitlist.PeerID { return waitlist.PeerID(f.peer(key, i)) }
	return node{
		add: func(key uint64) {
			q := majority
			if f.ownQuorum {
				q = waitlist.Majority(peer(key, 0), peer(key, 1), peer(key, 2))
			}
			must(l.Add(key, q, done, add...))
		},
		respond: func(key, i uint64) {
			switch {
			case f.nack && i == 0:
				l.Nack(key, peer(key, i), errNack)
			case f.responses:
				l.AckWith(key, peer(key, i), payload)
			default:
				l.Ack(key, peer(key, i))
			}
		},
		close: func() { must(l.Close()) },
	}
}

func handNode(f *features, c *calls) node {
	cfg := baselines.FullConfig{Now: baselines.SystemClock, Timeout: timeout, RemindEvery: time.Minute}
	r := baselines.Request{Peers: [3]uint64{1, 2, 3}}
	if f.onEnd {
		cfg.OnEnd = func(baselines.Outcome, time.Duration) { c.onEnd++ }
	}
	if f.session {
		r.Session = new(baselines.Session)
	}
	if f.note {
		r.Note = payload
	}
	if f.remind {
		r.Remind = func(baselines.Tally) {}
	}
	if f.onSettled {
		r.OnSettled = func(baselines.Tally) { c.onSettled++ }
	}
	r.Done = func(out baselines.Outcome) {
		if out.Err == nil {
			c.reached++
		}
	}
	full := baselines.NewFull(cfg)
	return node{
		add: func(key uint64) {
			if f.ownQuorum {
				r.Peers = [3]uint64{f.peer(key, 0), f.peer(key, 1), f.peer(key, 2)}
			}
			must(full.Add(key, &r))
		},
		respond: func(key, i uint64) {
			switch {
			case f.nack && i == 0:
				full.Respond(key, f.peer(key, i), nil, errNack)
			case f.responses:
				full.Respond(key, f.peer(key, i), payload, nil)
			default:
				full.Respond(key, f.peer(key, i), nil, nil)
			}
		},
		close: full.Close,
	}
}

// BenchmarkFeatures keeps 1,000 requests in flight: each step adds one, and three peers respond to the oldest.
func BenchmarkFeatures(b *testing.B) {
	const inFlight = 1000
	for _, f := range featureSets {
		for _, impl := range []struct {
			name string
			open func(*features, *calls) node
		}{{"waitlist", waitlistNode}, {"Full", handNode}} {
			b.Run(fmt.Sprintf("request=%s/impl=%s", f.name, impl.name), func(b *testing.B) {
				var got, want calls
				n := impl.open(&f, &got)
				defer n.close()
				for key := range uint64(inFlight) {
					n.add(key)
				}
				want.reached = measure(b, warmUp, func(oldest uint64) {
					n.add(oldest + inFlight)
					for i := range uint64(3) {
						n.respond(oldest, i)
					}
				})
				if f.onEnd {
					want.onEnd = want.reached
				}
				if f.onSettled {
					want.onSettled = want.reached
				}
				require.Equal(b, want, got)
			})
		}
	}
}
