package recipes

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// hedgedRead calls the nearest majority, and one more replica after each failure or delay. The delay is 10 ms only
// until the group has learned one. get returns a missing key as a zero row, not as an error.
func hedgedRead(ctx context.Context, g *fanout.Group[string], nearestFirst []string,
	get func(ctx context.Context, peer string) (row, error)) (row, error) {
	replies, err := fanout.Call(ctx, g, nearestFirst, get,
		fanout.Options[string, row]{Adaptive: true, Hedge: 10 * time.Millisecond, CancelUnused: true})
	if err != nil {
		return row{}, err
	}
	return slices.MaxFunc(replies, func(a, b fanout.Reply[string, row]) int {
		return cmp.Compare(a.Value.version, b.Value.version)
	}).Value, nil
}

// gather queries every shard. Under Answered a failure counts as a response, so check failed before you treat the rows
// as complete. A silent shard times out the whole query, unless query has a shorter deadline of its own.
func gather(ctx context.Context, g *fanout.Group[string], shards []string,
	query func(ctx context.Context, shard string) (row, error)) (rows []row, failed []string, err error) {
	everyShard := waitlist.Answered(waitlist.All(g.Roster().IDs(shards...)...))
	replies, err := fanout.Call(ctx, g, shards, query,
		fanout.Options[string, row]{Quorum: everyShard, CancelUnused: true})
	if err != nil {
		return nil, nil, err
	}
	for _, r := range replies {
		if r.Err != nil {
			failed = append(failed, r.Peer)
		} else {
			rows = append(rows, r.Value)
		}
	}
	return rows, failed, nil
}
