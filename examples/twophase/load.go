//go:build unix

package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// teller is whom clients ask: a coordinator in this process, or a process.
type teller interface {
	transfer(ctx context.Context, t transfer) result
}

// office is the banks with clients, and what the clients have been told.
type office struct {
	banks    []bank
	accounts int // of each bank
	balance  int64
	requests atomic.Uint64

	mu   sync.Mutex
	told map[string]result // guarded by mu; by request: its final answer
}

// openOffice makes new banks at the servers.
func openOffice(ctx context.Context, c *cluster, schema string, accounts int, balance int64) (*office, error) {
	o := &office{accounts: accounts, balance: balance, told: map[string]result{}}
	for _, s := range c.servers {
		b := bank{s.name, s.dsn(schema)}
		o.banks = append(o.banks, b)
		if err := visit(ctx, b, func(conn *pgx.Conn) error { return createTables(ctx, conn, schema, accounts, balance) }); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func (o *office) total() int64 { return int64(len(o.banks)) * int64(o.accounts) * o.balance }

// ping returns an error that names the first server that accepts no connection.
func (o *office) ping(ctx context.Context) error {
	for _, b := range o.banks {
		if err := visit(ctx, b, func(*pgx.Conn) error { return nil }); err != nil {
			return fmt.Errorf("a PostgreSQL server is down: %w", err)
		}
	}
	return nil
}

// serve lets clients ask for n transfers in all, each until it has a final answer. Some
// are for more money than there is.
func (o *office) serve(ctx context.Context, who teller, n, clients int) error {
	var running sync.WaitGroup
	errs := make([]error, clients)
	for i := range clients {
		running.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			for range (n + i) / clients { // adds up to n
				if errs[i] = o.ask(ctx, who, o.draw(rng)); errs[i] != nil {
					return
				}
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...) // clients fail for the same reason
}

// tooMuch begins the names of requests that cannot be met.
const tooMuch = "too-much-"

func (o *office) draw(rng *rand.Rand) transfer {
	pick := func() account { return account{rng.IntN(len(o.banks)), rng.IntN(o.accounts)} }
	t := transfer{
		Request: fmt.Sprintf("request-%d", o.requests.Add(1)),
		From:    pick(),
		Amount:  1 + rng.Int64N(max(o.balance/20, 1)),
	}
	for t.To = pick(); t.To == t.From; {
		t.To = pick()
	}
	if rng.IntN(6) == 0 {
		t.Request = tooMuch + t.Request
		t.Amount = o.total() + 1
	}
	return t
}

// retryLimit is how long a client retries one request. A restart of the coordinator or of a
// server takes far less.
const retryLimit = 15 * time.Second

// ask is one client with one request. After an error the outcome is unknown.
func (o *office) ask(ctx context.Context, who teller, t transfer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, retryLimit, fmt.Errorf("gave up after %v", retryLimit))
	defer cancel()
	for {
		r := who.transfer(ctx, t)
		// After an unknown end, as after an abort for a passing reason, the client
		// asks again under the same name. Either the first attempt has been or will
		// be made, and then the servers refuse the second as done; or it never will.
		if r.Verdict != unknown && !r.Reason.again() {
			o.mu.Lock()
			o.told[t.Request] = r
			o.mu.Unlock()
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s has no answer, the last was %+v: %w", t.Request, r, context.Cause(ctx))
		case <-time.After(time.Duration(5+rand.IntN(20)) * time.Millisecond):
		}
	}
}
