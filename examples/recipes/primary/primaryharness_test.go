package primary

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
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/pipeline"
)

var errDisk = errors.New("input/output error")

const rowsPerRead = 8

// logDisk is a log on a simulated disk, of a finite speed. As on Linux, a sync that fails drops the
// unsynced entries, and the next sync succeeds without them.
type logDisk struct {
	name    logName
	server  *finite.Server
	perRead uint64                 // entries
	fails   func(call string) bool // may be nil

	mu sync.Mutex
	diskImage
	synced int
	syncs  int
}

// diskImage also has the compacted entries, which stand for the state that they have led to.
type diskImage struct {
	entries   []logEntry
	compacted uint64
}

func nameOf(node string) logName { return logName{"orders", sim.Roster.ID(node)} }

func newLogDisk(w *sim.World, node string) *logDisk {
	return &logDisk{name: nameOf(node), server: w.Servers[node], perRead: rowsPerRead}
}

func (d *logDisk) Name() logName { return d.name }

func (d *logDisk) Last() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(len(d.entries))
}

func (d *logDisk) Append(entries []logEntry) (err error) {
	if d.fails != nil && d.fails("Append") {
		entries, err = entries[:len(entries)/2], errDisk
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.entries = append(d.entries, entries...)
	return err
}

func (d *logDisk) Sync() error {
	if unsynced := int(d.Last()) - len(d.durable()); unsynced > 0 {
		_ = d.server.Serve(context.Background(), float64(unsynced)) // fails only if its context ends
	}
	if d.fails != nil && d.fails("Sync") {
		d.losePower()
		return errDisk
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.synced = len(d.entries)
	d.syncs++
	return nil
}

func (d *logDisk) Read(after, last uint64) ([]logEntry, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if after < d.compacted {
		return nil, fmt.Errorf("the log is compacted up to %d: %w", d.compacted, pipeline.ErrMissingEntries)
	}
	return slices.Clone(d.entries[after:min(last, after+d.perRead)]), nil
}

func (d *logDisk) Stamp(index uint64) (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case index == 0:
		return 0, nil
	case index < d.compacted:
		return 0, pipeline.ErrMissingEntries
	}
	return d.entries[index-1].stamp, nil
}

// backup returns what would survive a loss of power.
func (d *logDisk) backup() diskImage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return diskImage{d.entries[:d.synced], d.compacted}
}

func (d *logDisk) snapshot() diskImage {
	all := d.backup()
	return diskImage{all.entries[:all.compacted], all.compacted}
}

func (d *logDisk) load(image diskImage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.entries, d.compacted, d.synced = slices.Clip(image.entries), image.compacted, len(image.entries)
}

func (d *logDisk) compact(upTo uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.compacted = max(d.compacted, upTo)
}

func (d *logDisk) durable() []logEntry        { return d.backup().entries }
func (d *logDisk) losePower()                 { d.load(d.backup()) }
func (d *logDisk) replace(entries []logEntry) { d.load(diskImage{entries: entries}) }

// newEntries returns n entries of a leader that has written no others.
func newEntries(w *sim.World, n int) (entries []logEntry) {
	stamp := w.LastID.Add(1)
	for range n {
		entries = append(entries, logEntry{stamp, newRow(w)})
	}
	return entries
}

// logWire is a connection with bounded buffers. When the leader closes it, the follower still reads
// the batches that are on their way. The faults of the world delay, break or freeze it.
type logWire struct {
	w        *sim.World
	peer     string
	distance time.Duration
	up       context.Context // of the follower's process
	open     context.Context
	hangUp   context.CancelCauseFunc
	batches  chan batchInTransit
	reported chan logReport
	decoded  []logEntry // the follower's Recv reuses this slice, as a decoder may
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
	return sim.Give(e.open, e.batches, batchInTransit{b, time.Now()})
}
func (e leaderEnd) Recv() (logReport, error) { return sim.Take(e.open, e.reported) }

func (e leaderEnd) Close() error {
	e.hangUp(io.EOF)
	return nil
}

func (e followerEnd) Recv() (logBatch, error) {
	ctx := e.open
	if len(e.batches) > 0 {
		ctx = e.up
	}
	next, err := sim.Take(ctx, e.batches)
	if err != nil {
		return logBatch{}, err
	}
	e.w.TravelSince(next.sent.Add(e.distance), e.peer)
	if slices.ContainsFunc(next.entries, func(e logEntry) bool { return e.row.size() > maxRow }) {
		return logBatch{}, errors.New("message too large")
	}
	e.decoded = append(e.decoded[:0], next.entries...)
	return logBatch{next.after, e.decoded}, e.w.ConnectionFault(e.open)
}

func (e followerEnd) Send(report logReport) error {
	if err := e.w.ConnectionFault(e.open); err != nil {
		return err
	}
	_ = sim.Give(e.open, e.reported, report) // as on TCP, a write to a closed peer succeeds at first
	return nil
}

const maxRow = 1024

// followerHost runs a logFollower, which can be killed and started again.
type followerHost struct {
	w        *sim.World
	name     string
	distance time.Duration // is added to the round trip of each batch; set it before the first dial
	serving  sync.WaitGroup

	mu       sync.Mutex
	follower *logFollower // nil while it is dead
	up       context.Context
	cancel   context.CancelFunc
}

func (h *followerHost) start(storage logStorage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.follower = newLogFollower(storage)
	h.up, h.cancel = context.WithCancel(h.w.Ctx)
}

func (h *followerHost) kill() {
	h.mu.Lock()
	h.follower = nil
	h.cancel()
	h.mu.Unlock()
	h.serving.Wait()
}

