package pipeline_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/pipeline"
)

// A node is a list and its Peers. Its quorum is a majority of the peers 1, 2 and 3.
type node struct {
	*testing.T
	list    *waitlist.WaitingList[int]
	peers   *pipeline.Peers[int]
	quorum  waitlist.Quorum
	log     logBuffer
	lastKey int
	inline  func(key int) // if set, a member without a Run that responds to each offered write

	succeeded, failed atomic.Int64
}

func newNode(t *testing.T, listOpts waitlist.Options, opts pipeline.Options) *node {
	listOpts.PeerName = func(id waitlist.PeerID) string { return fmt.Sprint("n", uint64(id)) }
	n := &node{T: t, list: waitlist.New[int](listOpts), quorum: waitlist.Majority(1, 2, 3)}
	opts.Logger = slog.New(slog.NewTextHandler(&n.log, nil))
	n.peers = pipeline.NewPeers[int](n.list, opts)
	t.Cleanup(func() {
		_ = n.peers.Shutdown(within(0))
		assert.NoError(t, n.peers.Shutdown(within(time.Hour)))
	})
	return n
}

// inNode runs a test in a bubble, on a node that has no peers yet.
func inNode(t *testing.T, listOpts waitlist.Options, opts pipeline.Options, test func(*node)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) { test(newNode(t, listOpts, opts)) })
}

// inCluster is like inNode, but starts a replica for each profile.
func inCluster(t *testing.T, listOpts waitlist.Options, opts pipeline.Options, profiles []profile, test func(*node, []*replica)) {
	t.Helper()
	inNode(t, listOpts, opts, func(n *node) {
		replicas := newReplicas(profiles)
		n.connect(replicas, 0)
		test(n, replicas)
	})
}

// connect starts the replicas as the peers from 1 up. The peer self is reached through Local.
func (n *node) connect(replicas []*replica, self waitlist.PeerID) {
	for i, r := range replicas {
		id := waitlist.PeerID(i + 1)
		ack := func(key int) { n.list.Ack(key, id) }
		if id == self {
			n.peers.Start(id, r.local(ack))
		} else {
			n.peers.Start(id, r.remote(ack))
		}
	}
	synctest.Wait()
}

// results are those of the writes that ended or were rejected during a load.
type results struct {
	goodput          float64 // successes a second
	failed, rejected int
}

// offer adds writes at a fixed rate, whatever becomes of them.
func (n *node) offer(rate int, d time.Duration) (r results) {
	const step = 2 * time.Millisecond
	succeeded, failed := n.succeeded.Load(), n.failed.Load()
	done := func(out waitlist.Outcome[int]) {
		if out.Err == nil {
			n.succeeded.Add(1)
		} else {
			n.failed.Add(1)
		}
	}
	var slept time.Duration
	sleepUntil := func(passed time.Duration) {
		time.Sleep(passed - slept)
		slept = passed
	}
	for offered, passed := 0, step; passed <= d; passed += step {
		for ; offered < int(float64(rate)*passed.Seconds()); offered++ {
			sleepUntil(passed - step)
			if n.offerOne(done) != nil {
				r.rejected++
			}
		}
	}
	sleepUntil(d.Truncate(step))
	r.goodput, r.failed = float64(n.succeeded.Load()-succeeded)/d.Seconds(), int(n.failed.Load()-failed)
	return r
}

func (n *node) offerOne(done func(waitlist.Outcome[int]), opts ...waitlist.AddOption) error {
	n.lastKey++
	err := n.list.Add(n.lastKey, n.quorum, done, append(opts, waitlist.Message(n.lastKey))...)
	if err == nil && n.inline != nil {
		n.inline(n.lastKey)
	}
	return err
}

// A profile describes a replica.
type profile struct {
	speed     float64               // messages a second
	commit    time.Duration         // of a group of messages
	cost      func(key int) float64 // how many ordinary messages one is worth; nil means 1
	roundTrip time.Duration         // delays each response, without occupying the replica
	jitter    time.Duration         // adds up to this much to that delay, which reorders responses
	// delay, if set, adds to that delay too. Its argument is the time since the replica started.
	delay  func(key int, since time.Duration) time.Duration
	buffer int  // how many messages it holds; 0 means socketBuffer
	busy   bool // it hangs up when its buffer is full, and does not block Send
}

const socketBuffer = 30_000 // messages

var errBusy = errors.New("busy")

func threeAlike(p profile) []profile { return []profile{p, p, p} }

func replicasOf(speeds ...float64) (all []profile) {
	for _, speed := range speeds {
		all = append(all, profile{speed: speed})
	}
	return all
}

// A replica is a server that nodes connect to. Its work outlives a connection.
type replica struct {
	*finite.Server
	profile
	started time.Time
	held    chan struct{} // has an element for each message in the buffer

	mu   sync.Mutex
	dead bool
	end  context.CancelCauseFunc // of the latest connection
}

func newReplicas(profiles []profile) (all []*replica) {
	for _, p := range profiles {
		if p.cost == nil {
			p.cost = func(int) float64 { return 1 }
		}
		if p.delay == nil {
			p.delay = func(int, time.Duration) time.Duration { return 0 }
		}
		r := &replica{Server: finite.NewServer(p.speed), profile: p, started: time.Now(), held: make(chan struct{}, cmp.Or(p.buffer, socketBuffer))}
		r.SetCommitTime(p.commit)
		all = append(all, r)
	}
	return all
}

func (r *replica) setDead(dead bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead = dead; dead && r.end != nil {
		r.end(errReset)
	}
}

type dialFunc = func(context.Context) (pipeline.Conn[int], error)

// local returns a dial function whose store commits each batch as one request.
func (r *replica) local(respond func(key int)) dialFunc {
	return pipeline.Local(func(ctx context.Context, batch []int) error {
		cost := 0.0
		for _, key := range batch {
			cost += r.cost(key)
		}
		if err := r.Serve(ctx, cost); err != nil {
			return err
		}
		for _, key := range batch {
			respond(key)
		}
		return nil
	})
}

// remote returns a dial function whose connections deliver one response in each frame.
func (r *replica) remote(respond func(key int)) dialFunc {
	return func(ctx context.Context) (pipeline.Conn[int], error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.dead {
			return pipeline.Conn[int]{}, errRefused
		}
		ctx, r.end = context.WithCancelCause(ctx)
		responses := make(chan int, socketBuffer)
		return pipeline.Conn[int]{
			Send: func(batch []int) error { return r.accept(ctx, batch, responses) },
			Recv: func() (int, error) {
				select {
				case key := <-responses:
					respond(key)
					return 1, nil
				case <-ctx.Done():
					return 0, context.Cause(ctx)
				}
			},
			Close: func() error { return nil },
		}, nil
	}
}

func (r *replica) accept(ctx context.Context, batch []int, responses chan<- int) error {
	for _, key := range batch {
		if r.busy && len(r.held) == cap(r.held) {
			return errBusy
		}
		select {
		case r.held <- struct{}{}:
		case <-ctx.Done():
			return net.ErrClosed
		}
		r.Submit(r.cost(key), func() {
			<-r.held
			if delay := r.roundTrip + r.jitter*time.Duration(key*37%101)/100 + r.delay(key, time.Since(r.started)); delay > 0 {
				time.AfterFunc(delay, func() { responses <- key })
			} else {
				responses <- key
			}
		})
	}
	return nil
}
