package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// Pending returns the number of jobs that are not acked.
func (q *Queue) Pending(ctx context.Context) (uint64, error) {
	info, err := q.stream.Info(ctx)
	if err != nil {
		return 0, err
	}
	return info.State.Msgs, nil
}

// AwaitEmpty waits until every job has been acked.
func (q *Queue) AwaitEmpty(ctx context.Context) error {
	for {
		if n, err := q.Pending(ctx); err != nil || n == 0 {
			return err
		}
		retry.Sleep(ctx, retry.Interval)
	}
}

// Audit checks that every job was applied exactly once. The bucket's stream counts all writes to it.
func (q *Queue) Audit(ctx context.Context, jobs []Job) error {
	left, err := q.Pending(ctx)
	if err != nil {
		return err
	}
	if left > 0 {
		return fmt.Errorf("%d jobs are not done", left)
	}
	keys, err := q.Effects.Keys(ctx)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if _, found := slices.BinarySearch(keys, j.Key()); !found {
			return fmt.Errorf("job %s is lost: it left the queue without effect", j.ID)
		}
	}
	written, err := q.JS.Stream(ctx, "KV_"+q.Effects.Bucket())
	if err != nil {
		return err
	}
	if n := written.CachedInfo().State.LastSeq; n != uint64(len(jobs)) || len(keys) != len(jobs) {
		return fmt.Errorf("%d jobs had %d effects under %d keys", len(jobs), n, len(keys))
	}
	return nil
}
