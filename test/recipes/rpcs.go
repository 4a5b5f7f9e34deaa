package recipes

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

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
