package main

import (
	"cmp"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

type reply = fanout.Reply[*peer, *pb.Entry]

// resolve turns the outcome of a quorum read into the client's reply. Nodes report a missing key as version 0 and not as
// an error, so that they count toward the quorum. NotFound therefore means that a whole quorum lacks the key.
func resolve(replies []reply, err error) (*pb.Entry, error) {
	if err != nil {
		return nil, waitlistgrpc.Status(err)
	}
	if e := newest(replies); e.Version != 0 {
		return e, nil
	}
	return nil, status.Error(codes.NotFound, "no such key")
}

func newest(replies []reply) *pb.Entry {
	byVersion := func(a, b reply) int { return cmp.Compare(a.Value.GetVersion(), b.Value.GetVersion()) }
	return slices.MaxFunc(replies, byVersion).Value
}

// repair queues the newest version for each replica that returned an older one.
func repair(all []reply, _ error) {
	for _, r := range all {
		if e := newest(all); r.Err == nil && r.Value.GetVersion() < e.GetVersion() {
			r.Peer.hint(e)
		}
	}
}

func repairEach(all []fanout.Item[*peer, *pb.Entry], _ error) {
	for _, item := range all {
		repair(item.Replies, item.Err)
	}
}

// hintMissed queues each entry for the replicas that missed it. An entry without a quorum is hinted too, since some
// replica may have stored it.
func hintMissed(entries []*pb.Entry, all []fanout.Item[*peer, struct{}]) {
	for i, item := range all {
		for _, r := range item.Replies {
			if r.Err != nil {
				r.Peer.hint(entries[i])
			}
		}
	}
}
