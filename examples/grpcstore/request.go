package main

import (
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// These limits keep every message under the 4 MiB that gRPC accepts by default.
const (
	maxRequestBytes = 1 << 20
	maxEntryBytes   = 16 << 10
	maxMultiGet     = 100
	maxMultiPut     = 1000
)

func validate(e *pb.Entry) error {
	if e.Key == "" || proto.Size(e) > maxEntryBytes {
		return status.Errorf(codes.InvalidArgument, "an entry needs a key, and must not exceed %d KiB", maxEntryBytes>>10)
	}
	return nil
}

func validateAll(entries []*pb.Entry) error {
	for i, e := range entries {
		if s := status.Convert(validate(e)); s.Code() != codes.OK {
			return status.Errorf(s.Code(), "entry %d: %s", i, s.Message())
		}
	}
	return nil
}

func tooManyKeys(limit int) error {
	return status.Errorf(codes.InvalidArgument, "the request has more than %d keys", limit)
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

// result reports one key of a MultiGet or MultiPut. err is nil or a status error.
func result(key string, e *pb.Entry, err error) *pb.Result {
	s := status.Convert(err)
	return &pb.Result{Key: key, Code: uint32(s.Code()), Message: s.Message(), Entry: e}
}
