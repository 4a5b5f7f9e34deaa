package members

// Rule 1: A call counts only if no replica has a later epoch than its caller. A response has the
// epoch that its replica had after the handler. A caller that is behind adopts the later members,
// and calls again.
//
// That is enough, because a set hands over to the next set only after a majority of it has entered
// the epoch of that change (rule 2). Each call of an earlier epoch needs a majority of the same
// set, or of a still earlier set that has handed over in the same way. So the call includes a
// replica that enters the change at some time:
//
//   - If that replica has entered before the handler has returned, the call does not count.
//   - Otherwise the handler has run before the replica was scanned, and before the next set could
//     serve alone. So the copy includes what the call has written, and what the call has read was
//     not yet outdated.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

var errChanged = status.Error(codes.Aborted, "the members have changed meanwhile")

// Response is a message with room for the epoch of its replica.
type Response interface {
	proto.Message
	GetEpoch() uint64
	SetEpoch(uint64)
}

// Method is a [quorumrpc.Method] whose Do follows the members. Its DoQuorum ignores the epochs, so
// use that only in a [CopyFunc].
type Method[Req proto.Message, Resp Response] struct {
	*quorumrpc.Method[Req, Resp]
	group *Group
}

// Handle is like [quorumrpc.Handle], but runs handler only on a storage that the members have
// confirmed. handler must return either an error or a new response.
func Handle[Req proto.Message, Resp Response](g *Group, c quorumrpc.MethodConfig,
	handler func(context.Context, Req) (Resp, error)) Method[Req, Resp] {
	serve := func(ctx context.Context, request Req) (response Resp, err error) {
		if err = g.awaitConfirmed(ctx); err != nil {
			return response, err
		}
		if response, err = handler(ctx, request); err != nil {
			return response, err
		}
		response.SetEpoch(g.View().Epoch) // only now, since a scan may have overtaken the handler
		return response, nil
	}
	return Method[Req, Resp]{quorumrpc.Handle(g.node, c, serve), g}
}

// Do is like [quorumrpc.Method.Do], with the quorum of the latest members. If the members change
// during the call, Do may repeat the call, and each attempt has the method's whole timeout.
func (m Method[Req, Resp]) Do(ctx context.Context, request Req) (map[string]Resp, error) {
	for sent := false; ; {
		view := m.group.View()
		responses, err := m.DoQuorum(ctx, view.Quorum, request)
		if err == nil {
			ahead, found := findLater(responses, view.Epoch)
			if !found {
				return responses, nil
			}
			sent, err = true, cmp.Or(m.group.learnFrom(ctx, ahead, view), errChanged)
		}
		isRejection := errors.Is(err, waitlist.ErrNotParked)
		switch {
		case m.group.View().Epoch > view.Epoch:
			// Repeat the call after any failure, since the earlier members may have stopped.
			sent = sent || !isRejection
		case sent && isRejection:
			// The error must not match ErrNotParked, which promises that nothing was sent.
			return nil, fmt.Errorf("%w: %v", errChanged, err)
		default:
			return nil, err
		}
	}
}

// findLater returns a replica that has responded with a later epoch.
func findLater[Resp Response](responses map[string]Resp, epoch uint64) (name string, found bool) {
	for name, response := range responses {
		if response.GetEpoch() > epoch {
			return name, true
		}
	}
	return "", false
}

// learnFrom adopts the members of a replica that is ahead of view.
func (g *Group) learnFrom(ctx context.Context, replica string, view *View) error {
	if g.View().Epoch > view.Epoch {
		return nil // this node has learned of later members meanwhile
	}
	return g.exchangeWith(ctx, g.all(replica))
}

// Ready returns nil if this node's replica serves, and the replicas of a quorum respond.
func (g *Group) Ready(ctx context.Context) error {
	if err := g.awaitConfirmed(ctx); err != nil {
		return err
	}
	return g.exchangeWith(ctx, g.View().quorum)
}

// exchangeWith gives this node's members to a quorum, and adopts any later members that it has.
// Only those replicas count that serve, and that have an address for each name in toCall.
func (g *Group) exchangeWith(ctx context.Context, quorum waitlist.Quorum, toCall ...string) error {
	request := &pb.ExchangeRequest{Members: g.View().Members, ToCall: toCall}
	responses, err := g.exchange.DoQuorum(ctx, always(quorum), request)
	for _, members := range responses {
		if err := g.adoptWithin(ctx, timeout, members); err != nil {
			return err
		}
	}
	return err
}

func (g *Group) serveExchange(ctx context.Context, r *pb.ExchangeRequest) (*pb.Members, error) {
	if len(r.ToCall) > 0 {
		if err := checkSet(r.ToCall); err != nil {
			return nil, malformed(err.Error())
		}
	}
	if err := g.reach(ctx, r.Members); err != nil {
		return nil, err
	}
	if missing := g.withoutAddress(g.currentAddresses(), r.ToCall); len(missing) > 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "%q has no address for %q", g.name, missing)
	}
	return g.View().Members, nil
}

// Enter brings this replica to the epoch of a caller that wants to scan its data. After a nil
// result, the replica has all that it has ever acked in an earlier epoch, and counts toward no
// further call of such an epoch. Enter fails if the caller is behind, or if the replica does not
// serve.
func (g *Group) Enter(ctx context.Context, callers *pb.Members) error {
	if err := g.reach(ctx, callers); err != nil {
		return err
	}
	if g.View().Epoch > callers.Epoch {
		return errChanged
	}
	return nil
}

// reach returns nil once this replica serves, and has the epoch of members or a later one.
func (g *Group) reach(ctx context.Context, members *pb.Members) error {
	if err := g.adopt(ctx, members); err != nil {
		return err
	}
	return g.awaitConfirmed(ctx)
}
