package grpcnode

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
)

// These tests follow the rolling restart of docs/grpc.md. Each replica returns at a new address,
// which its callers learn only after several timeouts. An operator who went on before that would
// stop a second replica, and calls would fail.
const (
	addressDelay = 3 * sim.Timeout
	restartsTake = 2 * (addressDelay + 2*sim.Timeout)
)

var restarted = []string{"b", "c"}

// awaitSuccesses waits until the peer's waitlist_peer_successes_total has risen in each list.
func awaitSuccesses(w *sim.World, metrics *waitlistprom.Metrics, peer string, lists ...string) {
	successes := func(scraped, list string) string {
		series := fmt.Sprintf(`waitlist_peer_successes_total{list=%q,peer=%q} \d+`, list, peer)
		return regexp.MustCompile(series).FindString(scraped)
	}
	atStart := scrape(metrics)
	for _, list := range lists {
		for successes(scrape(metrics), list) == successes(atStart, list) {
			if !assert.Less(w, w.Now(), restartsTake, "%s shows no success of %s", list, peer) {
				return
			}
			time.Sleep(sim.Timeout / 2)
		}
	}
}

func TestRollingRestart_FailsNoCallOfANode(t *testing.T) {
	t.Parallel()
	sim.WithoutFaults(t, func(w *sim.World) {
		nodes, addresses := startTestCluster(w.T, sim.Three...), ringOf(sim.Three).addresses
		caller := nodes["a"]
		waitlistprom.Watch(caller.metrics, caller.write.List())
		for _, name := range restarted {
			nodes["new-"+name] = &testNode{listener: bufconn.Listen(1 << 20)}
		}
		defer func() { // or the nodes would keep dialing during the idle hour that ends a run
			for _, n := range nodes {
				if n.storeNode != nil {
					n.crash()
				}
			}
		}()

		var operator sync.WaitGroup
		defer operator.Wait()
		operator.Go(func() {
			for _, name := range restarted {
				time.Sleep(sim.Timeout / 2)
				assert.NoError(w, nodes[name].stop(func() error { return nil }))
				addresses[name] = "passthrough:///new-" + name
				moved, n := maps.Clone(addresses), nodes["new-"+name]
				var err error
				n.storeNode, err = startNode(name, moved, n.listener, insecure.NewCredentials(), n.dialer(nodes))
				if !assert.NoError(w, err) {
					return
				}
				time.AfterFunc(addressDelay, func() { assert.NoError(w, caller.SetMembers(w.Ctx, moved, [][]string{sim.Three})) })
				awaitSuccesses(w, caller.metrics, name, "write")
			}
		})
		l := &sim.Load{World: w, Request: func(ctx context.Context) error {
			_, err := caller.write.Do(ctx, wrapperspb.String("hello"))
			return err
		}}
		l.CheckAllSucceed(10, restartsTake)
	})
}

func TestRollingRestart_FailsNoCallOfAGateway(t *testing.T) {
	onSixReplicas(t, func(s *shardedStore) {
		for _, name := range restarted {
			s.nodes["new-"+name] = s.startReplica(name) // shares the rows, and no gateway knows it yet
			defer s.nodes["new-"+name].crash()
		}

		var operator sync.WaitGroup
		defer operator.Wait()
		operator.Go(func() {
			ring := ringOf(s.names)
			for _, name := range restarted {
				time.Sleep(sim.Timeout / 2)
				assert.NoError(s, s.nodes[name].stop(func() error { return nil }))
				time.Sleep(sim.Timeout / 2) // the process starts
				ring.addresses = maps.Clone(ring.addresses)
				ring.addresses[name] = "passthrough:///new-" + name
				moved := ring
				time.AfterFunc(addressDelay, func() { assert.NoError(s, s.setRing(s.Ctx, moved)) })
				awaitSuccesses(s.World, s.metrics, name, "write", "read")
			}
		})
		l := &sim.Load{World: s.World, Request: func(ctx context.Context) error { return s.putAndGet(ctx, s.randomKeys(10)) }}
		l.CheckAllSucceed(10, restartsTake)
	})
}
