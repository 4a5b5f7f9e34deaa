package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestOneNodeHungAndAnotherStopped(t *testing.T) {
	ctx, clock := t.Context(), waitlist.NewFakeClock(time.Now())
	c := startCluster(clock)
	t.Cleanup(func() { c.shutdown(ctx); goleak.VerifyNone(t) })
	peers, key := c.ring.replicas("k"), &pb.GetRequest{Key: "k"}
	hung, stopped := c.nodes[peers[0]], c.nodes[peers[1]]
	code := func(_ any, err error) codes.Code { return status.Code(err) }
	entry := func(v string) *pb.Entry { return &pb.Entry{Key: "k", Value: []byte(v)} }
	until := func(ok func() bool) { t.Helper(); require.Eventually(t, ok, 10*time.Second, time.Millisecond) }
	holds := func(n *node, v string) func() bool {
		return func() bool { return string(must(n.Read(ctx, key)).Value) == v }
	}
	get := func(step time.Duration) codes.Code { // reads while the clock advances
		done := make(chan codes.Code, 1)
		go func() { done <- code(c.client.Get(ctx, key)) }()
		until(func() bool { clock.Advance(step); return len(done) > 0 })
		return <-done
	}
	require.Equal(t, codes.InvalidArgument, code(c.client.BatchPut(ctx, &pb.Batch{Entries: []*pb.Entry{entry("x"), {}}})))
	require.Equal(t, codes.ResourceExhausted, status.Code(toStatus(&fanout.Error{Cause: waitlist.ErrFull})))
	require.Equal(t, codes.Canceled, status.Code(toStatus(&fanout.Error{Cause: context.Canceled})))
	require.Equal(t, codes.NotFound, get(0))

	must(stopped.Write(ctx, &pb.Batch{Entries: []*pb.Entry{{Key: "k", Value: []byte("repaired"), Version: 1}}}))
	require.Equal(t, "repaired", string(must(c.client.Get(ctx, key)).Value))
	until(holds(hung, "repaired"))

	hung.delay.Store(int64(time.Hour))
	must(c.client.BatchPut(ctx, &pb.Batch{Entries: []*pb.Entry{entry("overwritten"), entry("hinted")}}))
	require.Equal(t, codes.OK, get(time.Millisecond), "the hedge replaces the hung node")
	stopped.server.Stop()
	require.Equal(t, codes.DeadlineExceeded, get(time.Second))
	hung.delay.Store(0)
	until(holds(hung, "hinted"))
	require.Equal(t, codes.OK, code(c.client.Put(ctx, entry("two of three"))))
	hung.server.Stop()
	require.Equal(t, codes.Unavailable, code(c.client.Put(ctx, entry("one of three"))))
}

func TestFullHintQueueDropsInsteadOfBlocking(t *testing.T) {
	p := &peer{hints: make(chan *pb.Entry, 1)}
	p.hint(&pb.Entry{Key: "kept"})
	p.hint(&pb.Entry{Key: "dropped"})
	require.Equal(t, "kept", (<-p.hints).Key)
}
