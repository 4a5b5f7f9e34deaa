//go:build unix

package dskit

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grafana/dskit/ring"

	"github.com/waitlist-go/waitlist/fanout"
)

type rpc = func(context.Context, string) (int, error)

// eachRPC runs a benchmark with an RPC that does nothing, and with one that watches its context, as a transport does.
// fanout sets up cancellation at the first Done, so the former alone would flatter it.
func eachRPC(b *testing.B, bench func(*testing.B, rpc)) {
	b.Run("null", func(b *testing.B) {
		bench(b, func(context.Context, string) (int, error) { return 1, nil })
	})
	b.Run("ctx", func(b *testing.B) {
		bench(b, func(ctx context.Context, _ string) (int, error) {
			select {
			case <-ctx.Done():
				return 0, ctx.Err()
			default:
				return 1, nil
			}
		})
	})
}

// cluster returns n peers, ordered into three zones, as each library names them.
func cluster(n int) (addrs []string, instances []ring.InstanceDesc) {
	for i := range n {
		addr := fmt.Sprintf("ingester-%d:9095", i)
		addrs = append(addrs, addr)
		instances = append(instances, ring.InstanceDesc{Id: addr, Addr: addr, Zone: fmt.Sprint("zone-", 3*i/n)})
	}
	return addrs, instances
}

func call(ctx context.Context, g *fanout.Group[string], peers []string, get rpc, opts fanout.Options[string, int]) contender {
	return contender{"fanout", func() error {
		_, err := fanout.Call(ctx, g, peers, get, opts)
		return err
	}}
}

func doUntilQuorum(ctx context.Context, set ring.ReplicationSet, get rpc) contender {
	f := func(ctx context.Context, instance *ring.InstanceDesc) (int, error) { return get(ctx, instance.Addr) }
	return contender{"dskit", func() error {
		_, err := ring.DoUntilQuorum(ctx, set, ring.DoUntilQuorumConfig{}, f, func(int) {})
		return err
	}}
}

func BenchmarkCall3(b *testing.B) {
	eachRPC(b, func(b *testing.B, get rpc) {
		peers, instances := cluster(3)
		compare(b,
			call(b.Context(), fanout.New[string](fanout.Config{}), peers, get, fanout.Options[string, int]{CancelUnused: true}),
			doUntilQuorum(b.Context(), ring.ReplicationSet{Instances: instances, MaxErrors: 1}, get))
	})
}

func BenchmarkCall30InZones(b *testing.B) {
	eachRPC(b, func(b *testing.B, get rpc) {
		peers, instances := cluster(30)
		zones := map[string]string{}
		for _, instance := range instances {
			zones[instance.Addr] = instance.Zone
		}
		opts := fanout.Options[string, int]{Zone: func(addr string) string { return zones[addr] }, CancelUnused: true}
		compare(b,
			call(b.Context(), fanout.New[string](fanout.Config{}), peers, get, opts),
			doUntilQuorum(b.Context(), ring.ReplicationSet{Instances: instances, MaxUnavailableZones: 1, ZoneAwarenessEnabled: true}, get))
	})
}

func BenchmarkCall3Plain(b *testing.B) {
	eachRPC(b, func(b *testing.B, get rpc) {
		ctx := context.Background()
		peers, _ := cluster(3)
		compare(b,
			call(ctx, fanout.New[string](fanout.Config{}), peers, get, fanout.Options[string, int]{}),
			contender{"plain", func() error {
				_, err := plainMajority(ctx, peers, get)
				return err
			}})
	})
}

// plainMajority is a quorum call without a library.
func plainMajority(ctx context.Context, peers []string, get rpc) ([]int, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	type result struct {
		value int
		err   error
	}
	results := make(chan result, len(peers))
	for _, peer := range peers {
		go func() {
			value, err := get(ctx, peer)
			results <- result{value, err}
		}()
	}
	need := len(peers)/2 + 1
	values := make([]int, 0, need)
	for failures := 0; len(values) < need; {
		select {
		case r := <-results:
			if r.err == nil {
				values = append(values, r.value)
			} else if failures++; failures > len(peers)-need {
				return nil, r.err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return values, nil
}
