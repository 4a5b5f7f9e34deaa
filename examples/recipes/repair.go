package recipes

import (
	"context"

	"github.com/waitlist-go/waitlist/fanout"
)

// readWithRepair returns a row that is at least as new as every write that a majority of these replicas had stored when
// it was called. It asks a majority, hedges if one is slow, and queues a repair for each that returned an older row.
//
// It is not linearizable. A write that is in flight or has failed may be on a minority, so one read can return it and
// the next an older row. Repair may also spread a write whose client got an error.
//
// get can still run after readWithRepair has returned, so copy a reused key before the call.
//
// For overload, set the group's MaxInFlight, and let only a few workers send the repairs.
//
// It needs these of the store:
//   - A replica keeps the newest row, by row.newerThan. It rejects no write on a condition, because
//     repair would overrule the rejection.
//   - A delete is a write of a tombstone, which stays until every replica has it, and no older hint or repair can still
//     arrive. Otherwise the row comes back.
//   - get returns a missing key as version 0, not as an error.
func readWithRepair(ctx context.Context, g *fanout.Group[string], nearestFirst []string, repairs *hintQueue,
	get func(ctx context.Context, replica string) (row, error)) (row, error) {
	repair := func(all []fanout.Reply[string, row], _ error) {
		best := newest(all)
		for _, r := range all {
			if r.Err == nil && best.newerThan(r.Value) {
				repairs.offer(hint{r.Peer, best})
			}
		}
	}
	replies, err := fanout.Call(ctx, g, nearestFirst, get,
		fanout.Options[string, row]{Adaptive: true, CancelUnused: true, Settled: repair})
	if err != nil {
		return row{}, err // without a majority, even the newest reply may be stale
	}
	return newest(replies), nil
}

func newest(replies []fanout.Reply[string, row]) (best row) {
	for _, r := range replies {
		if r.Err == nil && r.Value.newerThan(best) {
			best = r.Value
		}
	}
	return best
}
