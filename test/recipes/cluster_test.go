package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

const timeout = 200 * time.Millisecond

var (
	replicas       = []string{"a", "b", "c"} // peers 1, 2 and 3
	oldRow, newRow = row{"k", "old", 1}, row{"k", "new", 2}
	errOutage      = errors.New("outage")
	errNotLeader   = errors.New("not the leader")
)

// cluster is a node whose three peers are played by the test. It runs in a synctest bubble, so sleeping takes no time.
type cluster struct {
	*testing.T
	node    *node
	group   *fanout.Group[string]
	readers *waitlist.WaitingList[string]

	mu       sync.Mutex
	inFlight packets
}

// packet is a message or an RPC that has reached a peer.
type packet struct {
	message
	to      waitlist.PeerID
	respond func(row, error)
}

type packets []packet

func simulate(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		opts := waitlist.Options{Timeout: timeout}
		c := &cluster{T: t, group: fanout.New[string](fanout.Config{Options: opts}), readers: waitlist.New[string](opts)}
		c.node = &node{list: waitlist.New[uint64](opts), once: waitlist.New[uint64](opts), peers: c.group.Roster(), quorum: waitlist.Majority(c.group.Roster().IDs(replicas...)...)}
		c.node.transmit = func(to waitlist.PeerID, m message) {
			c.deliver(packet{m, to, func(r row, err error) { receive(c.node, to, message{m.id, m.op, r}, err) }})
		}
		defer c.close()
		test(c)
	})
}

func (c *cluster) close() {
	require.NoError(c, errors.Join(c.node.list.Close(), c.node.once.Close(), c.group.List().Close(), c.readers.Close()))
	synctest.Wait()
	c.node.tasks.Wait()
}

func (c *cluster) deliver(p packet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight = append(c.inFlight, p)
}

func (c *cluster) rpc(ctx context.Context, peer string) (row, error) {
	response := make(chan fanout.Reply[string, row], 1)
	c.deliver(packet{to: c.group.Roster().ID(peer), respond: func(r row, err error) {
		response <- fanout.Reply[string, row]{Value: r, Err: err}
	}})
	select {
	case r := <-response:
		return r.Value, r.Err
	case <-ctx.Done():
		return row{}, ctx.Err()
	}
}

// sent returns what has reached the peers since the last call, once a hedge has had time to fire.
func (c *cluster) sent() packets {
	time.Sleep(15 * time.Millisecond)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := c.inFlight
	c.inFlight = nil
	return sent
}

func (ps packets) to(peers ...waitlist.PeerID) packets {
	return slices.DeleteFunc(slices.Clone(ps), func(p packet) bool { return !slices.Contains(peers, p.to) })
}

func (ps packets) ack(r row)      { ps.respond(r, nil) }
func (ps packets) nack(err error) { ps.respond(row{}, err) }

func (ps packets) respond(r row, err error) {
	for _, p := range ps {
		p.respond(r, err)
		synctest.Wait()
	}
}

func (ps packets) ops() (ops []string) {
	for _, p := range ps {
		ops = append(ops, p.op)
	}
	return ops
}

// caller is a blocking call on its own goroutine.
type caller struct {
	t      *testing.T
	cancel context.CancelFunc
	done   chan struct{}
	row    row
	err    error
}

func (c *cluster) start(call func(context.Context) (row, error)) *caller {
	ctx, cancel := context.WithCancel(c.Context())
	k := &caller{t: c.T, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(k.done)
		k.row, k.err = call(ctx)
	}()
	synctest.Wait()
	return k
}

func (c *cluster) startWrite(call func(context.Context) error) *caller {
	return c.start(func(ctx context.Context) (row, error) { return row{}, call(ctx) })
}

func (k *caller) returned() bool {
	synctest.Wait()
	select {
	case <-k.done:
		return true
	default:
		return false
	}
}

func (k *caller) waits() {
	k.t.Helper()
	require.False(k.t, k.returned(), "the call has returned")
}

func (k *caller) succeeds() row {
	k.t.Helper()
	require.True(k.t, k.returned(), "the call still waits")
	require.NoError(k.t, k.err)
	return k.row
}

func (k *caller) fails(want error) {
	k.t.Helper()
	require.True(k.t, k.returned(), "the call still waits")
	require.ErrorIs(k.t, k.err, want)
	require.Zero(k.t, k.row)
}

func (k *caller) leaves() {
	k.t.Helper()
	k.cancel()
	k.fails(context.Canceled)
}

// expire lets every request in flight time out.
func expire() { time.Sleep(timeout + 2*time.Millisecond) }
