package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// sampleData returns n keys, and a batch in which each is its own value.
func sampleData(prefix string, n int) (keys []string, _ *pb.Batch) {
	batch := &pb.Batch{}
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
		batch.Entries = append(batch.Entries, &pb.Entry{Key: keys[i], Value: []byte(keys[i])})
	}
	return keys, batch
}

// showPartialWrite prints the keys of a batch that fail while two nodes are out.
func (c *cluster) showPartialWrite(ctx context.Context, a, b *peer) {
	for _, p := range []*peer{a, b} {
		c.hosts[p].inject(fail(codes.Unavailable))
		defer c.hosts[p].inject(healthy)
	}
	keys, batch := sampleData("key", 12)
	fmt.Printf("\nMultiPut of %d keys while %v (zone %s) and %v (zone %s) are out:\n", len(keys), a, a.zone, b, b.zone)
	for _, r := range must(c.client.MultiPut(ctx, batch)).Results {
		if code := codes.Code(r.Code); code != codes.OK {
			fmt.Printf("  %s failed: %v, %s\n", r.Key, code, r.Message)
		}
	}
}

// replaceUnderLoad replaces a node while a client writes, and then reads every key back.
func (c *cluster) replaceUnderLoad(ctx context.Context, old *peer) (written int, _ error) {
	var acked []string
	write := func(n int) error {
		keys, batch := sampleData(fmt.Sprint(old, "/", len(acked), "/"), n)
		_, err := c.client.BatchPut(ctx, batch)
		if err == nil {
			acked = append(acked, keys...)
		}
		return err
	}
	if err := write(2000); err != nil {
		return 0, err
	}
	var g errgroup.Group
	var done atomic.Bool
	g.Go(func() (err error) {
		for err == nil && !done.Load() {
			err = write(10)
		}
		return err
	})
	g.Go(func() error {
		defer done.Store(true)
		return c.replace(ctx, old, c.startNode(old.zone))
	})
	if err := g.Wait(); err != nil {
		return 0, err
	}
	c.hosts[old].remove()
	return len(acked), c.readBack(ctx, acked)
}

// readBack returns an error unless each key has its value from sampleData.
func (c *cluster) readBack(ctx context.Context, keys []string) error {
	for keys := range slices.Chunk(keys, maxMultiGet) {
		resp, err := c.client.MultiGet(ctx, &pb.Keys{Keys: keys})
		if err != nil {
			return err
		}
		for i, key := range keys {
			if r := resp.Results[i]; string(r.Entry.GetValue()) != key {
				return fmt.Errorf("reading back %s: got %v", key, r)
			}
		}
	}
	return nil
}

const (
	readInterval = time.Millisecond
	readDeadline = 200 * time.Millisecond
	nodeLatency  = 2 * time.Millisecond // without it, the percentiles would show only the scheduler's noise
)

// compareHedging prints the latency and cost of reads under each hedging policy, as one node falls sick and recovers.
func (c *cluster) compareHedging(ctx context.Context, sick *peer) {
	keys, batch := sampleData("key", 1000)
	must(c.client.BatchPut(ctx, batch))
	for _, h := range c.hosts {
		h.inject(delay(nodeLatency))
		defer h.inject(healthy)
	}
	fmt.Printf("\n%d reads per row, one every %v, with a deadline of %v. Nodes take %v, except when %v is sick:\n",
		len(keys), readInterval, readDeadline, nodeLatency, sick)
	fmt.Printf("%-10s %-9s %7s %7s %7s %10s %12s\n", "sick node", "hedge", "p50 ms", "p99 ms", "failed", "RPCs/read", "to sick node")
	states := []struct {
		name  string
		fault fault
	}{{"healthy", delay(nodeLatency)}, {"slow", delay(50 * time.Millisecond)}, {"hung", delay(time.Hour)}, {"recovered", delay(nodeLatency)}}
	policies := []struct {
		name    string
		noHedge bool
		hedgeMs uint32
	}{{"none", true, 0}, {"5 ms", false, 5}, {"Adaptive", false, 0}}
	for _, state := range states {
		c.hosts[sick].inject(state.fault)
		for _, policy := range policies {
			allBefore, sickBefore := c.readRPCs(sick)
			ms, failed := c.timeReads(ctx, keys, policy.noHedge, policy.hedgeMs)
			all, toSick := c.readRPCs(sick)
			n := len(keys)
			fmt.Printf("%-10s %-9s %7.1f %7.1f %7d %10.2f %12.2f\n", state.name, policy.name, ms[n/2], ms[n*99/100], failed,
				(all-allBefore)/float64(n), (toSick-sickBefore)/float64(n))
		}
	}
}

// timeReads returns the sorted latencies of all reads, including failed ones. A slow read does not delay the next.
func (c *cluster) timeReads(ctx context.Context, keys []string, noHedge bool, hedgeMs uint32) (ms []float64, failed int64) {
	ms = make([]float64, len(keys))
	var failures atomic.Int64
	var wg sync.WaitGroup
	tick := time.Tick(readInterval)
	for i, key := range keys {
		<-tick
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, readDeadline)
			defer cancel()
			start := time.Now()
			if _, err := c.client.Get(ctx, &pb.GetRequest{Key: key, NoHedge: noHedge, HedgeMs: hedgeMs}); err != nil {
				failures.Add(1)
			}
			ms[i] = time.Since(start).Seconds() * 1000
		})
	}
	wg.Wait()
	slices.Sort(ms)
	return ms, failures.Load()
}

// readRPCs returns how many RPCs Get has sent so far, in all and to p.
func (c *cluster) readRPCs(p *peer) (all, toPeer float64) {
	for _, s := range c.reads.Stats().Peers {
		all += float64(s.RPCs)
		if s.Peer == p {
			toPeer = float64(s.RPCs)
		}
	}
	return all, toPeer
}
