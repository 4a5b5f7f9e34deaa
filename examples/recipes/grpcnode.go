package recipes

import (
	"cmp"
	"context"
	"errors"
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

// node reads and writes rows on a majority of replicas. A write succeeds only once a majority has
// stored it or a higher version. While the members stay the same, a read returns a version at least
// as high as that of every write that succeeded before the read began. Reads are not linearizable:
// one may see a write that is in flight or has failed, and the next may not.
//
// Any one replica, even the local one, can miss a successful write. If the replicas serve at least
// half of peakRate, up to five times their load is survived: the excess is rejected with ErrFull.
type node struct {
	names  *waitlist.Roster[string]
	list   *waitlist.WaitingList[uint64]
	peers  *pipeline.Peers[*pb.Request]
	quorum atomic.Pointer[waitlist.Quorum]
	lastID atomic.Uint64
}

// newNode returns a node for up to peakRate requests a second, whose usual deadline is timeout.
func newNode(members []string, timeout time.Duration, peakRate int) *node {
	perTimeout := max(4, int(float64(peakRate)*timeout.Seconds()))
	n := &node{names: waitlist.NewRoster(members...)}
	n.list = waitlist.New[uint64](waitlist.Options{Name: "requests", Timeout: timeout, Capacity: 2 * perTimeout, PeerName: n.names.Label, TrackPeers: true})
	n.peers = pipeline.NewPeers[*pb.Request](n.list, pipeline.Options{MaxInFlight: perTimeout / 4, MaxQueueTime: timeout / 10})
	n.quorum.Store(new(waitlist.Majority(n.names.IDs(members...)...)))
	return n
}

// write stores a value. Give each write of a key a version of its own: the highest one wins.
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

func (n *node) wait(ctx context.Context, key string, row *pb.Row) waitlist.Outcome[uint64] {
	r := &pb.Request{Id: n.lastID.Add(1), Key: []byte(key), Row: row}
	out, _ := n.list.Wait(ctx, r.Id, *n.quorum.Load(), nil, waitlist.SizedMessage(r, proto.Size(r)))
	return out
}

func (n *node) record(peer waitlist.PeerID, r *pb.Response) {
	if err := status.Error(codes.Code(r.Code), string(r.Reason)); err != nil {
		n.list.NackAs(r.Id, peer, err, waitlistgrpc.Classify(err))
	} else {
		n.list.AckWith(r.Id, peer, r.Row)
	}
}

// connectLocal starts sending to the node's own replica.
func (n *node) connectLocal(name string, store storage) {
	peer := n.names.ID(name)
	n.peers.Start(peer, pipeline.Local(func(ctx context.Context, batch []*pb.Request) error {
		return serveBatch(ctx, store, batch, func(r *pb.Response) error {
			n.record(peer, r)
			return nil
		})
	}))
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
			_, err = stream.Recv() // the greeting, which shows that the replica's storage works
		}
		return pipeline.Conn[*pb.Request]{
			Send: func(batch []*pb.Request) error { return stream.Send(&pb.Requests{Requests: batch}) },
			Recv: func() (answered int, err error) {
				response, err := stream.Recv()
				if err != nil {
					return 0, err
				}
				n.record(peer, response)
				return 1, nil
			},
			Close: hangUp,
		}, err
	})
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

// storage is your replica. Calls overlap, and must return when ctx ends. Never change a Row.
type storage interface {
	// apply returns the key's row or nil for a read. For a write, it returns once that row or a
	// higher version is durable. An error nacks the request, unless check then fails too.
	apply(ctx context.Context, r *pb.Request) (*pb.Row, error)
	// check returns an error while the storage does not work. Requests then wait for it to recover.
	check(ctx context.Context) error
}

// serveBatch responds to each request as soon as it is done, so that none waits for later ones.
func serveBatch(ctx context.Context, store storage, batch []*pb.Request, respond func(*pb.Response) error) error {
	if len(batch) == 0 {
		return store.check(ctx)
	}
	for _, r := range batch {
		row, err := store.apply(ctx, r)
		if err != nil && cmp.Or(ctx.Err(), store.check(ctx)) != nil {
			return err // a nack would be final, whereas the next connection repeats the request
		}
		s := status.Convert(err)
		if err := respond(&pb.Response{Id: r.Id, Row: row, Code: uint32(s.Code()), Reason: []byte(s.Message())}); err != nil {
			return err
		}
	}
	return nil
}

// replicaServer serves the other nodes. Register it with a server that has ServerOptions.
type replicaServer struct {
	pb.UnimplementedReplicaServer
	store storage
}

func (s replicaServer) Replicate(stream pb.Replica_ReplicateServer) error {
	return serveStream(stream.Context(), s.store, stream.Recv, stream.Send)
}

func serveStream(ctx context.Context, store storage, recv func() (*pb.Requests, error), send func(*pb.Response) error) error {
	if err := store.check(ctx); err != nil {
		return err
	}
	if err := send(&pb.Response{}); err != nil { // the greeting
		return err
	}
	for {
		frame, err := recv()
		if err != nil {
			return err
		}
		if err := serveBatch(ctx, store, frame.Requests, send); err != nil {
			return err
		}
	}
}
