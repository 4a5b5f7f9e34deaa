package fanout

// report returns the caller's items, as flight.replies does for a Call. The flight has ended.
func (g *gather[P, T]) report() []Item[P, T] {
	size := 0
	for i := range g.items {
		if it := &g.items[i]; it.state == itemMet && len(g.shapes[it.shape].zoneOf) == 0 {
			size += int(g.shapes[it.shape].toMeet[0])
		} else {
			size += int(it.counted)
		}
	}
	return g.buildItems(size, func(replies []Reply[P, T], it *item) []Reply[P, T] {
		replicas := g.replicasOf(it)
		for _, member := range g.byArrival(it) {
			if r, used := &replicas[member], g.used(it, member); used || it.state == itemFailed {
				got := g.resultOf(r)
				replies = append(replies, Reply[P, T]{g.legAt(r.leg).name, got.Value, got.Err, used})
			}
		}
		return replies
	})
}

// reportAll returns the items for Settled, as flight.allReplies does for a Call. All RPCs have
// returned.
func (g *gather[P, T]) reportAll() []Item[P, T] {
	return g.buildItems(len(g.replicas), func(replies []Reply[P, T], it *item) []Reply[P, T] {
		for member, r := range g.replicasOf(it) {
			switch l := g.legAt(r.leg); {
			case l.rpc == returned && l.err == nil:
				got := l.value.items[r.nth]
				replies = append(replies, Reply[P, T]{l.name, got.Value, got.Err, g.used(it, int32(member))})
			case l.rpc == returned:
				replies = append(replies, Reply[P, T]{Peer: l.name, Err: l.err})
			case r.failed:
				replies = append(replies, Reply[P, T]{Peer: l.name, Err: l.failure})
			}
		}
		return replies
	})
}

// buildItems returns all items with their errors. The replies of the items that were sent share one
// array. size is an upper bound of the number of replies.
func (g *gather[P, T]) buildItems(size int, appendReplies func([]Reply[P, T], *item) []Reply[P, T]) []Item[P, T] {
	if g.n == 0 {
		return nil
	}
	items, replies := make([]Item[P, T], g.n), make([]Reply[P, T], 0, size)
	for i := range items {
		if g.errs != nil && g.errs[i] != nil {
			items[i].Err = g.errs[i]
			if g.errs[i].End == 0 {
				continue
			}
		}
		start := len(replies)
		replies = appendReplies(replies, &g.items[i])
		if len(replies) > start {
			items[i].Replies = replies[start:len(replies):len(replies)]
		}
	}
	return items
}
