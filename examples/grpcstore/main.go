// Command grpcstore runs a replicated key-value store on gRPC and package fanout. Start reading at coordinator.go.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

func main() {
	rounds := flag.Uint("rounds", 1, "how many times to measure; raise it to watch the debug page")
	flag.Parse()
	ctx, c := context.Background(), startCluster(waitlist.SystemClock())
	defer c.shutdown(ctx)

	var lists []debug.Option
	for _, g := range c.groups.all() {
		lists = append(lists, debug.List("", g.List(), debug.Names(g.Roster().Name)))
	}
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	page := &http.Server{Handler: debug.Handler(lists...), ReadHeaderTimeout: time.Second}
	go func() { log.Fatal(page.Serve(l)) }()
	fmt.Printf("debug page: http://%s/\n", l.Addr())

	peers := c.topology.current().peers()
	c.showPartialWrite(ctx, peers[0], peers[2])
	written := must(c.replaceUnderLoad(ctx, peers[5]))
	fmt.Printf("\nreplaced %v under load; MultiGet found all %d acknowledged writes\n", peers[5], written)
	for range *rounds {
		c.compareHedging(ctx, peers[0])
	}
}

// must exits if the demo cannot go on. No request handler uses it.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
