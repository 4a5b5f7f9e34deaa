package recipes

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// storage holds the rows of one replica. Thousands of calls can overlap, in any order and even for
// one key, so that writes can share a commit. Never modify a request or a row: they are shared.
//
// Calls should return when ctx ends. A call that does not return keeps node.stop from succeeding.
type storage interface {
	// identity returns the names under which the storage was created. Store the names with the
	// rows, and create a storage only at an operator's request. If the names came from the
	// configuration, an empty disk would count as the replica whose rows were lost.
	identity() *pb.Identity

	// check returns an error while the storage does not work. Requests then wait for the storage to
	// recover, and the nodes log the error. check should touch the disk, or readiness can flap.
	check(ctx context.Context) error

	// apply serves a request. For a read, apply returns the key's row, or nil. For a write, apply
	// returns once that row or a higher version is durable. Being visible is not enough.
	//
	// If the request is at fault, return a status with codes.InvalidArgument, or with another code
	// that waitlistgrpc.Classify lists. Any other error counts against the replica in the metrics
	// and alerts. An error normally nacks the request. But if the request is not at fault and check
	// fails too, the stream ends, and the node sends the request again later.
	//
	// Nodes do not log nacks, so apply must log its own failures, such as a full disk.
	apply(ctx context.Context, r *pb.Request) (*pb.Row, error)
}

func checkIdentity(got, want *pb.Identity) error {
	if got.GetCluster() != want.GetCluster() || got.GetReplica() != want.GetReplica() {
		return fmt.Errorf("expected replica %q of cluster %q, but found replica %q of cluster %q",
			want.GetReplica(), want.GetCluster(), got.GetReplica(), got.GetCluster())
	}
	return nil
}

// applyTimeout is how long one request may take before its stream ends. Keep it above the timeout
// of the requests. A node cannot notice by itself that writes hang, as long as reads get responses.
const applyTimeout = 10 * time.Second

var (
	errApplyTimeout   = errors.New("storage has not finished a request in time")
	errReplicaStopped = errors.New("replica has shut down")
)

// replicaServer serves a storage to the other nodes. Register it with a server that has
// waitlistgrpc.ServerOptions.
type replicaServer struct {
	pb.UnimplementedReplicaServer
	store storage
	done  <-chan struct{} // the Done of node.list
}

// Replicate serves the stream of another node, and ends that stream when this node has shut down.
// Otherwise a proxy would keep the stream open, and the server could not stop gracefully.
func (s replicaServer) Replicate(stream pb.Replica_ReplicateServer) error {
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	go func() {
		select {
		case <-s.done:
			end(errReplicaStopped)
		case <-ctx.Done():
		}
	}()
	return serveStream(ctx, s.store, applyTimeout, stream.Recv, stream.Send)
}

// serveStream connects a remote node to a storageStream, and returns why the stream has ended. No
// call of store or send outlives serveStream. Calls of recv go on until one fails, so the caller
// must then end the stream, as the return of a gRPC handler does.
func serveStream(ctx context.Context, store storage, timeout time.Duration,
	recv func() (*pb.Requests, error), send func(*pb.Response) error) error {
	s := newStorageStream(ctx, store, timeout)
	defer s.close()
	go func() {
		for {
			frame, err := recv()
			if err != nil {
				s.end(err)
				return
			}
			_ = s.Send(frame) // s.Recv returns the same error
		}
	}()
	for {
		frame, err := s.Recv()
		if err != nil {
			// Report the cause in a frame. A gRPC status is sent only when the handler returns,
			// which a hung storage prevents. A replica that has dialed cannot send a status at all.
			_ = send(&pb.Response{Failure: truncateReason(err.Error())})
			return err
		}
		if err := send(frame); err != nil {
			return err
		}
	}
}

// These constants limit the memory of one stream. Besides gRPC's buffers and the storage's own
// copies, a stream holds at most requestBytes + maxReads × maxRowBytes + responseBytes.
const (
	requestBytes   = 16 * maxRowBytes // of the requests in progress
	responseBytes  = 4 * maxRowBytes  // of the responses that wait to be sent
	overheadBytes  = 16 << 10         // added to each message, for the stack of a goroutine
	maxReads       = 16               // in the storage at once, since each may find a large row
	maxRowBytes    = 2 << 20          // at least the list's MaxBatchBytes
	maxReasonBytes = 1 << 10

	// A frame of this size takes no further response. frameBytes + maxRowBytes must stay below the
	// 4 MiB that gRPC receives by default.
	frameBytes = 1 << 20
)

func footprint(m proto.Message) int64 { return overheadBytes + int64(proto.Size(m)) }

// storageStream applies the requests of one node concurrently, and responds to each as soon as it
// is done. One goroutine calls Send, and another calls Recv:
//
//	Send -> writes -> a worker for each write in progress -> responses -> Recv
//	     -> reads  -> maxReads workers                    ->
//
// Workers live as long as the stream, because a new goroutine would have to grow a new stack.
type storageStream struct {
	ctx     context.Context
	end     context.CancelCauseFunc
	store   storage
	timeout time.Duration

	// The semaphores count bytes. reads and responses have room for all the messages that the
	// semaphores admit. writes has no buffer, so that a write never waits for a busy worker.
	requestRoom, responseRoom *semaphore.Weighted
	reads, writes             chan *pb.Request
	responses                 chan *pb.Response

	inProgress  atomic.Int64 // requests that have no response yet
	acceptsMore atomic.Bool  // the node can read several responses from one frame
	greeted     bool         // used only by Recv

	sending     sync.Mutex // keeps Send from starting a request during close
	readWorkers int
	workers     sync.WaitGroup
}

