package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

var errDisk = errors.New("input/output error")

const rowsPerRead = 8

// logDisk is a log on a simulated disk, of a finite speed. As on Linux, a sync that fails drops the
// unsynced entries, and the next sync succeeds without them.
type logDisk struct {
	w     *world
	name  string
	fails func(call string) bool // may be nil

	mu        sync.Mutex
	rows      []row
	synced    int
	syncs     int
	compacted uint64
}

func (d *logDisk) Last() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(len(d.rows))
}

func (d *logDisk) Append(rows []row) (err error) {
	if d.fails != nil && d.fails("Append") {
		rows, err = rows[:len(rows)/2], errDisk
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rows = append(d.rows, rows...)
	return err
}

func (d *logDisk) Sync() error {
	for range int(d.Last()) - len(d.durable()) {
		d.w.serve(d.name)
	}
	if d.fails != nil && d.fails("Sync") {
		d.losePower()
		return errDisk
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.synced = len(d.rows)
	d.syncs++
	return nil
}

func (d *logDisk) Read(after, last uint64) ([]row, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if after < d.compacted {
		return nil, fmt.Errorf("the log is compacted up to %d: %w", d.compacted, pipeline.ErrMissingEntries)
	}
	return slices.Clone(d.rows[after:min(last, after+rowsPerRead)]), nil
}

// durable returns the rows that would survive a loss of power.
func (d *logDisk) durable() []row {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rows[:d.synced:d.synced]
}

func (d *logDisk) losePower() { d.replace(d.durable()) }

func (d *logDisk) replace(rows []row) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rows, d.synced = slices.Clip(rows), len(rows)
}

// logWire is a connection with bounded buffers. When the leader closes it, the follower still reads
// the batches that are on their way. The faults of the world delay, break or freeze it.
type logWire struct {
	w        *world
	peer     string
	up       context.Context // of the follower's process
	open     context.Context
	hangUp   context.CancelCauseFunc
	batches  chan batchInTransit
	reported chan uint64
}

type batchInTransit struct {
	logBatch
	sent time.Time
}

type (
	leaderEnd   struct{ *logWire }
	followerEnd struct{ *logWire }
)

func (e leaderEnd) Send(b logBatch) error {
	return give(e.open, e.batches, batchInTransit{b, time.Now()})
}
func (e leaderEnd) Recv() (uint64, error) { return take(e.open, e.reported) }

func (e leaderEnd) Close() error {
	e.hangUp(io.EOF)
	return nil
}

func (e followerEnd) Recv() (logBatch, error) {
	ctx := e.open
	if len(e.batches) > 0 {
		ctx = e.up
	}
	next, err := take(ctx, e.batches)
	if err != nil {
		return logBatch{}, err
	}
	e.w.travelSince(next.sent, e.peer)
	if slices.ContainsFunc(next.rows, func(r row) bool { return r.size() > maxRow }) {
		return logBatch{}, errors.New("message too large")
	}
	return next.logBatch, e.w.connectionFault(e.open)
}

func (e followerEnd) Send(stored uint64) error {
	if err := e.w.connectionFault(e.open); err != nil {
		return err
	}
	_ = give(e.open, e.reported, stored) // as on TCP, a write to a closed peer succeeds at first
	return nil
}

const maxRow = 1024

// followerHost runs a logFollower, which can be killed and started again.
type followerHost struct {
	w       *world
	name    string
	serving sync.WaitGroup

	mu       sync.Mutex
	follower *logFollower // nil while it is dead
	up       context.Context
	cancel   context.CancelFunc
}

func (h *followerHost) start(storage logStorage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.follower = newLogFollower(storage)
	h.up, h.cancel = context.WithCancel(h.w.ctx)
}

func (h *followerHost) kill() {
	h.mu.Lock()
	h.follower = nil
	h.cancel()
	h.mu.Unlock()
	h.serving.Wait()
}

func (h *followerHost) dial(ctx context.Context) (followerConn, error) {
	err := h.w.connectionFault(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || h.follower == nil {
		return nil, cmp.Or(err, errOutage)
	}
	wire := &logWire{w: h.w, peer: h.name, up: h.up, batches: make(chan batchInTransit, h.w.buffered), reported: make(chan uint64, 16)}
	wire.open, wire.hangUp = context.WithCancelCause(h.up)
	follower := h.follower
	h.serving.Go(func() { wire.hangUp(follower.serve(wire.up, followerEnd{wire})) })
	return leaderEnd{wire}, nil
}

// logCluster is the leader "a" and the followers "b" and "c", under a majority.
type logCluster struct {
	*world
	config  primaryConfig
	disks   map[string]*logDisk
	hosts   map[string]*followerHost
	restore func(peer string)
}

// newLogCluster starts the followers.
func newLogCluster(w *world, limit int) *logCluster {
	c := &logCluster{world: w, disks: map[string]*logDisk{}, hosts: map[string]*followerHost{}}
	c.config = primaryConfig{
		self: roster.ID("a"), quorum: waitlist.Majority(roster.IDs(three...)...),
		limit: limit, maxWait: timeout / 10, maxSize: maxRow,
		streams: pipeline.LogOptions{Timeout: 2 * timeout, Logger: quiet},
	}
	c.restore = func(peer string) { w.Errorf("%s is missing entries", peer) }
	for _, name := range three {
		c.disks[name] = &logDisk{w: w, name: name}
	}
	for _, name := range three[1:] {
		c.hosts[name] = &followerHost{w: w, name: name}
		c.hosts[name].start(c.disks[name])
	}
	return c
}

// startLeader starts a primary, which is stopped at the end of the scenario at the latest.
func (c *logCluster) startLeader(storage logStorage) *primary {
	p, err := newPrimary(storage, c.config)
	require.NoError(c, err)
	c.connect(p)
	return p
}

func (c *logCluster) connect(p *primary) {
	for name, host := range c.hosts {
		p.addFollower(roster.ID(name), host.dial, func(context.Context) { c.restore(name) })
	}
	context.AfterFunc(c.ctx, func() { _ = p.stop(c.ctx) })
}

// mustWrite makes n writes, one after another, and returns their rows.
func (c *logCluster) mustWrite(p *primary, n int) (rows []row) {
	for range n {
		r := c.newRow()
		require.NoError(c, writeInTime(p, r))
		rows = append(rows, r)
	}
	return rows
}

func writeInTime(p *primary, r row) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := p.write(ctx, r)
	return err
}

func stopWithin(p *primary, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return p.stop(ctx)
}

func isPrefix(prefix, of []row) bool {
	return len(prefix) <= len(of) && slices.Equal(prefix, of[:len(prefix)])
}
