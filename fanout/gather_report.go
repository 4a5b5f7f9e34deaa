package fanout

import "cmp"

// report returns the items of a Gather that has ended. Their replies, of which there are at most size, share one array.
func (g *gather[P, T]) report(size int, appendReplies func([]Reply[P, T], *itemBallot, int) []Reply[P, T]) []Item[P, T] {
	if g.n == 0 {
		return nil
	}
	items, replies := make([]Item[P, T], g.n), make([]Reply[P, T], 0, size)
	var scratch itemBallot
	for i := range items {
		if g.failed(i) {
			if items[i].Err = g.errs[i]; g.errs[i].End == 0 {
				continue
			}
		}
		start := len(replies)
		if replies = appendReplies(replies, &scratch, i); len(replies) > start {
			items[i].Replies = replies[start:len(replies):len(replies)]
		}
	}
	return items
}

func (g *gather[P, T]) failed(index int) bool { return g.errs != nil && g.errs[index] != nil }

// countReplies returns an upper bound for what appendReplies appends in all.
func (g *gather[P, T]) countReplies() (n int) {
	if g.errs != nil {
		return len(g.replicas)
	}
	for _, it := range g.items {
		n += cmp.Or(g.rules[it.rule].Need, len(g.rules[it.rule].Members))
	}
	return n
}

// appendReplies appends the caller's replies for an item, as flight.replies does for a Call.
func (g *gather[P, T]) appendReplies(replies []Reply[P, T], b *itemBallot, index int) []Reply[P, T] {
	replicas, nth, failed := g.replicasOf(index), g.nth[g.startOf(index):], g.failed(index)
	b.heard = g.appendHeard(b.heard[:0], index)
	all := failed || len(b.heard) == g.rules[g.items[index].rule].Need
	if !all {
		g.replay(b, index, g)
	}
	for _, h := range b.heard {
		if !all && !b.votes.has(h.member()) {
			continue
		}
		// In place: copying a whole Reply costs a write barrier for each of its pointers, even if they are nil.
		replies = replies[:len(replies)+1]
		reply, p := &replies[len(replies)-1], &g.peers[replicas[h.member()]]
		if reply.Peer = p.name; p.status != succeeded {
			reply.Err = p.failure
			continue
		}
		result := &p.value.items[nth[h.member()]]
		if reply.Value, reply.Used = result.Value, !failed; failed {
			reply.Err = result.Err
		}
	}
	return replies
}

// appendAll appends the replies for an item that Settled gets, as flight.allReplies does for a Call.
func (g *gather[P, T]) appendAll(replies []Reply[P, T], b *itemBallot, index int) []Reply[P, T] {
	met := g.replay(b, index, g)
	nth := g.nth[g.startOf(index):]
	for member, peer := range g.replicasOf(index) {
		p := &g.peers[peer]
		reply := Reply[P, T]{Peer: p.name, Err: p.err, Used: met && b.votes.has(int32(member))}
		if p.rpc == notCalled {
			reply.Err = p.failure
		} else if p.err == nil {
			reply.Value, reply.Err = p.value.items[nth[member]].Value, p.value.items[nth[member]].Err
		}
		replies = append(replies, reply)
	}
	return replies
}
