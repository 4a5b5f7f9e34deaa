package main

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

var errInvalid = errors.New("an entry needs a key, and must not exceed 16 KiB")

func validate(e *pb.Entry) error {
	if e.Key == "" || proto.Size(e) > 16<<10 {
		return errInvalid
	}
	return nil
}

// versions issues strictly increasing timestamps, so that the later of two writes wins.
type versions struct {
	mu   sync.Mutex
	last int64
}

func (v *versions) stamp(entries []*pb.Entry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, e := range entries {
		v.last = max(v.last+1, time.Now().UnixNano())
		e.Version = v.last
	}
}

// toStatus picks the gRPC code for an error of fanout. Left alone, a rejected call would be Unknown.
func toStatus(err error) error {
	switch e, ok := errors.AsType[*fanout.Error](err); {
	case !ok:
		return err
	case e.End == waitlist.EndTimedOut, e.End == waitlist.EndCanceled:
		return status.FromContextError(err).Err()
	case errors.Is(err, errInvalid):
		return status.Error(codes.InvalidArgument, err.Error())
	default: // no quorum, over capacity or shutting down: the client may retry
		return status.Error(codes.Unavailable, err.Error())
	}
}
