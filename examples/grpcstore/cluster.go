package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

// A cluster is five nodes and a coordinator, each on its own loopback port, and a client.
type cluster struct {
	coordinator
	client pb.StoreClient
	nodes  map[*peer]*node
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func startCluster(clock waitlist.Clock) *cluster {
	ctx, cancel := context.WithCancel(context.Background())
	c := &cluster{nodes: map[*peer]*node{}, cancel: cancel}
	c.group = fanout.New[*peer](fanout.Config{Options: waitlist.Options{Capacity: 1000, TrackPeers: true, Clock: clock}})
	for i := range 5 {
		n := &node{entries: map[string]*pb.Entry{}}
		n.server = grpc.NewServer(grpc.UnaryInterceptor(n.injectDelay))
		pb.RegisterReplicaServer(n.server, n)
		p := &peer{pb.NewReplicaClient(c.serve(ctx, n.server)), fmt.Sprint("node", i+1), make(chan *pb.Entry, 10_000)}
		c.nodes[p] = n
		c.ring.add(p)
		c.wg.Go(func() { p.replay(ctx) })
	}
	server := grpc.NewServer(grpc.MaxRecvMsgSize(1 << 20)) // with versions added, still under a node's 4 MiB
	pb.RegisterStoreServer(server, &c.coordinator)
	c.client = pb.NewStoreClient(c.serve(ctx, server))
	return c
}

// serve starts server and connects to it. Both last until ctx ends.
func (c *cluster) serve(ctx context.Context, server *grpc.Server) *grpc.ClientConn {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	conn := must(grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials())))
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
	if err := c.group.List().Shutdown(ctx); err != nil {
		log.Print(err)
	}
	<-c.group.List().Done()
	c.cancel()
	c.wg.Wait()
}
