package pqueue

// The slots that came out of order are in an interval heap (van Leeuwen and Wood, 1993), in which
// each pair has four children. Pair k is at the indexes 2k and 2k+1. It holds the least and the
// greatest slot of its subtree. The last pair may have only one slot, which is both.
//
// The first slot is therefore at index 0. A search for the slots at or beyond a position skips
// every pair whose greatest slot is before that position. The children of a pair are adjacent, so
// going down reads few cache lines.

// position is what a [Source] says of a slot.
type position struct{ at, rank uint64 }

func positionOf(src Source, slot uint32) (p position) {
	p.at, p.rank = src.Position(slot)
	return p
}

func (p position) before(q position) bool {
	return p.at < q.at || p.at == q.at && p.rank < q.rank
}

// push adds a slot to the heap.
func (a *Queue) push(src Source, slot uint32) {
	if n := len(a.heap); n == cap(a.heap) {
		a.heap = heapPool.Resize(a.heap, n+1)[:n]
	}
	a.heap = append(a.heap, slot)
	a.fill(src, uint32(len(a.heap)-1), slot)
}

// pull removes the slot at index i from the heap.
func (a *Queue) pull(src Source, i uint32) {
	heap := a.heap
	last := uint32(len(heap) - 1)
	moved := heap[last]
	a.heap = shrunk(heap[:last])
	if i != last {
		a.fill(src, a.dig(src, i), moved)
	}
}

// set stores a slot at index i of the heap.
func (a *Queue) set(i, slot uint32) {
	a.heap[i] = slot
	*a.link(slot) = link{prev: i, next: heaped}
}

// fill puts a slot into the hole at index i, which has no children, and restores the order above
// it.
func (a *Queue) fill(src Source, i, slot uint32) {
	p := positionOf(src, slot)
	if other := i ^ 1; other < uint32(len(a.heap)) {
		if q := positionOf(src, a.heap[other]); i < other && q.before(p) || i > other && p.before(q) {
			a.set(i, a.heap[other])
			i = other
		}
		if i%2 == 0 {
			i = a.upLeast(src, i, p)
		} else {
			i = a.upGreatest(src, i, p)
		}
	} else if up := a.upLeast(src, i, p); up != i {
		i = up
	} else {
		i = a.upGreatest(src, i, p)
	}
	a.set(i, slot)
}

// upLeast moves the hole at index i up, past every pair whose least slot comes after p. It returns
// the new index of the hole.
func (a *Queue) upLeast(src Source, i uint32, p position) uint32 {
	for i > 1 {
		parent := (i/2 - 1) / 4 * 2
		if !p.before(positionOf(src, a.heap[parent])) {
			break
		}
		a.set(i, a.heap[parent])
		i = parent
	}
	return i
}

// upGreatest moves the hole at index i up, past every pair whose greatest slot comes before p. It
// returns the new index of the hole.
func (a *Queue) upGreatest(src Source, i uint32, p position) uint32 {
	for i > 1 {
		parent := (i/2-1)/4*2 + 1
		if !positionOf(src, a.heap[parent]).before(p) {
			break
		}
		a.set(i, a.heap[parent])
		i = parent
	}
	return i
}

// dig moves the hole at index i down until it has no children, and returns its new index. At each
// level, the least of the children moves up into the hole. If the hole is on the greatest side of
// its pair, the greatest of the children moves up instead.
//
// dig does not compare the slot that will fill the hole. That slot comes from the end of the heap,
// so it usually belongs far down.
func (a *Queue) dig(src Source, i uint32) uint32 {
	n, side := uint32(len(a.heap)), i%2
	for first := 8*(i/2) + 2; first < n; first = 8*(i/2) + 2 {
		i = a.child(src, i, first, side)
	}
	return i
}

// child moves the least of the children (side 0) or the greatest (side 1) into the hole at index i.
// It returns the index that this child had. first is the index of the first child.
func (a *Queue) child(src Source, i, first, side uint32) uint32 {
	n := uint32(len(a.heap))
	best := min(first+side, n-1)
	p := positionOf(src, a.heap[best])
	for c := first + 2; c < min(first+8, n); c += 2 {
		c := min(c+side, n-1)
		if q := positionOf(src, a.heap[c]); side == 0 && q.before(p) || side == 1 && p.before(q) {
			best, p = c, q
		}
	}
	a.set(i, a.heap[best])
	return best
}

// appendFrom appends the slots whose position is at or beyond at. It searches the pair at index i,
// and the pairs below it.
func (a *Queue) appendFrom(src Source, slots []uint32, i uint32, at uint64) []uint32 {
	n := uint32(len(a.heap))
	greatest := min(i+1, n-1)
	if here, _ := src.Position(a.heap[greatest]); here < at {
		return slots
	}
	slots = append(slots, a.heap[greatest])
	if i != greatest {
		if here, _ := src.Position(a.heap[i]); here >= at {
			slots = append(slots, a.heap[i])
		}
	}
	first := 8*(i/2) + 2
	for c := first; c < min(first+8, n); c += 2 {
		slots = a.appendFrom(src, slots, c, at)
	}
	return slots
}

// shrunk copies a slice that fills less than a quarter of its memory.
func shrunk(heap []uint32) []uint32 {
	if cap(heap) < 64 || 4*len(heap) > cap(heap) {
		return heap
	}
	return heapPool.Resize(heap, 2*len(heap))[:len(heap)]
}