// newStorageStream returns a stream that ends with ctx, or when a request exceeds timeout.
func newStorageStream(ctx context.Context, store storage, timeout time.Duration) *storageStream {
	ctx, end := context.WithCancelCause(ctx)
	return &storageStream{
		ctx: ctx, end: end, store: store, timeout: timeout,
		requestRoom:  semaphore.NewWeighted(requestBytes),
		responseRoom: semaphore.NewWeighted(responseBytes),
		reads:        make(chan *pb.Request, requestBytes/overheadBytes),
		writes:       make(chan *pb.Request),
		responses:    make(chan *pb.Response, responseBytes/overheadBytes),
	}
}

// Send starts the requests of a frame. It blocks while the stream has no room.
func (s *storageStream) Send(frame *pb.Requests) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	s.acceptsMore.Store(frame.AcceptsMore)
	for _, r := range frame.Requests {
		if s.ctx.Err() != nil || s.requestRoom.Acquire(s.ctx, footprint(r)) != nil {
			return context.Cause(s.ctx)
		}
		s.inProgress.Add(1)
		if r.Row == nil {
			s.startReadLocked(r)
		} else {
			s.startWriteLocked(r)
		}
	}
	return nil
}

func (s *storageStream) startReadLocked(r *pb.Request) {
	if s.readWorkers < min(maxReads, int(s.inProgress.Load())) {
		s.readWorkers++
		s.workers.Go(func() { s.work(s.reads) })
	}
	s.reads <- r
}

func (s *storageStream) startWriteLocked(r *pb.Request) {
	select {
	case s.writes <- r:
	default: // no worker is idle
		s.workers.Go(func() { s.work(s.writes) })
		s.writes <- r
	}
}

func (s *storageStream) work(requests <-chan *pb.Request) {
	watchdog := time.AfterFunc(s.timeout, func() { s.end(errApplyTimeout) })
	watchdog.Stop()
	for r := range requests {
		watchdog.Reset(s.timeout)
		response := s.serve(r)
		watchdog.Stop()
		if s.ctx.Err() != nil || s.responseRoom.Acquire(s.ctx, footprint(response)) != nil {
			// The stream has ended, which may be why the request failed. Send no nack, so that the
			// node repeats the request on its next stream.
			return
		}
		s.inProgress.Add(-1)
		s.responses <- response
		s.requestRoom.Release(footprint(r))
	}
}

// serve returns the response to a request. If the storage has failed, serve also ends the stream.
func (s *storageStream) serve(r *pb.Request) *pb.Response {
	row, err := s.apply(r)
	if err == nil {
		return &pb.Response{Id: r.Id, Row: row}
	}
	blamesRequest := waitlistgrpc.Classify(err) != 0
	if s.ctx.Err() == nil && !blamesRequest && s.store.check(s.ctx) != nil {
		s.end(err)
	}
	reason := status.Convert(err)
	return &pb.Response{Id: r.Id, Code: uint32(reason.Code()), Reason: truncateReason(reason.Message())}
}

var errRowTooLarge = status.Errorf(codes.InvalidArgument, "row has over %d bytes", maxRowBytes)

// apply calls the storage, and enforces maxRowBytes in both directions.
func (s *storageStream) apply(r *pb.Request) (*pb.Row, error) {
	if proto.Size(r.Row) > maxRowBytes {
		return nil, errRowTooLarge
	}
	row, err := s.store.apply(s.ctx, r)
	if err != nil || r.Row != nil {
		return nil, err
	}
	if proto.Size(row) > maxRowBytes {
		return nil, errRowTooLarge
	}
	return row, nil
}

// Recv first returns the greeting. Each later call returns a frame of the responses that are ready.
func (s *storageStream) Recv() (*pb.Response, error) {
	if !s.greeted {
		s.greeted = true
		if err := s.store.check(s.ctx); err != nil {
			s.end(err)
		}
		return &pb.Response{Greeting: s.store.identity()}, context.Cause(s.ctx)
	}
	select {
	case frame := <-s.responses:
		if s.inProgress.Load() > 0 {
			runtime.Gosched() // lets the other requests of the same commit join the frame
		}
		size := footprint(frame)
		for s.acceptsMore.Load() && len(s.responses) > 0 && size < frameBytes {
			next := <-s.responses
			frame.More = append(frame.More, next)
			size += footprint(next)
		}
		s.responseRoom.Release(size)
		return frame, nil
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}

// close ends the stream, and waits for the requests in progress. Call it at most once.
func (s *storageStream) close() error {
	s.end(nil)
	s.sending.Lock()
	close(s.reads)
	close(s.writes)
	s.sending.Unlock()
	s.workers.Wait()
	return nil
}

func truncateReason(text string) []byte { return []byte(text[:min(len(text), maxReasonBytes)]) }
