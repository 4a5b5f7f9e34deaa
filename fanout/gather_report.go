package fanout

// report returns the caller's items, as flight.replies does for a Call. The flight has ended.
func (g *gather[P, T]) report() []Item[P, T] {
	size := 0
	for i := range g.items {
		if it := &g.items[i]; it.state == itemMet && len(g.shapes[it.shape].zoneOf) == 0 {
			size += int(g.shapes[it.shape].toMeet[0])
		} else {
			size += int(it.heard)
		}
	}
	return g.buildItems(size, func(replies []Reply[P, T], it *item) []Reply[P, T] {
		replicas := g.replicasOf(it)
		for _, member := range g.byArrival(it) {
			if r, used := &replicas[member], g.used(it, member); used || it.state == itemFailed {
				replies = appendReply(replies, g.at(r.rpc).name, g.resultOf(r), used)
			}
		}
		return replies
	})
}

// reportAll returns the items for Settled, as flight.allReplies does for a Call. All RPCs have returned.
func (g *gather[P, T]) reportAll() []Item[P, T] {
	return g.buildItems(len(g.replicas), func(replies []Reply[P, T], it *item) []Reply[P, T] {
		for member, r := range g.replicasOf(it) {
			switch p := g.at(r.rpc); {
			case p.rpc == returned && p.err == nil:
				replies = appendReply(replies, p.name, p.value.items[r.nth], g.used(it, int32(member)))
			case p.rpc == returned:
				replies = appendReply(replies, p.name, Result[T]{Err: p.err}, false)
			case r.failed:
				replies = appendReply(replies, p.name, Result[T]{Err: p.failure}, false)
			}
		}
		return replies
	})
}

// buildItems returns all items with their errors. The replies of those that were sent, at most size, share one array.
func (g *gather[P, T]) buildItems(size int, appendReplies func([]Reply[P, T], *item) []Reply[P, T]) []Item[P, T] {
	if g.n == 0 {
		return nil
	}
	items, replies := make([]Item[P, T], g.n), make([]Reply[P, T], 0, size)
	for i := range items {
		if g.errs != nil && g.errs[i] != nil {
			if items[i].Err = g.errs[i]; g.errs[i].End == 0 {
				continue
			}
		}
		start := len(replies)
		if replies = appendReplies(replies, &g.items[i]); len(replies) > start {
			items[i].Replies = replies[start:len(replies):len(replies)]
		}
	}
	return items
}

// appendReply writes in place, within the capacity: copying a whole Reply costs a write barrier for each of its pointers.
func appendReply[P comparable, T any](replies []Reply[P, T], peer P, result Result[T], used bool) []Reply[P, T] {
	replies = replies[:len(replies)+1]
	reply := &replies[len(replies)-1]
	if reply.Peer, reply.Value, reply.Used = peer, result.Value, used; result.Err != nil {
		reply.Err = result.Err
	}
	return replies
}
