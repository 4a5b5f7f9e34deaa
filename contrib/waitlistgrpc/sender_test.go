package waitlistgrpc_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// These tests judge a sender, which drops a batch after a final status and otherwise retries it.

var (
	faults    = []string{"down", "failing", "hung", "slow", "busy", "read-only", "over a quota", "in an ended session", "nested rejection"}
	errBadRow = status.Error(codes.InvalidArgument, "bad row")
)

// ring is a simulated store. A healthy or slow peer stores the good rows of each request.
type ring struct {
	peers, replicas, need int
	call                  string         // Batch, DecideAll or Gather
	faults                map[int]string // by peer
}

type row struct {
	first  int // peer; the following peers are the other replicas
	bad    bool
	caught bool         // it is bad, and the replicas function rejects it
	copies map[int]bool // by peer
}

func (g ring) replicasOf(row row) (peers []int) {
	for i := range g.replicas {
		peers = append(peers, (row.first+i)%g.peers)
	}
	return peers
}

// attempt sends rows once, and returns the code that the sender gets, and how long that took.
func (g ring) attempt(t *testing.T, r *rand.Rand, rows []row) (codes.Code, time.Duration) {
	group, release := fanout.New[int](fanout.Config{MaxStragglers: 1}), make(chan struct{})
	defer close(release)
	latency := r.Perm(g.peers)
	for peer, fault := range g.faults {
		switch fault {
		case "down":
			group.PeerDown(peer, nil)
		case "busy": // with the straggler of a call that timed out
			_, _ = fanout.Call(t.Context(), group, []int{peer}, func(context.Context, int) (int, error) { <-release; return 0, nil },
				fanout.Options[int, int]{})
		}
	}

	var mu sync.Mutex
	serve := func(ctx context.Context, peer int, items []int) (results []fanout.Result[int], err error) {
		time.Sleep(time.Duration(1+latency[peer]) * time.Millisecond)
		switch g.faults[peer] {
		case "down", "busy":
			t.Errorf("peer %d must be skipped", peer)
		case "failing":
			return nil, status.Error(codes.Unavailable, "failing")
		case "read-only":
			return nil, status.Error(codes.FailedPrecondition, "read-only")
		case "over a quota":
			return nil, status.Error(codes.ResourceExhausted, "quota")
		case "in an ended session": // which an earlier bad row has ended
			session := new(waitlist.Session)
			session.End(errBadRow)
			_, err := waitlist.New[int](waitlist.Options{}).Wait(ctx, 1, waitlist.All(1), nil, waitlist.InSession(session))
			return nil, err
		case "nested rejection": // the RPC refuses one row, and its call for the others is rejected
			_, err := waitlist.New[int](waitlist.Options{}).Wait(ctx, 1, waitlist.All(1), nil, waitlist.Timeout(-1))
			return nil, errors.Join(errBadRow, err)
		case "hung":
			<-ctx.Done()
			return nil, status.FromContextError(ctx.Err()).Err()
		case "slow":
			time.Sleep(5 * time.Second)
		}
		mu.Lock()
		defer mu.Unlock()
		results = make([]fanout.Result[int], len(items))
		for i, item := range items {
			if rows[item].bad {
				results[i].Err = errBadRow
			} else {
				rows[item].copies[peer] = true
			}
		}
		return results, nil
	}
	replicas := func(item int) (peers []int, need int, err error) {
		if rows[item].caught {
			return nil, 0, errBadRow
		}
		return g.replicasOf(rows[item]), g.need, nil
	}

	var err error
	start := time.Now()
	if g.call == "Gather" {
		_, err = fanout.Gather(t.Context(), group, len(rows), replicas, serve, fanout.GatherOptions[int, int]{})
	} else {
		err = fanout.Batch(t.Context(), group, len(rows), replicas, func(ctx context.Context, peer int, items []int) error {
			results, err := serve(ctx, peer, items)
			if slices.ContainsFunc(results, func(r fanout.Result[int]) bool { return r.Err != nil }) {
				return errBadRow
			}
			return err
		}, fanout.BatchOptions[int]{DecideAll: g.call == "DecideAll"})
	}
	code, took := status.Code(waitlistgrpc.Status(err)), time.Since(start)
	mu.Lock()
	g.checkCopies(t, rows, code)
	mu.Unlock()
	time.Sleep(time.Minute) // for the stragglers
	synctest.Wait()         // orders their writes before those of the next attempt
	return code, took
}

func isFinal(code codes.Code) bool {
	return code == codes.OK || code == codes.InvalidArgument || code == codes.FailedPrecondition
}

