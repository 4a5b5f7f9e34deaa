package fanout_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// In these tests a peer's name is one letter, and a string is a list of peers.

func TestMain(m *testing.M) { kit.RunAndCheckLeaks(m) }

type (
	options = fanout.Options[string, int]
	reply   = fanout.Reply[string, int]
)

const (
	timeout = 10 * time.Second // the default
	hedge   = 10 * time.Millisecond
)

// untimed is for groups outside a synctest bubble, whose calls must not time out on a busy machine.
var untimed = fanout.Config{Options: waitlist.Options{Timeout: waitlist.Forever}}

// failure is an error of a peer. Each is distinct.
type failure struct{ class waitlist.Class }

func (*failure) Error() string { return "out of order" }

// relayed is a failure that wraps an error of this library, as from a peer that uses it too.
type relayed struct {
	failure
	inner error
}

func (r *relayed) Unwrap() error { return r.inner }

// grpcStatus has the methods of gRPC's error and of its status. It counts how often its code is
// read.
type grpcStatus struct {
	visited
	code uint32
}

func (s *grpcStatus) GRPCStatus() *grpcStatus { return s }
func (s *grpcStatus) Code() uint32            { s.Add(1); return s.code }

// errRejected is the rejection of a request in some other list.
var errRejected = waitlist.New[int](waitlist.Options{}).Join(0, func(waitlist.Outcome[int]) {})

var errOutage, errConflict, errFatal, errDown = &failure{0}, &failure{1}, &failure{waitlist.Fatal}, errors.New("link down")

func classify(err error) waitlist.Class {
	switch f := err.(type) {
	case *failure:
		return f.class
	case *relayed:
		return f.class
	}
	return 0
}

func equal(a, b int) bool                          { return a == b }
func split(peers string) []string                  { return strings.Split(peers, "") }
func succeed(context.Context, string) (int, error) { return 1, nil }

func peersOf[T any](replies []fanout.Reply[string, T]) string {
	var peers strings.Builder
	for _, r := range replies {
		peers.WriteString(r.Peer)
	}
	return peers.String()
}

// cluster is a group in a synctest bubble. Its methods return when the bubble is idle.
type cluster struct {
	*fanout.Group[string]
	t     *testing.T
	clock *waitlist.FakeClock // nil on the system clock
}

func newCluster(t *testing.T, cfg fanout.Config) *cluster {
	cfg.Shards, cfg.TrackPeers = 1, true
	c := &cluster{Group: fanout.New[string](cfg), t: t}
	c.clock, _ = cfg.Clock.(*waitlist.FakeClock)
	t.Cleanup(func() {
		c.List().Close()
		<-c.List().Done()
		synctest.Wait()
		assert.Zero(t, c.List().Stats().Running)
		if c.clock != nil {
			assert.Zero(t, c.clock.Armed(), "a timer has outlived its call")
		}
	})
	return c
}

// scenario runs a subtest on the system clock and on a fake one.
func scenario(t *testing.T, name string, test func(*testing.T, *cluster)) {
	scenarioWith(t, name, fanout.Config{}, test)
}

func scenarioWith(t *testing.T, name string, cfg fanout.Config, test func(*testing.T, *cluster)) {
	run := func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, cfg)) }) }
	t.Run(name+"/system clock", run)
	cfg.Clock = waitlist.NewFakeClock(time.Unix(0, 0))
	t.Run(name+"/fake clock", run)
}

func (c *cluster) advance(d time.Duration) {
	if c.clock != nil {
		c.clock.Advance(d)
	} else {
		time.Sleep(d)
	}
	synctest.Wait()
}

func (c *cluster) ids(peers string) []waitlist.PeerID { return c.Roster().IDs(split(peers)...) }

func (c *cluster) names(ids iter.Seq[waitlist.PeerID]) string {
	var names []string
	for id := range ids {
		name, _ := c.Roster().Name(id)
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, "")
}

// zones is two of the zones ab, cd and ef.
func (c *cluster) zones() waitlist.Quorum {
	return waitlist.AtLeastOf(2, waitlist.All(c.ids("ab")...), waitlist.All(c.ids("cd")...), waitlist.All(c.ids("ef")...))
}

func (c *cluster) down(peers string) (ended int) {
	for _, id := range c.ids(peers) {
		ended += c.List().PeerDown(id, errDown)
	}
	synctest.Wait()
	return ended
}

// probe is a Call or Batch whose RPCs return only when the test says so, even if they are canceled.
type probe[T any] struct {
	t  *testing.T
	mu sync.Mutex // orders the RPCs' writes; the test reads after synctest.Wait

	contexts map[string]context.Context
	inboxes  map[string]chan func() (int, error)

	returned atomic.Bool
	replies  []reply
	err      error

	settles    int
	all        []fanout.Reply[string, T]
	settledErr error
}

func newProbe[T any](t *testing.T) *probe[T] {
	return &probe[T]{t: t, contexts: map[string]context.Context{}, inboxes: map[string]chan func() (int, error){}}
}

