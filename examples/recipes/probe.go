package recipes

import (
	"context"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
)

type probeMethod = quorumrpc.Method[*emptypb.Empty, *emptypb.Empty]

// handleProbes gives a node a method for probeReplica. Call it before the node's server begins to
// serve. Use the method for nothing else, or an overload can mark a healthy peer down.
func handleProbes(node *quorumrpc.Node, hasServer bool) *probeMethod {
	respond := func(context.Context, *emptypb.Empty) (*emptypb.Empty, error) { return nil, nil }
	if !hasServer { // such a node, as in a gateway, can only call
		respond = nil
	}
	return quorumrpc.Handle(node, quorumrpc.MethodConfig{Name: "probe"}, respond)
}

// probeReplica returns a probe for monitor. peer is an id from the node's Roster. The probe
// succeeds if the peer responds at all, even if the peer is overloaded, lacks the method, or
// refuses the probe's token. It also succeeds if the disk of a connected peer hangs.
//
// Give monitor the List of each other method. Never give it that of probes, or a peer that goes
// down stays down.
//
// Before you shut the node down, cancel its monitors and wait for them to return. Shutdown rejects
// the probes, so the monitors would mark every peer down, and fail the calls in flight.
func probeReplica(probes *probeMethod, peer waitlist.PeerID) func(context.Context) error {
	// Under Answered, a nack counts as a response too.
	responds := func(waitlist.Quorum) waitlist.Quorum { return waitlist.Answered(waitlist.All(peer)) }
	return func(ctx context.Context) error {
		_, err := probes.DoQuorum(ctx, responds, new(emptypb.Empty))
		return err
	}
}