// checkCopies checks that a sender that gets this code drops no good row that too few peers have
// seen. A read-only peer counts only if the sender is told of it.
func (g ring) checkCopies(t *testing.T, rows []row, code codes.Code) {
	for i, row := range rows {
		readOnly := 0
		for _, peer := range g.replicasOf(row) {
			if code == codes.FailedPrecondition && g.faults[peer] == "read-only" {
				readOnly++
			}
		}
		// In a Gather, each refusal is about its own row, so a row that is lost to them is bad too.
		bad := row.bad || g.call == "Gather" && readOnly > g.replicas-g.need
		if isFinal(code) && !bad && len(row.copies)+readOnly < g.need {
			t.Errorf("%+v: the sender got %v, but row %d has only these copies: %v", g, code, i, row.copies)
		}
	}
}

// eachRing runs test on random rings, with faults of the given number of peers.
func eachRing(t *testing.T, replicas, need, faulty, seeds int, test func(*testing.T, *rand.Rand, ring, []row)) {
	t.Run(fmt.Sprintf("%d of %d, %d faulty", need, replicas, faulty), func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			for seed := range uint64(quick.FullOrShort(seeds, seeds/5)) {
				r := rand.New(rand.NewPCG(seed, uint64(100*replicas+10*need+faulty)))
				g := ring{max(3+r.IntN(1+r.IntN(28)), replicas), replicas, need, []string{"Batch", "DecideAll", "Gather"}[seed%3], map[int]string{}}
				// Two faults matter most if they share rows.
				for _, peer := range r.Perm(min(g.peers, replicas+2))[:faulty] {
					g.faults[peer] = faults[r.IntN(len(faults))]
				}
				rows := make([]row, 2+r.IntN(20))
				for i := range rows {
					rows[i] = row{first: r.IntN(g.peers), copies: map[int]bool{}}
				}
				for range 1 + r.IntN(2) {
					bad := &rows[r.IntN(len(rows))]
					// A plain Batch sends nothing after an error of replicas, as its godoc says.
					bad.bad, bad.caught = true, g.call != "Batch" && r.IntN(3) == 0
				}
				test(t, r, g, rows)
			}
		})
	})
}

func TestStatus_SenderDropsNoRowThatTooFewPeersHaveSeen(t *testing.T) {
	for replicas := 1; replicas <= 5; replicas++ {
		for need := 1; need <= replicas; need++ {
			for faulty := 1; faulty <= 2; faulty++ {
				eachRing(t, replicas, need, faulty, 150, func(t *testing.T, r *rand.Rand, g ring, rows []row) {
					for range 3 {
						if code, _ := g.attempt(t, r, rows); isFinal(code) {
							return
						}
					}
					g.faults = nil
					code, _ := g.attempt(t, r, rows)
					require.Equal(t, codes.InvalidArgument, code, "the sender must go on once the faults have ended: %+v", g)
				})
			}
		}
	}
}

func TestStatus_OnePeerOfThreeStopsNoSender(t *testing.T) {
	eachRing(t, 3, 2, 1, 1500, func(t *testing.T, r *rand.Rand, g ring, rows []row) {
		code, took := g.attempt(t, r, rows)
		require.Equal(t, codes.InvalidArgument, code, "%+v", g)
		require.Less(t, took, time.Second, "the batch must not wait for the faulty peer: %+v", g)
	})
}

func TestStatus_SenderMustSplitABatchThatIsTooLarge(t *testing.T) {
	var handled atomic.Int32
	peers := serve(t, func(context.Context) (string, error) { handled.Add(1); return "", nil })
	g := newGroup(t, fanout.Config{Options: waitlist.Options{Timeout: waitlist.Forever}})
	send := func(rows, rowBytes int) codes.Code {
		replicas := func(int) ([]*node, int, error) { return peers, 0, nil }
		rpc := func(ctx context.Context, n *node, items []int) error {
			request := wrapperspb.String(strings.Repeat("v", len(items)*rowBytes))
			return n.conn.Invoke(ctx, "/test.Store/Put", request, new(wrapperspb.StringValue))
		}
		return status.Code(waitlistgrpc.Status(fanout.Batch(t.Context(), g, rows, replicas, rpc, fanout.BatchOptions[*node]{})))
	}
	// A default server takes messages of up to 4 MiB.
	require.Equal(t, codes.ResourceExhausted, send(2, 3<<20))
	require.Equal(t, codes.ResourceExhausted, send(1, 5<<20))
	require.Zero(t, handled.Load(), "no handler may have read a refused batch")
	require.Equal(t, codes.OK, send(1, 3<<20))
}
