// Package retry waits for servers and processes that cannot signal when they are ready.
package retry

import (
	"context"
	"fmt"
	"time"
)

// Interval is the pause between attempts.
const Interval = 20 * time.Millisecond

// Do calls attempt until it returns nil. If ctx ends first, the error wraps both its cause and the last failure.
func Do(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if !Sleep(ctx, Interval) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// Until polls cond until it holds, for at most limit. what describes the condition in the error.
func Until(ctx context.Context, limit time.Duration, what string, cond func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !cond() {
		if !Sleep(ctx, 2*time.Millisecond) {
			return fmt.Errorf("waiting until %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
