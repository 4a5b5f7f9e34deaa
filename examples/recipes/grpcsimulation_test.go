package recipes

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

// These tests run node on the links of the simulation, which allows more seeds than grpc-go does.

func init() { slog.SetDefault(quiet) } // newNode uses the default logger

var errConflict = status.Error(codes.Aborted, "version conflict")

// newNodeWith is newNode with other options. The node ends with ctx.
func newNodeWith(ctx context.Context, members []string, ofList waitlist.Options, ofPeers pipeline.Options) *node {
	n := &node{cluster: testCluster, names: waitlist.NewRoster(members...), list: waitlist.New[uint64](ofList)}
	n.peers = pipeline.NewPeers[*pb.Request](n.list, ofPeers)
	n.setMembers(members)
	n.endWith(ctx)
	return n
}

// endWith cancels the node's Runs when ctx ends.
func (n *node) endWith(ctx context.Context) {
	context.AfterFunc(ctx, func() { _ = n.peers.Shutdown(ctx) }) // fails, as it cancels Runs
}

// add is write with a callback.
func (n *node) add(r row, reply func(error)) {
	m := &pb.Request{Id: n.lastID.Add(1), Key: []byte(r.key), Row: &pb.Row{Value: []byte(r.value), Version: r.version}}
	done := func(out waitlist.Outcome[uint64]) { reply(out.Reason()) }
	if err := n.list.Add(m.Id, *n.quorum.Load(), done, waitlist.SizedMessage(m, proto.Size(m))); err != nil {
		reply(err)
	}
}

// hookedStorage calls before for each request, and applies the request unless that fails.
type hookedStorage struct {
	*memoryStorage
	before func(context.Context, *pb.Request) error
}

func (s hookedStorage) apply(ctx context.Context, r *pb.Request) (*pb.Row, error) {
	if err := s.before(ctx, r); err != nil {
		return nil, err
	}
	return s.memoryStorage.apply(ctx, r)
}

// newDisks returns the storage of three peers, each of a finite speed. fail may be nil.
func newDisks(w *world, fail func(peer string, r *pb.Request) error) map[string]storage {
	disks := map[string]storage{}
	for _, peer := range three {
		disks[peer] = hookedStorage{newMemoryStorage(peer), func(ctx context.Context, r *pb.Request) error {
			if err := w.servers[peer].Serve(ctx, 1); err != nil || fail == nil {
				return err
			}
			return fail(peer, r)
		}}
	}
	return disks
}

// holders counts the disks whose row of the key "k" has at least this version.
func holders(disks map[string]storage, version uint64) (n int) {
	for _, disk := range disks {
		held, _ := disk.(hookedStorage).memoryStorage.apply(context.Background(), &pb.Request{Key: []byte("k")})
		if held.GetVersion() >= version {
			n++
		}
	}
	return n
}

type requestFrame struct{ *pb.Requests }

func (f requestFrame) size() int { return proto.Size(f.Requests) }

// simulatedStream is a nodeStream on a link, with serveStream at the other end.
type simulatedStream struct {
	link *link[requestFrame, *pb.Response]
}

func openSimulated(ctx context.Context, w *world, peer string, store storage) (nodeStream, func() error, error) {
	peerCtx, endPeer := context.WithCancel(w.ctx)
	// The peer does not learn at once that the node has hung up.
	context.AfterFunc(ctx, func() { time.AfterFunc(w.upTo(timeout), endPeer) })
	arrived := make(chan *pb.Requests)
	l, err := dial(ctx, w, peer, func(frame requestFrame) *pb.Response {
		_ = give(peerCtx, arrived, frame.Requests) // fails only after the link has ended
		return nil                                 // the responses come later
	})
	if err != nil {
		return nil, nil, err
	}
	recv := func() (*pb.Requests, error) { return take(peerCtx, arrived) }
	send := func(frame *pb.Response) error {
		if err := w.connectionFault(l.ctx); err != nil {
			return err
		}
		return give(l.ctx, l.responses, frame)
	}
	go func() { l.end(serveStream(peerCtx, store, applyTimeout, recv, send)) }()
	return simulatedStream{l}, l.Close, nil
}

func (s simulatedStream) Send(frame *pb.Requests) error { return s.link.Send(requestFrame{frame}) }

func (s simulatedStream) Recv() (frame *pb.Response, err error) {
	for frame == nil && err == nil {
		frame, err = s.link.Recv()
	}
	return frame, err
}

const simulatedStallTimeout = 2 * timeout

// startSimulatedNode starts one of three nodes, with limits that depend on the seed.
func startSimulatedNode(w *world, self string, opts waitlist.Options, maxQueueTime time.Duration, disks map[string]storage) *node {
	opts.MaxBatchBytes = maxFrame / 2
	n := newNodeWith(w.ctx, three, opts, pipeline.Options{Timeout: simulatedStallTimeout, MaxInFlight: w.intN(8), MaxQueueTime: maxQueueTime})
	for _, peer := range three {
		n.connectSimulated(w, self, peer, disks[peer])
	}
	return n
}

func (n *node) connectSimulated(w *world, self, peer string, disk storage) {
	if peer == self {
		n.connectLocal(peer, disk)
		return
	}
	n.start(peer, func(ctx context.Context) (nodeStream, func() error, error) { return openSimulated(ctx, w, peer, disk) })
}

