package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// A cluster is six nodes in three zones and a coordinator, each on its own loopback port, and a client.
type cluster struct {
	coordinator
	client pb.StoreClient
	hosts  map[*peer]*host
	cancel context.CancelFunc // stops the coordinator's server
	wg     sync.WaitGroup
}

// A host runs a node, and injects faults into its unary RPCs.
type host struct {
	node
	server *grpc.Server
	remove context.CancelFunc // stops the server, the connection to it and the replay of its hints
	fault  atomic.Pointer[fault]
}

// A fault runs before an RPC, and may delay or fail it.
type fault func(context.Context) error

func delay(d time.Duration) fault {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

func fail(code codes.Code) fault {
	return func(context.Context) error { return status.Error(code, "injected fault") }
}

func healthy(context.Context) error { return nil }

func (h *host) inject(f fault) { h.fault.Store(&f) }

func (h *host) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if err := (*h.fault.Load())(ctx); err != nil {
		return nil, err
	}
	return next(ctx, req)
}

func startCluster(clock waitlist.Clock) *cluster {
	ctx, cancel := context.WithCancel(context.Background())
	c := &cluster{hosts: map[*peer]*host{}, cancel: cancel}
	c.groups = newGroups(clock)
	var peers []*peer
	for _, zone := range []string{"a", "a", "b", "b", "c", "c"} {
		peers = append(peers, c.startNode(zone))
	}
	c.topology.set(newRing(peers))
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequestBytes))
	pb.RegisterStoreServer(server, &c.coordinator)
	c.client = pb.NewStoreClient(c.serve(ctx, server))
	return c
}

// startNode starts an empty node that is not in the ring yet.
func (c *cluster) startNode(zone string) *peer {
	ctx, cancel := context.WithCancel(context.Background())
	h := &host{node: node{entries: map[string]*pb.Entry{}}, remove: cancel}
	h.inject(healthy)
	h.server = grpc.NewServer(grpc.UnaryInterceptor(h.intercept))
	pb.RegisterReplicaServer(h.server, h)
	p := &peer{pb.NewReplicaClient(c.serve(ctx, h.server)), fmt.Sprint("node", len(c.hosts)+1), zone, make(chan *pb.Entry, 10_000)}
	c.hosts[p] = h
	c.wg.Go(func() { p.replay(ctx) })
	return p
}

// serve starts server and connects to it. Both last until ctx ends.
func (c *cluster) serve(ctx context.Context, server *grpc.Server) *grpc.ClientConn {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	conn := must(dial(l.Addr().String()))
	c.wg.Go(func() { _ = server.Serve(l) }) // a failure shows as Unavailable
	c.wg.Go(func() {
		<-ctx.Done()
		conn.Close()
		server.Stop()
	})
	return conn
}

// shutdown lets calls and their stragglers finish until ctx ends, then stops everything.
func (c *cluster) shutdown(ctx context.Context) {
	for _, g := range c.groups.all() {
		if err := g.List().Shutdown(ctx); err != nil {
			log.Print(err)
		}
		<-g.List().Done()
	}
	c.cancel()
	for _, h := range c.hosts {
		h.remove()
	}
	c.wg.Wait()
}
