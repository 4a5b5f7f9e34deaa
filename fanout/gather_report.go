package fanout

// report returns the items of a Gather that has ended. Their replies, of which there are at most size, share one array.
func (g *gather[P, T]) report(size int, appendReplies func([]Reply[P, T], int) []Reply[P, T]) []Item[P, T] {
	if g.n == 0 {
		return nil
	}
	items, replies := make([]Item[P, T], g.n), make([]Reply[P, T], 0, size)
	for i := range items {
		if g.failed(i) {
			if items[i].Err = g.errs[i]; g.errs[i].End == 0 {
				continue
			}
		}
		start := len(replies)
		if replies = appendReplies(replies, i); len(replies) > start {
			items[i].Replies = replies[start:len(replies):len(replies)]
		}
	}
	return items
}

func (g *gather[P, T]) failed(index int) bool { return g.errs != nil && g.errs[index] != nil }

// countReplies returns an upper bound for what appendReplies appends in all.
func (g *gather[P, T]) countReplies() int {
	if g.errs != nil {
		return len(g.replicas)
	}
	return set(g.votes).len()
}

// appendReplies appends the caller's replies for an item, as flight.replies does for a Call.
func (g *gather[P, T]) appendReplies(replies []Reply[P, T], index int) []Reply[P, T] {
	replicas, votes, failed := g.replicasOf(index), g.votesOf(index), g.failed(index)
	g.heard = g.appendHeard(g.heard[:0], replicas, g.items[index].counted)
	for _, h := range g.heard {
		if !failed && !votes.has(h.member()) {
			continue
		}
		r := replicas[h.member()]
		if p := &g.peers[r.peer]; p.status == succeeded {
			result := &p.value.items[r.nth]
			replies = append(replies, Reply[P, T]{p.name, result.Value, result.Err, !failed})
		} else {
			replies = append(replies, Reply[P, T]{Peer: p.name, Err: p.failure})
		}
	}
	return replies
}

// appendAll appends the replies for an item that Settled gets, as flight.allReplies does for a Call.
func (g *gather[P, T]) appendAll(replies []Reply[P, T], index int) []Reply[P, T] {
	for member, r := range g.replicasOf(index) {
		p := &g.peers[r.peer]
		reply := Reply[P, T]{Peer: p.name, Err: p.err, Used: !g.failed(index) && g.votesOf(index).has(int32(member))}
		if p.rpc == notCalled {
			reply.Err = p.failure
		} else if p.err == nil {
			reply.Value, reply.Err = p.value.items[r.nth].Value, p.value.items[r.nth].Err
		}
		replies = append(replies, reply)
	}
	return replies
}
