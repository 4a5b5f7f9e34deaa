package quorumrpc

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
	"github.com/waitlist-go/waitlist/pipeline"
)

// sender parks the calls of one method, and keeps a stream to each replica. Package pipeline limits
// and rejects by connection, so on a shared stream an overload of writes would reject reads too.
// Its fields are immutable, except for slowLog.
type sender struct {
	node        *Node
	method      string
	timeout     time.Duration
	maxInFlight int // 0 if the limit is measured
	slowLog     slowLog
	list        *waitlist.WaitingList[uint64]
	peers       *pipeline.Peers[*wire.Request]
	decode      func(response []byte) (proto.Message, error)
}

func newSender(n *Node, c MethodConfig, decode func([]byte) (proto.Message, error)) *sender {
	opts := c.List
	opts.Name, opts.Timeout = cmp.Or(opts.Name, c.Name), cmp.Or(opts.Timeout, time.Second)
	opts.PeerName, opts.TrackPeers = n.names.Label, true
	if opts.Executor == nil { // otherwise a callback that blocks would hold up a replica's responses
		opts.Executor = func(run func()) { go run() }
	}
	list := waitlist.New[uint64](opts)

	sending := pipeline.Options{Timeout: hangTime(opts.Timeout), MaxInFlight: c.MaxInFlight, Logger: n.logger}
	if c.MaxInFlight == 0 {
		sending.Deadline = opts.Timeout
	}
	if opts.Timeout != waitlist.Forever {
		sending.MaxQueueTime = opts.Timeout / 10 // rejects early, so fewer calls time out as overload begins
	}
	return &sender{
		node: n, method: c.Name, timeout: opts.Timeout, maxInFlight: c.MaxInFlight,
		list: list, peers: pipeline.NewPeers[*wire.Request](list, sending), decode: decode,
	}
}

// connect starts sending to a replica, or moves it to a new address. The node's own replica has no
// address, and is otherwise a peer like any other.
func (s *sender) connect(name, address string) {
	n := s.node
	peer := n.names.ID(name)
	o := opening{method: s.method, caller: n.self.name, replica: identity{n.self.cluster, name}}
	open := func(ctx context.Context) (stream, error) {
		if name == n.self.name {
			return n.replica.open(ctx, o)
		}
		return dial(ctx, address, o, n.dialOptions)
	}
	s.peers.Start(peer, func(ctx context.Context) (pipeline.Conn[*wire.Request], error) {
		stream, err := open(ctx)
		if err != nil {
			return pipeline.Conn[*wire.Request]{}, err
		}
		record := func(r *wire.Response) { s.record(peer, r) }
		onSlow := func(took time.Duration) { s.warnOfSlow(ctx, name, took) }
		return newConn(stream, newInFlight(s.timeout, s.maxInFlight > 0), record, onSlow), nil
	})
}

// reject returns the error of a call that is rejected before it reaches the list. So that the call
// shows in the metrics, reject makes the list reject an invalid Add in its place.
func (s *sender) reject(reason error) error {
	_ = s.list.Add(0, waitlist.Quorum{}, nil)
	text := fmt.Sprintf("%v: %s", waitlist.ErrNotParked, strings.TrimPrefix(reason.Error(), "waitlist: "))
	return &callError{text: text, causes: []error{reason, waitlist.ErrNotParked}}
}

// record passes a response to the list.
func (s *sender) record(peer waitlist.PeerID, r *wire.Response) {
	response, err := s.unpack(r)
	if err != nil {
		s.list.NackAs(r.Id, peer, nackError{peerError{err}, peer}, waitlistgrpc.Classify(err))
		return
	}
	s.list.AckWith(r.Id, peer, response)
}

func (s *sender) unpack(r *wire.Response) (proto.Message, error) {
	payload, err := readResponse(r)
	if err != nil {
		return nil, err
	}
	response, err := s.decode(payload)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "decode response: %v", err)
	}
	return response, nil
}

// warnOfSlow explains recent rejections, when a replica's responses take most of the timeout.
func (s *sender) warnOfSlow(ctx context.Context, replica string, took time.Duration) {
	if !s.slowLog.isDue(time.Now()) {
		return
	}
	cmp.Or(s.node.logger, slog.Default()).WarnContext(ctx,
		"quorumrpc: calls are rejected, and responses take most of the timeout; if they take as long under a light load, "+
			"raise List.Timeout or MaxInFlight, and otherwise lower the load",
		"method", s.method, "replica", replica, "took", took.Round(time.Millisecond),
		"timeout", s.timeout, "max_in_flight", s.maxInFlight)
}
