package recipes

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// sharedRead runs one fetch at a time for a key, and gives its result to all who ask meanwhile, as singleflight does.
// Each caller can cancel alone. Put whatever they must not share, such as the tenant or consistency level, in the key.
//
// The fetch may have started before the call, so the read is not linearizable, and may miss the caller's own write.
//
// fetch can still run after sharedRead has returned, with the values of ctx. If your framework
// reuses its contexts, copy the values that fetch needs into a new context before the call.
//
// fetch needs a timeout of its own. Only the fetch may end the entry, or its late result would complete a later read,
// so do not call FailAll on readers.
//
// The Capacity of readers bounds the fetches. For overload, set it to the peak rate of reads times
// a quarter of a caller's deadline.
func sharedRead(ctx context.Context, readers *waitlist.WaitingList[string], key string,
	fetch func(ctx context.Context, key string) (row, error)) (row, error) {
	out, err := readers.Wait(ctx, key, waitlist.External(), func() error {
		// The fetch joins too, so that the entry stays even if every caller leaves.
		if err := readers.Join(key, func(waitlist.Outcome[string]) {}); err != nil {
			return err
		}
		go func() {
			if r, err := fetch(context.WithoutCancel(ctx), key); err != nil {
				readers.Fail(key, err)
			} else {
				readers.Complete(key, r)
			}
		}()
		return nil
	}, waitlist.OrJoin(), waitlist.Timeout(waitlist.Forever))
	if err != nil {
		return row{}, err
	}
	return out.Value.(row), nil
}
