package fanout

// checkEvery is how many items a batch places between two looks at its context.
const checkEvery = 512

// placement says which items of a batch go to which peers, in both directions. Its flat slices make the number of
// allocations independent of the number of items.
type placement[P comparable] struct {
	items    []item
	replicas []int32    // indexes into shares: those of item 0, then of item 1, and so on
	shares   []share[P] // in order of first mention
	assigned []int      // indexes into items: those of share 0, then of share 1, and so on
}

type item struct {
	end     int   // of its part of replicas
	missing int32 // successes that it still needs
	slack   int32 // failures that it can still tolerate
}

// share is one peer's part of a batch.
type share[P comparable] struct {
	name   P
	size   int
	end    int // of its part of assigned
	latest int // the last item that named the peer
}

// place asks for the replicas of n items. It stops if check returns an error.
func (pl *placement[P]) place(n int, replicas func(int) ([]P, int, error), check func() *Error) *Error {
	const usualReplicas, usualPeers, mostUpFront = 3, 100, 1 << 20
	pl.items = make([]item, 0, min(n, mostUpFront))
	pl.replicas = make([]int32, 0, usualReplicas*cap(pl.items))
	pl.shares = make([]share[P], 0, min(cap(pl.replicas), usualPeers))
	index := make(map[P]int32, cap(pl.shares))
	for i := range n {
		if i%checkEvery == 0 {
			if err := check(); err != nil {
				return err
			}
		}
		names, need, err := replicas(i)
		if err != nil {
			return newError(0, err).at(i)
		}
		need, invalid := resolveNeed(need, len(names))
		if invalid != nil {
			return invalid.at(i)
		}
		for _, name := range names {
			at, known := index[name]
			if !known {
				at = int32(len(pl.shares))
				index[name], pl.shares = at, append(pl.shares, share[P]{name: name})
			}
			s := &pl.shares[at]
			if known && s.latest == i {
				return repeatedPeer(name).at(i)
			}
			s.latest = i
			s.size++
			pl.replicas = append(pl.replicas, at)
		}
		pl.items = append(pl.items, item{len(pl.replicas), int32(need), int32(len(names) - need)})
	}
	pl.assign()
	return nil
}

// assign groups the items by peer, with a counting sort.
func (pl *placement[P]) assign() {
	start := 0
	for i := range pl.shares {
		pl.shares[i].end = start
		start += pl.shares[i].size
	}
	pl.assigned = make([]int, start)
	for i := range pl.items {
		for _, at := range pl.replicasOf(i) {
			s := &pl.shares[at]
			pl.assigned[s.end] = i
			s.end++
		}
	}
}

func (pl *placement[P]) replicasOf(item int) []int32 {
	start := 0
	if item > 0 {
		start = pl.items[item-1].end
	}
	return pl.replicas[start:pl.items[item].end]
}

func (pl *placement[P]) itemsOf(peer int) []int {
	s := &pl.shares[peer]
	return pl.assigned[s.end-s.size : s.end : s.end]
}
