package recipes

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

var (
	largeRow  = &pb.Row{Value: make([]byte, 2e6)}
	largeRead = &pb.Request{Key: []byte("large")}
)

// greetedStream returns a stream past its greeting. The storage has largeRow, and calls before for
// each request.
func greetedStream(t *testing.T, before func(context.Context, *pb.Request) error) *storageStream {
	store := hookedStorage{newMemoryStorage("a"), before}
	store.rows["large"] = largeRow
	s := newStorageStream(t.Context(), store, applyTimeout)
	t.Cleanup(func() { s.close() })
	_, err := s.Recv()
	require.NoError(t, err)
	return s
}

func TestStorageStream_RequestsInProgressAreBoundedInBytes(t *testing.T) {
	for name, c := range map[string]struct {
		request *pb.Request
		hangs   bool // otherwise the responses pile up, since nobody receives them
		want    int64
	}{
		"large writes hang":        {&pb.Request{Row: largeRow}, true, 16},
		"reads hang":               {largeRead, true, maxReads},
		"large rows are not taken": {largeRead, false, maxReads + 4},
		"acks are not taken":       {&pb.Request{Row: &pb.Row{}}, false, 2047 + 512},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var started atomic.Int64
				s := greetedStream(t, func(ctx context.Context, _ *pb.Request) error {
					if started.Add(1); c.hangs {
						<-ctx.Done()
					}
					return nil
				})
				go s.Send(&pb.Requests{Requests: slices.Repeat([]*pb.Request{c.request}, 5000)})
				synctest.Wait()
				assert.Equal(t, c.want, started.Load())
			})
		})
	}
}

func TestStorageStream_ResponsesShareAFrameIfTheyFitAndTheNodeAcceptsThat(t *testing.T) {
	for _, c := range []struct {
		request     *pb.Request
		acceptsMore bool
		wantMore    int
	}{{&pb.Request{}, true, 9}, {&pb.Request{}, false, 0}, {largeRead, true, 0}} {
		synctest.Test(t, func(t *testing.T) {
			s := greetedStream(t, func(context.Context, *pb.Request) error { return nil })
			requests := slices.Repeat([]*pb.Request{c.request}, 10)
			require.NoError(t, s.Send(&pb.Requests{Requests: requests, AcceptsMore: c.acceptsMore}))
			synctest.Wait()
			frame, err := s.Recv()
			require.NoError(t, err)
			assert.Equal(t, c.wantMore, len(frame.More))
		})
	}
}

func TestStorageStream_WhatWouldNotFitInAFrameGetsAShortNack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := greetedStream(t, func(_ context.Context, r *pb.Request) error {
			if string(r.Key) == "wordy" {
				return status.Error(codes.InvalidArgument, strings.Repeat("x", 5<<20))
			}
			return nil
		})
		huge := &pb.Row{Value: make([]byte, 3<<20)}
		s.store.(hookedStorage).rows["huge"] = huge
		for _, r := range []*pb.Request{{Row: huge}, {Key: []byte("huge")}, {Key: []byte("wordy")}} {
			require.NoError(t, s.Send(&pb.Requests{Requests: []*pb.Request{r}}))
			frame, err := s.Recv()
			require.NoError(t, err)
			assert.EqualValues(t, codes.InvalidArgument, frame.Code)
			assert.Less(t, proto.Size(frame), 2*maxReasonBytes)
		}
	})
}

func TestStorageStream_RequestThatTheEndOfItsStreamInterruptsIsNotNacked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := greetedStream(t, func(ctx context.Context, _ *pb.Request) error {
			<-ctx.Done()
			return ctx.Err()
		})
		require.NoError(t, s.Send(&pb.Requests{Requests: []*pb.Request{{}}}))
		s.end(nil)
		synctest.Wait()
		assert.Empty(t, s.responses)
	})
}

func TestServeStream_CallThatIgnoresItsContextIsReportedInTimeAndThenAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := hookedStorage{newMemoryStorage("a"), func(context.Context, *pb.Request) error {
			time.Sleep(time.Hour)
			return nil
		}}
		frames := make(chan *pb.Requests, 1)
		frames <- &pb.Requests{Requests: []*pb.Request{{}}}
		start, sentAt := time.Now(), map[string]time.Duration{}
		recv := func() (*pb.Requests, error) { return take(t.Context(), frames) }
		err := serveStream(t.Context(), store, time.Second, recv, func(frame *pb.Response) error {
			sentAt[string(frame.Failure)] = time.Since(start)
			return nil
		})
		assert.Equal(t, errApplyTimeout, err)
		assert.Equal(t, time.Second, sentAt[errApplyTimeout.Error()])
		assert.Equal(t, time.Hour, time.Since(start))
	})
}
