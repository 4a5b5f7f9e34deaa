package fanout_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// ailment is what a peer does with every RPC.
type ailment int

const (
	serves ailment = iota
	fails
	failsOddItems
	conflicts
	hangs
	hangsUntilDown
)

// The clusters are large enough that replacements wait for their peer, and that peers get their last RPC.
func TestHedgedGather_GetsEveryItemWithAHealthyQuorumUnderMixedFaults(t *testing.T) {
	eachSeed(t, 100, func(t *testing.T, _ *cluster, r *rand.Rand) {
		peers, size := pick(r, 6, 18, 42), pick(r, 3, 3, 5, 6)
		need, replicas := 1+r.IntN(size-1), make([][]int, pick(r, 3, 200))
		for i := range replicas {
			replicas[i] = r.Perm(peers)[:size]
		}
		opts := pick(r, keyOptions{Adaptive: true}, keyOptions{Hedge: hedge})
		opts.CancelUnused, opts.Classify = pick(r, false, true), classify
		zoneOf := func(peer int) int { return peer }
		if r.IntN(3) == 0 {
			zoneOf, need = func(peer int) int { return peer % 3 }, 1
			opts.Zone = func(peer int) string { return strconv.Itoa(zoneOf(peer)) }
		}
		g := fanout.New[int](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		ailments, latencies := make([]ailment, peers), make([]time.Duration, peers)
		healthy := func(item int) bool {
			zones := map[int]bool{}
			for _, peer := range replicas[item] {
				others, seen := zones[zoneOf(peer)]
				zones[zoneOf(peer)] = (others || !seen) && (ailments[peer] == serves || ailments[peer] == failsOddItems && item%2 == 0)
			}
			met := 0
			for _, ok := range zones {
				if ok {
					met++
				}
			}
			return met >= need
		}

		var membership sync.WaitGroup
		common := ailment(r.IntN(int(hangsUntilDown) + 1))
		for peer := range peers {
			ailments[peer] = pick(r, serves, common, common, ailment(r.IntN(int(hangsUntilDown)+1)))
			latencies[peer] = time.Duration(1 + r.IntN(int(pick(r, time.Millisecond, 3*hedge))))
			if wait, prune := latencies[peer], pick(r, false, true); ailments[peer] == hangsUntilDown {
				membership.Go(func() {
					time.Sleep(wait)
					if g.PeerDown(peer, errDown); prune {
						g.Prune(func(p int) bool { return p != peer })
					}
				})
			}
		}
		settled := make(chan []fanout.Item[int, int], 2)
		opts.Settled = func(all []fanout.Item[int, int], _ error) { settled <- all }
		var mu sync.Mutex
		rpcs, sent := make([]int, peers), map[[2]int]bool{}
		items, _ := fanout.Gather(t.Context(), g, len(replicas), func(i int) ([]int, int, error) { return replicas[i], need, nil },
			func(ctx context.Context, peer int, items []int) ([]result, error) {
				results := make([]result, len(items))
				mu.Lock()
				rpcs[peer]++
				assert.True(t, len(items) > 0 && slices.IsSorted(items), "%v", items)
				for nth, item := range items {
					assert.False(t, sent[[2]int{peer, item}], "peer %d got item %d twice", peer, item)
					sent[[2]int{peer, item}], results[nth].Value = true, item*peers+peer
					if ailments[peer] == failsOddItems && item%2 == 1 {
						results[nth].Err = errOutage
					}
				}
				mu.Unlock()
				if ailments[peer] >= hangs {
					return nil, hang(ctx, nil)
				}
				time.Sleep(latencies[peer])
				return results, map[ailment]error{fails: errOutage, conflicts: errConflict}[ailments[peer]]
			}, opts)

		all := <-settled
		membership.Wait()
		for i, item := range items {
			require.Equal(t, healthy(i), item.Err == nil, "item %d: %v", i, item.Err)
			if !slices.ContainsFunc(replicas[i], func(peer int) bool { return ailments[peer] == hangs }) {
				require.NotErrorIs(t, item.Err, waitlist.ErrTimeout, "item %d", i)
			}
			for _, reply := range slices.Concat(item.Replies, all[i].Replies) {
				require.True(t, reply.Err != nil || reply.Value == i*peers+reply.Peer, "item %d: %v", i, reply)
			}
		}
		synctest.Wait()
		assert.LessOrEqual(t, slices.Max(rpcs), 16)
		assert.Empty(t, settled, "Settled ran twice")
		assert.Zero(t, g.List().Stats().Settling)
	})
}