func (p *probe[T]) rpc(ctx context.Context, peer string) (int, error) {
	inbox := make(chan func() (int, error))
	p.mu.Lock()
	assert.Nil(p.t, p.contexts[peer], "%s was called twice", peer)
	p.contexts[peer], p.inboxes[peer] = ctx, inbox
	p.mu.Unlock()
	select {
	case respond := <-inbox:
		return respond()
	case <-p.t.Context().Done():
		return 0, errOutage
	}
}

func (p *probe[T]) settled(all []fanout.Reply[string, T], err error) {
	p.settles++
	p.all, p.settledErr = all, err
}

// start runs a call. When the test is over it checks that Settled ran once, with the call's error.
func (p *probe[T]) start(call func()) *probe[T] {
	go func() {
		call()
		p.returned.Store(true)
	}()
	p.t.Cleanup(func() {
		synctest.Wait()
		assert.Equal(p.t, 1, p.settles)
		assert.True(p.t, p.err == p.settledErr, "returned %v, settled with %v", p.err, p.settledErr)
	})
	synctest.Wait()
	return p
}

func (c *cluster) call(peers string, opts options) *probe[int] {
	return c.callIn(c.t.Context(), peers, opts)
}

func (c *cluster) callIn(ctx context.Context, peers string, opts options) *probe[int] {
	p := newProbe[int](c.t)
	opts.Settled = p.settled
	return p.start(func() { p.replies, p.err = fanout.Call(ctx, c.Group, split(peers), p.rpc, opts) })
}

// batch writes items, each given by its replicas, to majorities.
func (c *cluster) batch(items ...string) *probe[[]int] {
	return c.batchIn(c.t.Context(), len(items), func(i int) ([]string, int, error) { return split(items[i]), 0, nil })
}

func (c *cluster) batchIn(ctx context.Context, n int, replicas func(int) ([]string, int, error)) *probe[[]int] {
	return c.batchWith(ctx, n, replicas, fanout.BatchOptions[string]{})
}

func (c *cluster) batchWith(ctx context.Context, n int, replicas func(int) ([]string, int, error), opts fanout.BatchOptions[string]) *probe[[]int] {
	p := newProbe[[]int](c.t)
	opts.Classify, opts.Settled = classify, p.settled
	return p.start(func() {
		p.err = fanout.Batch(ctx, c.Group, n, replicas, func(ctx context.Context, peer string, _ []int) error {
			_, err := p.rpc(ctx, peer)
			return err
		}, opts)
	})
}

// do makes the RPCs to peers run respond, one after the other.
func (p *probe[T]) do(peers string, respond func() (int, error)) *probe[T] {
	p.t.Helper()
	for _, peer := range split(peers) {
		require.NotNil(p.t, p.inboxes[peer], "%s was not called", peer)
		p.inboxes[peer] <- respond
		synctest.Wait()
	}
	return p
}

func (p *probe[T]) ok(peers string) *probe[T]              { return p.reply(peers, 1, nil) }
func (p *probe[T]) fail(peers string, err error) *probe[T] { return p.reply(peers, 0, err) }

func (p *probe[T]) reply(peers string, value int, err error) *probe[T] {
	return p.do(peers, func() (int, error) { return value, err })
}

func (p *probe[T]) called() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Keys(p.contexts)), "")
}

// live returns the peers whose contexts have not ended.
func (p *probe[T]) live() string {
	called := p.called()
	p.mu.Lock()
	defer p.mu.Unlock()
	return where(called, func(peer string) bool { return p.contexts[peer].Err() == nil })
}

func (p *probe[T]) wantWaiting(called string) *probe[T] {
	p.t.Helper()
	require.False(p.t, p.returned.Load())
	require.Equal(p.t, called, p.called())
	return p
}

func (p *probe[T]) wantSuccess(peers string) *probe[T] {
	p.t.Helper()
	require.True(p.t, p.returned.Load())
	require.NoError(p.t, p.err)
	require.Equal(p.t, peers, peersOf(p.replies))
	return p
}

// wantError checks the End, that Cause is or wraps cause, and what else the error matches.
func (p *probe[T]) wantError(end waitlist.End, cause error, matches ...error) *fanout.Error {
	p.t.Helper()
	require.IsType(p.t, &fanout.Error{}, p.err)
	err := p.err.(*fanout.Error)
	require.Equal(p.t, end, err.End, "%v", err)
	require.ErrorIs(p.t, err.Cause, cause)
	for _, target := range append(matches, cause) {
		require.ErrorIs(p.t, err, target)
	}
	require.Equal(p.t, end == 0, errors.Is(err, waitlist.ErrNotParked))
	for target, want := range map[error]bool{
		waitlist.ErrUnreachable: end == waitlist.EndUnreachable, context.DeadlineExceeded: end == waitlist.EndTimedOut, fanout.ErrBusy: false,
	} {
		want = want || slices.Contains(matches, target) || errors.Is(err.Cause, target)
		require.Equal(p.t, want, errors.Is(err, target), "whether %q matches %q", err, target)
	}
	if end == 0 {
		require.Empty(p.t, p.called())
		require.Empty(p.t, p.all)
	} else {
		require.NotErrorIs(p.t, err.Cause, waitlist.ErrNotParked)
	}
	return err
}

func (p *probe[T]) wantLost(cause error) *fanout.Error {
	p.t.Helper()
	return p.wantError(waitlist.EndUnreachable, cause, waitlist.ErrUnreachable)
}
