package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

// node reads and writes rows on a majority of replicas, which grpcreplica.go serves. A write
// succeeds only once a majority has stored that row or a higher version. A read returns a version
// at least as high as that of every write that succeeded before the read began. Reads are not
// linearizable: one read may see a write that is in flight or has failed, and the next may not.
//
// These guarantees require that each name stands for one storage, which loses nothing that it has
// acked, and that members change as setMembers describes. Any one replica, even the local one, can
// miss a successful write. Load that the replicas cannot serve is rejected with ErrFull.
type node struct {
	cluster string
	names   *waitlist.Roster[string]
	list    *waitlist.WaitingList[uint64]
	peers   *pipeline.Peers[*pb.Request]
	quorum  atomic.Pointer[waitlist.Quorum]
	lastID  atomic.Uint64
}

// newNode returns a node that has no connections yet. memberSets are as for setMembers.
//
// opts.Timeout must be the shortest time that a request usually has, because it also becomes the
// Deadline of package pipeline. Zero means a second. newNode sets PeerName and TrackPeers itself.
func newNode(cluster string, opts waitlist.Options, memberSets ...[]string) *node {
	n := &node{cluster: cluster, names: waitlist.NewRoster[string]()}
	opts.Timeout = cmp.Or(opts.Timeout, time.Second)
	opts.PeerName, opts.TrackPeers = n.names.Label, true
	n.list = waitlist.New[uint64](opts)
	n.peers = pipeline.NewPeers[*pb.Request](n.list, pipeline.Options{
		Deadline:     opts.Timeout,
		MaxQueueTime: opts.Timeout / 10, // rejects early, so fewer requests time out as overload begins
	})
	n.setMembers(memberSets...)
	return n
}

// setMembers makes new requests wait for a majority of each set of names. Usually there is one set.
//
// To change the members, first give every node both the old set and the new set. Once the earlier
// requests have ended, call rewrite for every key. Only then give any node the new set alone.
func (n *node) setMembers(sets ...[]string) {
	var majorities []waitlist.Quorum
	for _, names := range sets {
		majorities = append(majorities, waitlist.Majority(n.names.IDs(names...)...))
	}
	joint := waitlist.AllOf(majorities...)
	n.quorum.Store(&joint)
}

// write stores a value. Give each write of a key a version of its own: the highest one wins. A
// replica that already has the version acks the write, but keeps the value that it has.
func (n *node) write(ctx context.Context, key, value string, version uint64) error {
	return n.wait(ctx, key, &pb.Row{Value: []byte(value), Version: version}).Reason()
}

// read returns the newest row that a majority has, or nil if they have none.
func (n *node) read(ctx context.Context, key string) (newest *pb.Row, err error) {
	out := n.wait(ctx, key, nil)
	if out.Err != nil {
		return nil, out.Reason()
	}
	for _, row := range waitlist.Responses[*pb.Row](out.Tally, n.names) {
		if newest == nil || row.GetVersion() > newest.GetVersion() {
			newest = row
		}
	}
	return newest, nil
}

// rewrite reads a key and writes its row back, so that a majority of each member set has the row.
func (n *node) rewrite(ctx context.Context, key string) error {
	row, err := n.read(ctx, key)
	if err != nil || row == nil {
		return err
	}
	return n.wait(ctx, key, row).Reason()
}

func (n *node) wait(ctx context.Context, key string, row *pb.Row) waitlist.Outcome[uint64] {
	r := &pb.Request{Id: n.lastID.Add(1), Key: []byte(key), Row: row}
	out, _ := n.list.Wait(ctx, r.Id, *n.quorum.Load(), nil, waitlist.SizedMessage(r, proto.Size(r)))
	return out
}

// connectLocal starts sending to the node's own replica.
func (n *node) connectLocal(name string, store storage) {
	n.start(name, func(ctx context.Context) (nodeStream, func() error, error) {
		stream := newStorageStream(ctx, store, applyTimeout)
		return stream, stream.close, nil
	})
}

// connect starts sending to a remote replica, or moves that replica to a new address.
func (n *node) connect(name, address string, opts ...grpc.DialOption) {
	n.start(name, func(ctx context.Context) (nodeStream, func() error, error) {
		return waitlistgrpc.Dial(ctx, address, pb.NewReplicaClient, pb.ReplicaClient.Replicate, opts...)
	})
}

