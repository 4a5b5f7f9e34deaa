//go:build unix

package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/postgres"
)

// Service is a coordinator, as its clients see it.
type Service interface {
	Transfer(ctx context.Context, t bank.Transfer) bank.Result
}

// Workload runs clients against a set of banks and records their results.
type Workload struct {
	Banks    []bank.Database
	Accounts int // of each bank
	balance  int64
	requests atomic.Uint64

	mu      sync.Mutex
	Results map[string]bank.Result // guarded by mu; by request: its final result
}

// OpenWorkload creates a bank on each server.
func OpenWorkload(ctx context.Context, c *postgres.Cluster, schema string, accounts int, balance int64) (*Workload, error) {
	w := &Workload{Accounts: accounts, balance: balance, Results: map[string]bank.Result{}}
	for _, s := range c.Servers {
		b := bank.Database{Name: s.Name, DSN: s.DSN(schema)}
		w.Banks = append(w.Banks, b)
		if err := bank.WithConn(ctx, b, func(conn *pgx.Conn) error { return bank.CreateTables(ctx, conn, schema, accounts, balance) }); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func (w *Workload) total() int64 { return int64(len(w.Banks)) * int64(w.Accounts) * w.balance }

// Ping returns an error that names the first server that accepts no connection.
func (w *Workload) Ping(ctx context.Context) error {
	for _, b := range w.Banks {
		if err := bank.WithConn(ctx, b, func(*pgx.Conn) error { return nil }); err != nil {
			return fmt.Errorf("a PostgreSQL server is down: %w", err)
		}
	}
	return nil
}

// Run submits n random transfers from concurrent clients. Some are overdrafts.
func (w *Workload) Run(ctx context.Context, svc Service, n, clients int) error {
	var g errgroup.Group
	for i := range clients {
		g.Go(func() error {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			for range (n + i) / clients { // adds up to n
				if err := w.Submit(ctx, svc, w.randomTransfer(rng)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// TooMuch starts the names of requests that must fail for lack of funds.
const TooMuch = "too-much-"

func (w *Workload) randomTransfer(rng *rand.Rand) bank.Transfer {
	pick := func() bank.Account { return bank.Account{Bank: rng.IntN(len(w.Banks)), Number: rng.IntN(w.Accounts)} }
	t := bank.Transfer{
		Request: fmt.Sprintf("request-%d", w.requests.Add(1)),
		From:    pick(),
		Amount:  1 + rng.Int64N(max(w.balance/20, 1)),
	}
	for t.To = pick(); t.To == t.From; {
		t.To = pick()
	}
	if rng.IntN(6) == 0 {
		t.Request = TooMuch + t.Request
		t.Amount = w.total() + 1
	}
	return t
}

// RetryLimit is how long a client retries one request. A restart of the coordinator or of a
// server takes far less.
const RetryLimit = 15 * time.Second

// Submit retries a transfer until it has a final result. After an error the outcome is unknown.
func (w *Workload) Submit(ctx context.Context, svc Service, t bank.Transfer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, RetryLimit, fmt.Errorf("gave up after %v", RetryLimit))
	defer cancel()
	for {
		r := svc.Transfer(ctx, t)
		// The idempotency key makes a retry safe even if the outcome is unknown.
		if r.Verdict != bank.Unknown && !r.Reason.Retryable() {
			w.mu.Lock()
			w.Results[t.Request] = r
			w.mu.Unlock()
			return nil
		}
		if !retry.Sleep(ctx, time.Duration(5+rand.IntN(20))*time.Millisecond) {
			return fmt.Errorf("%s has no answer, the last was %+v: %w", t.Request, r, context.Cause(ctx))
		}
	}
}
