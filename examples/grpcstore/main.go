// Command grpcstore runs a replicated key-value store on gRPC and package fanout. Start reading at coordinator.go.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

func main() {
	rounds := flag.Uint("rounds", 1, "how many times to measure; raise it to watch the debug page")
	flag.Parse()
	ctx, c := context.Background(), startCluster(waitlist.SystemClock())
	defer c.shutdown(ctx)

	l := must(net.Listen("tcp", "127.0.0.1:0"))
	page := debug.Handler(debug.List("store", c.group.List(), debug.Names(c.group.Roster().Name)))
	go func() { log.Fatal((&http.Server{Handler: page, ReadHeaderTimeout: time.Second}).Serve(l)) }()
	fmt.Printf("debug page: http://%s/\n", l.Addr())

	batch := &pb.Batch{}
	for i := range 200 {
		batch.Entries = append(batch.Entries, &pb.Entry{Key: fmt.Sprint("key", i), Value: []byte("value")})
	}
	must(c.client.BatchPut(ctx, batch))
	slow, delay := c.ring[0].owner, 50*time.Millisecond
	c.nodes[slow].delay.Store(int64(delay))
	fmt.Printf("reading %d keys while %v takes %v per RPC\n", len(batch.Entries), slow, delay)
	for range *rounds {
		for _, hedge := range []bool{false, true} {
			var ms []float64
			for _, e := range batch.Entries {
				start := time.Now()
				must(c.client.Get(ctx, &pb.GetRequest{Key: e.Key, NoHedge: !hedge}))
				ms = append(ms, time.Since(start).Seconds()*1000)
			}
			slices.Sort(ms)
			fmt.Printf("hedging=%-5t  p50 %4.1f ms  p99 %4.1f ms\n", hedge, ms[len(ms)/2], ms[len(ms)*99/100])
		}
	}
}

// must exits if the demo cannot go on. No request handler uses it.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
