package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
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
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // a node's status matches neither
		return status.FromContextError(err).Err()
	case errors.Is(err, errInvalid):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, waitlist.ErrFull):
		return status.Error(codes.ResourceExhausted, err.Error())
	default: // no quorum, or shutting down: the client may retry
		return status.Error(codes.Unavailable, err.Error())
	}
}
