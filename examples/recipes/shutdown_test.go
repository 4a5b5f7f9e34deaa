package recipes

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestShutdown_RequestThatSpansTwoListsFinishes(t *testing.T) {
	simulate(t, func(w *world) {
		n := startNode(w, waitlist.Options{Timeout: timeout, Shards: 2}, func(string) func(message) error {
			return func(message) error { return nil }
		})
		grace, cancel := context.WithTimeout(w.ctx, w.upTo(faultsLast)+w.upTo(timeout))
		defer cancel()
		admissions := waitlist.New[uint64](w.options())
		var unanswered atomic.Int64
		for w.sleep(w.upTo(timeout/10)) && w.intN(20) > 0 {
			id := w.lastID.Add(1)
			reply := func(err error) {
				aborted := errors.Is(err, waitlist.ErrClosed)
				assert.True(w, !aborted || grace.Err() != nil, "aborted with time to spare")
				time.Sleep(w.upTo(timeout / 10))
				unanswered.Add(-1)
			}
			err := admissions.Add(id, waitlist.External(), func(waitlist.Outcome[uint64]) { n.write(w.newRow(), reply) })
			if err == nil {
				unanswered.Add(1)
				w.send(func() { admissions.Complete(id, nil) }, "d")
			}
		}
		err := shutdown(grace, admissions, n.writes)
		assert.True(w, err == nil || grace.Err() != nil, "%v", err)
		assert.Zero(w, unanswered.Load())
	})
}