// newLargeRow returns a row of which a few fill a frame.
func (w *world) newLargeRow() row {
	r := w.newRow()
	r.value += strings.Repeat(" ", w.intN(maxFrame/3))
	return r
}

func TestNode_WriteIsOnAMajorityAndEveryLaterReadSeesIt(t *testing.T) {
	simulate(t, func(w *world) {
		var arrived, conflicted set[at[uint64]]
		disks := newDisks(w, func(peer string, r *pb.Request) error {
			arrived.add(at[uint64]{peer, r.Row.GetVersion()})
			switch {
			case w.fault():
				return errOutage
			case w.fault() && r.Row != nil:
				conflicted.add(at[uint64]{peer, r.Row.Version})
				return errConflict
			}
			return nil
		})
		var nodes []*node
		for _, self := range three[:2] {
			nodes = append(nodes, startSimulatedNode(w, self, w.options(), timeout/20+w.upTo(timeout/5), disks))
		}
		var written set[row]
		var newest locked[uint64] // of the writes that have succeeded
		write := func(ctx context.Context, n *node) error {
			r := w.newRow()
			written.add(r)
			err := n.write(ctx, r.key, r.value, r.version)
			switch {
			case err == nil:
				assert.GreaterOrEqual(w, holders(disks, r.version), 2, "succeeded without a majority")
				newest.with(func(v *uint64) { *v = max(*v, r.version) })
			case errors.Is(err, waitlist.ErrNotParked):
				time.AfterFunc(recovery, func() { assert.Zero(w, count(&arrived, r.version), "a rejected write was sent") })
			case errors.Is(err, errConflict):
				assert.GreaterOrEqual(w, count(&conflicted, r.version), 2, "a conflict hides an outage")
			}
			return err
		}
		read := func(ctx context.Context, n *node) error {
			var atLeast uint64
			newest.with(func(v *uint64) { atLeast = *v })
			got, err := n.read(ctx, "k")
			if err == nil {
				assert.GreaterOrEqual(w, got.GetVersion(), atLeast, "a stale read")
				assert.True(w, got == nil || written.has(row{"k", string(got.Value), got.Version}), "nobody wrote %v", got)
			}
			return err
		}
		w.clients(func(ctx context.Context, _ int) error {
			i := w.intN(2)
			if peer := three[w.intN(3)]; w.fault() {
				// The peer moves, at first to an address that may be another's.
				nodes[i].connectSimulated(w, three[i], peer, disks[three[w.intN(3)]])
				defer nodes[i].connectSimulated(w, three[i], peer, disks[peer])
			}
			return errors.Join(write(ctx, nodes[i]), read(ctx, nodes[w.intN(2)]))
		})
		for _, n := range nodes {
			assert.NoError(w, n.ready())
		}
	})
}

// flakyStorage does not work at all now and then, as while it starts.
type flakyStorage struct {
	storage
	w       *world
	stopped locked[time.Time] // until then
}

func (s *flakyStorage) check(context.Context) (err error) {
	s.stopped.with(func(until *time.Time) {
		if time.Now().Before(*until) {
			err = errOutage
		}
	})
	return err
}

func (s *flakyStorage) apply(ctx context.Context, r *pb.Request) (*pb.Row, error) {
	if s.w.fault() {
		s.stopped.with(func(until *time.Time) { *until = time.Now().Add(s.w.upTo(timeout)) })
	}
	if err := s.check(ctx); err != nil {
		return nil, err
	}
	return s.storage.apply(ctx, r)
}

func TestNode_BrokenConnectionsAndStorageThatRecoversFailNoWrite(t *testing.T) {
	simulate(t, func(w *world) {
		disks := newDisks(w, nil)
		for peer, disk := range disks {
			disks[peer] = &flakyStorage{storage: disk, w: w}
		}
		n := startSimulatedNode(w, "a", waitlist.Options{Timeout: faultsLast + recovery, MaxBacklog: 1}, waitlist.Forever, disks)
		var writes sync.WaitGroup
		for ; w.faulty(); w.sleep(w.upTo(timeout / 4)) { // these pile up during an outage
			r := w.newLargeRow()
			writes.Go(func() { assert.NoError(w, n.write(w.ctx, r.key, r.value, r.version)) })
			if w.fault() {
				assert.ErrorIs(w, n.write(w.ctx, "k", strings.Repeat(" ", maxFrame), 0), waitlist.ErrTooLarge)
			}
		}
		writes.Wait()
	})
}

func TestNode_StopAmidFaultsEndsEveryWriteWithinItsGrace(t *testing.T) {
	simulate(t, func(w *world) {
		disks := newDisks(w, nil)
		n := startSimulatedNode(w, "a", w.options(), timeout/20+w.upTo(timeout/5), disks)
		var writes sync.WaitGroup
		for w.sleep(w.upTo(timeout/4)) && w.intN(20) > 0 {
			r := w.newLargeRow()
			writes.Go(func() {
				if n.write(w.ctx, r.key, r.value, r.version) == nil {
					assert.GreaterOrEqual(w, holders(disks, r.version), 2)
				}
			})
		}
		grace, start := w.upTo(2*(timeout+simulatedStallTimeout)), time.Now()
		err := n.stop(grpc.NewServer(), grace)
		writes.Wait()
		assert.LessOrEqual(w, time.Since(start), grace)
		if grace > timeout+simulatedStallTimeout {
			assert.NoError(w, err)
		}
	})
}