type nodeStream interface {
	Send(*pb.Requests) error
	Recv() (*pb.Response, error)
}

// start sends to a replica on the streams that open returns. Each stream must end with its context.
func (n *node) start(name string, open func(context.Context) (nodeStream, func() error, error)) {
	peer := n.names.ID(name)
	n.peers.Start(peer, func(ctx context.Context) (pipeline.Conn[*pb.Request], error) {
		stream, hangUp, err := open(ctx)
		if err == nil {
			err = n.awaitGreeting(stream, name) // a failed dial ends ctx, and thus the stream
		}
		order := &sendOrder{pending: map[uint64]bool{}}
		return pipeline.Conn[*pb.Request]{
			Send: func(batch []*pb.Request) error {
				order.sent(batch)
				return stream.Send(&pb.Requests{Requests: batch, AcceptsMore: true})
			},
			Recv: func() (answered int, err error) {
				frame, err := receiveFrame(stream)
				if err != nil {
					return 0, err
				}
				n.record(peer, frame)
				for _, response := range frame.More {
					n.record(peer, response)
				}
				return order.answered(frame), nil
			},
			Close: hangUp,
		}, err
	})
}

// sendOrder counts the responses of a stream in the order of their requests. Only the count waits
// for earlier requests: the list gets each response at once.
//
// Package pipeline derives a replica's round trip from that count. If fast reads were counted as
// they overtake a queue of writes, the round trip would look short while every write timed out.
type sendOrder struct {
	mu        sync.Mutex
	uncounted []uint64        // ids of requests, oldest first
	pending   map[uint64]bool // those that have no response
}

func (o *sendOrder) sent(batch []*pb.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range batch {
		o.uncounted = append(o.uncounted, r.Id)
		o.pending[r.Id] = true
	}
}

// answered records the responses of a frame, and returns how many more responses now count.
func (o *sendOrder) answered(frame *pb.Response) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.pending, frame.Id)
	for _, response := range frame.More {
		delete(o.pending, response.Id)
	}
	before := len(o.uncounted)
	hasResponse := func(id uint64) bool { return !o.pending[id] }
	if len(o.pending) <= 1 { // a single slow request is not a queue, and must not hold up others
		o.uncounted = slices.DeleteFunc(o.uncounted, hasResponse)
	}
	for len(o.uncounted) > 0 && hasResponse(o.uncounted[0]) {
		o.uncounted = o.uncounted[1:]
	}
	return before - len(o.uncounted)
}

// awaitGreeting returns nil if the stream leads to the storage of that name, and the storage works.
// Without this check, a replica that two addresses lead to would count twice.
func (n *node) awaitGreeting(stream nodeStream, name string) error {
	frame, err := receiveFrame(stream)
	if err != nil {
		return err
	}
	return checkIdentity(frame.Greeting, &pb.Identity{Cluster: n.cluster, Replica: name})
}

func receiveFrame(stream nodeStream) (*pb.Response, error) {
	frame, err := stream.Recv()
	if failure := frame.GetFailure(); len(failure) > 0 {
		return nil, fmt.Errorf("replica has ended the stream: %q", failure)
	}
	return frame, err
}

func (n *node) record(peer waitlist.PeerID, r *pb.Response) {
	if codes.Code(r.Code) == codes.OK {
		n.list.AckWith(r.Id, peer, r.Row)
		return
	}
	reason := status.Error(codes.Code(r.Code), string(r.Reason))
	err := fmt.Errorf("replica %s: %w", n.names.Label(peer), reason)
	n.list.NackAs(r.Id, peer, err, waitlistgrpc.Classify(err))
}

func (n *node) ready() error { return n.peers.Ready(*n.quorum.Load()) }

// stop lets requests finish, and then stops server. Each step gets its own grace, since a frozen
// peer can use one up. Close the storage only if stop returns nil.
func (n *node) stop(server *grpc.Server, grace time.Duration) error {
	peersCtx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	err := n.peers.Shutdown(peersCtx)
	serverCtx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return errors.Join(err, waitlistgrpc.Shutdown(serverCtx, server))
}
