package redisclient

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// Ledger deduplicates the side effects of values. It stands in for a durable table with a unique key.
type Ledger struct {
	mu      sync.Mutex
	handled map[string]int // count by value
}

// Handle records a value and reports whether it is new.
func (l *Ledger) Handle(value string) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.handled == nil {
		l.handled = make(map[string]int)
	}
	l.handled[value]++
	return l.handled[value] == 1
}

// Times returns how often value was handled.
func (l *Ledger) Times(value string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.handled[value]
}

// Totals returns the number of values handled, with and without duplicates.
func (l *Ledger) Totals() (times, effects int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.handled {
		times += n
	}
	return times, len(l.handled)
}

// AuditResult classifies the writes after a failover.
type AuditResult struct {
	Handled []Write // by some caller, at least once
	Kept    []Write // stored, but not handled
	Lost    []Write // neither stored, handled nor confirmed

	// HandledAndLost counts the writes in Handled that are neither stored nor confirmed. They have
	// had their effect, so they need not be repeated.
	HandledAndLost int
}

// Audit looks up each write on the primary. Losing a confirmed write is an error, even if a caller
// has handled it. A value that was overwritten or deleted, or that has expired, looks lost too.
func (w *Writer) Audit(ctx context.Context, l *Ledger) (f AuditResult, err error) {
	var broken []error
	for _, wr := range w.All() {
		var stored string
		read := func(c *redis.Client) (err error) {
			stored, _, err = get(ctx, c, wr.Key)
			return err
		}
		err := retry.Do(ctx, func() error { return w.onPrimary(ctx, read) })
		switch {
		case err != nil:
			return f, err
		case wr.Confirmed && stored != wr.Value:
			broken = append(broken, fmt.Errorf("%s was confirmed and is lost", wr.Value))
		case l.Times(wr.Value) > 0:
			f.Handled = append(f.Handled, wr)
			if stored != wr.Value {
				f.HandledAndLost++
			}
		case stored == wr.Value:
			f.Kept = append(f.Kept, wr)
		default:
			f.Lost = append(f.Lost, wr)
		}
	}
	return f, errors.Join(broken...)
}
