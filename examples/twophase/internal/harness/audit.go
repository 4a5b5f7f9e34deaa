//go:build unix

package harness

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
)

// LeftPrepared lists, for each bank, the transactions that are prepared there.
func (w *Workload) LeftPrepared(ctx context.Context) ([][]string, error) {
	left := make([][]string, len(w.Banks))
	for i, b := range w.Banks {
		err := bank.WithConn(ctx, b, func(conn *pgx.Conn) (err error) {
			left[i], err = bank.ListPrepared(ctx, conn, "")
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return left, nil
}

// Audit compares the banks with the clients' results. Nothing may be in flight, as there is no snapshot across
// servers.
func (w *Workload) Audit(ctx context.Context) error {
	left, err := w.LeftPrepared(ctx)
	if err != nil {
		return err
	}
	var sum int64
	moved := map[string][]int64{} // by request
	for i, b := range w.Banks {
		if len(left[i]) > 0 {
			return fmt.Errorf("%s still has %v prepared", b.Name, left[i])
		}
		err := bank.WithConn(ctx, b, func(conn *pgx.Conn) error {
			var here int64
			var wrong int
			err := conn.QueryRow(ctx, `select sum(balance), count(*) filter (where balance <> $1 +
				(select coalesce(sum(delta), 0) from entries where account = number)) from accounts`,
				w.balance).Scan(&here, &wrong)
			if err != nil {
				return err
			}
			if wrong > 0 {
				return fmt.Errorf("%d accounts are not what their entries add up to", wrong)
			}
			sum += here
			rows, err := conn.Query(ctx, "select request, delta from entries")
			if err != nil {
				return err
			}
			var request string
			var delta int64
			_, err = pgx.ForEachRow(rows, []any{&request, &delta}, func() error {
				moved[request] = append(moved[request], delta)
				return nil
			})
			return err
		})
		if err != nil {
			return err
		}
	}
	if sum != w.total() {
		return fmt.Errorf("all balances add up to %d, not to %d", sum, w.total())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return compare(moved, w.Results)
}

// compare checks the ledger entries against the clients' results.
func compare(moved map[string][]int64, told map[string]bank.Result) error {
	for request, deltas := range moved {
		if len(deltas) != 2 || deltas[0]+deltas[1] != 0 {
			return fmt.Errorf("%s was made in part: %v", request, deltas)
		}
		if _, submitted := told[request]; !submitted {
			return fmt.Errorf("%s was made, and its client was not told so", request)
		}
	}
	for request, r := range told {
		made := moved[request] != nil
		told := r.Verdict == bank.Committed || r.Reason == bank.ReasonDone
		if made != told || made && strings.HasPrefix(request, TooMuch) || !made && r.Reason != bank.ReasonFunds {
			return fmt.Errorf("%s: made is %v, and the client was told %+v", request, made, r)
		}
	}
	return nil
}