func (h *followerHost) dial(ctx context.Context) (followerConn, error) {
	err := h.w.ConnectionFault(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || h.follower == nil {
		return nil, cmp.Or(err, sim.ErrOutage)
	}
	wire := &logWire{w: h.w, peer: h.name, distance: h.distance, up: h.up, batches: make(chan batchInTransit, h.w.Buffered), reported: make(chan logReport, 16)}
	wire.open, wire.hangUp = context.WithCancelCause(h.up)
	follower := h.follower
	h.serving.Go(func() { wire.hangUp(follower.serve(wire.up, followerEnd{wire})) })
	return leaderEnd{wire}, nil
}

// install passes a snapshot to the follower, if that is running.
func (h *followerHost) install(to logName, snapshot diskImage, load func(diskImage)) error {
	h.mu.Lock()
	follower, up := h.follower, h.up
	if follower == nil {
		h.mu.Unlock()
		return sim.ErrOutage
	}
	h.serving.Add(1)
	defer h.serving.Done()
	h.mu.Unlock()
	return follower.install(up, to, snapshot.compacted, func() error {
		load(snapshot)
		return nil
	})
}

// logCluster is nodes under a majority, any of which can be started as a leader.
type logCluster struct {
	*sim.World
	members []string
	config  primaryConfig
	disks   map[string]*logDisk
	hosts   map[string]*followerHost
	routes  sync.Map // the node that a member's address leads to, if that is another
	restore func(ctx context.Context, leader logStorage, peer string) error
	remove  map[sim.At[*primary]]func() // of the latest connect, by follower and leader
}

// newLogCluster starts all members as followers.
func newLogCluster(w *sim.World, members []string, limit int) *logCluster {
	c := &logCluster{World: w, members: members, disks: map[string]*logDisk{}, hosts: map[string]*followerHost{}}
	c.remove = map[sim.At[*primary]]func(){}
	c.config = primaryConfig{
		quorum: waitlist.Majority(sim.Roster.IDs(members...)...),
		limit:  limit, maxWait: sim.Timeout / 10, maxSize: maxRow, maxRestore: time.Minute,
		streams: pipeline.LogOptions{Timeout: 2 * sim.Timeout, Logger: sim.Quiet},
	}
	c.restore = func(_ context.Context, _ logStorage, peer string) error {
		w.Errorf("%s is missing entries", peer)
		return nil
	}
	for _, name := range members {
		c.addNode(name, newLogDisk(w, name))
	}
	foreign := newLogDisk(w, "b")
	foreign.name.cluster = "invoices"
	c.addNode(foreignNode, foreign)
	return c
}

const foreignNode = "b of another cluster"

func (c *logCluster) addNode(name string, disk *logDisk) {
	c.disks[name], c.hosts[name] = disk, &followerHost{w: c.World, name: name}
	c.hosts[name].start(disk)
}

// route returns the node that a peer's address leads to.
func (c *logCluster) route(peer string) string {
	node, _ := c.routes.LoadOrStore(peer, peer)
	return node.(string)
}

// startLeader starts a primary in place of the follower of the same name. The primary is stopped at
// the end of the scenario at the latest.
func (c *logCluster) startLeader(storage logStorage) *primary {
	self := sim.Roster.Label(storage.Name().peer)
	c.hosts[self].kill()
	p, err := newPrimary(storage, c.config)
	for errors.Is(err, errDisk) {
		p, err = newPrimary(storage, c.config)
	}
	require.NoError(c, err)
	for _, peer := range c.members {
		if peer != self {
			c.connect(p, peer)
		}
	}
	context.AfterFunc(c.Ctx, func() { _ = p.stop(c.Ctx) })
	return p
}

func (c *logCluster) connect(p *primary, peer string) (remove func()) {
	dial := func(ctx context.Context) (followerConn, error) { return c.hosts[c.route(peer)].dial(ctx) }
	remove = p.addFollower(sim.Roster.ID(peer), dial, func(ctx context.Context) error { return c.restore(ctx, p.storage, peer) })
	c.remove[sim.At[*primary]{Peer: peer, What: p}] = remove
	return remove
}

// shrink removes a follower by the steps of README.md.
func (c *logCluster) shrink(p *primary, follower string) {
	c.members = slices.DeleteFunc(slices.Clone(c.members), func(node string) bool { return node == follower })
	c.config.quorum = waitlist.Majority(sim.Roster.IDs(c.members...)...)
	_, err := p.commits.SetQuorum(c.config.quorum, nil)
	require.NoError(c, err)
	c.remove[sim.At[*primary]{Peer: follower, What: p}]()
}

// mustWrite makes n writes, one after another, and returns their entries.
func (c *logCluster) mustWrite(p *primary, n int) (entries []logEntry) {
	for range n {
		r := newRow(c.World)
		require.NoError(c, writeInTime(p, r))
		entries = append(entries, logEntry{p.stamp, r})
	}
	return entries
}

func hasDiverged(p *primary, peer string) bool {
	return errors.Is(pipeline.LogConnErr(p.commits, sim.Roster.ID(peer)), pipeline.ErrDiverged)
}

func writeInTime(p *primary, r row) error {
	ctx, cancel := context.WithTimeout(context.Background(), sim.Timeout)
	defer cancel()
	_, err := p.write(ctx, r)
	return err
}

func stopWithin(p *primary, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return p.stop(ctx)
}

func isPrefix(prefix, of []logEntry) bool {
	return len(prefix) <= len(of) && slices.Equal(prefix, of[:len(prefix)])
}
