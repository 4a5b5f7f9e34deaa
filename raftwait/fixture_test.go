package raftwait_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/raftwait"
)

func TestMain(m *testing.M) { kit.RunAndCheckLeaks(m) }

const timeout = 2 * time.Second

var errRefused = errors.New("refused")

// fixture is a host with one log, which has applied index 10 of term 1 and knows leader 1.
type fixture struct {
	t    *testing.T
	host *raftwait.Host[string]
	*raftwait.Log[string]
	writes, reads, unavailable *waitlist.WaitingList[uint64]
}

// withFixture runs test in a bubble. The default of opts.Timeout is timeout.
func withFixture(t *testing.T, opts raftwait.Options, test func(*testing.T, *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		if opts.Timeout == 0 {
			opts.Timeout = timeout
		}
		f := &fixture{t: t, host: raftwait.NewHost[string](opts)}
		defer f.host.Close()
		lists := f.host.Lists()
		f.writes, f.reads, f.unavailable = lists[0], lists[1], lists[2]
		test(t, f.open("shard 7"))
	})
}

// open returns a fixture for another log of the same host.
func (f fixture) open(name string) *fixture {
	f.Log = f.host.Open(name, 1, 10)
	f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 10})
	return &f
}

// call is a request that runs on its own goroutine.
type call struct {
	t      *testing.T
	cancel context.CancelFunc
	ids    chan uint64 // those that submit or ask was given
	done   chan struct{}
	result string
	err    error
}

func (f *fixture) start(request func(context.Context, *call) error) *call {
	ctx, cancel := context.WithCancel(f.t.Context())
	c := &call{t: f.t, cancel: cancel, ids: make(chan uint64, 1000), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.err = request(ctx, c)
	}()
	synctest.Wait()
	return c
}

func (f *fixture) write() *call {
	return f.start(func(ctx context.Context, c *call) (err error) {
		c.result, err = f.Propose(ctx, func(_ context.Context, id uint64) error { c.ids <- id; return nil })
		return err
	})
}

func (f *fixture) read() *call {
	return f.start(func(ctx context.Context, c *call) error { return f.Read(ctx, func(id uint64) { c.ids <- id }) })
}

func (f *fixture) wait(index uint64) *call {
	return f.start(func(ctx context.Context, _ *call) error { return f.Wait(ctx, index) })
}

// problems returns the notes of the unavailable logs.
func (f *fixture) problems() (notes []string) {
	for parked := range f.unavailable.All() {
		notes = append(notes, fmt.Sprint(parked.Note))
	}
	return notes
}

// id returns the next id that the request has passed to submit or ask.
func (c *call) id() uint64 {
	c.t.Helper()
	synctest.Wait()
	require.NotEmpty(c.t, c.ids, "submit or ask has not been called")
	return <-c.ids
}

func (c *call) requireParked() {
	c.t.Helper()
	synctest.Wait()
	if kit.IsClosed(c.done) {
		c.t.Fatalf("the request has returned: %v", c.err)
	}
}

// requireEnded checks that a request that was parked has returned want, which may be nil.
func (c *call) requireEnded(want error) {
	c.t.Helper()
	synctest.Wait()
	require.True(c.t, kit.IsClosed(c.done), "the request has not returned")
	require.ErrorIs(c.t, c.err, want)
	require.NotErrorIs(c.t, c.err, waitlist.ErrNotParked)
}

func (c *call) requireRejected(want error) {
	c.t.Helper()
	synctest.Wait()
	require.True(c.t, kit.IsClosed(c.done), "the request has not returned")
	require.ErrorIs(c.t, c.err, want)
	require.ErrorIs(c.t, c.err, waitlist.ErrNotParked)
	require.Empty(c.t, c.ids, "a rejected request must not reach Raft")
}

// pass lets virtual time pass, and then waits for what was due at its last instant.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
