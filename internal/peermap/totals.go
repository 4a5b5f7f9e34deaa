package peermap

// Totals counts requests and responses by peer. It is not safe for concurrent use. The zero value is empty.
//
// It is a hash table with linear probing, so that a count touches one cache line. Each shard has its own, and Go's map
// would add half again to the time of a request on a ring of 100 peers.
type Totals struct {
	cells []total // its length is 0 or a power of two
	used  int
}

// total is an empty cell if requests is 0.
type total struct{ peer, requests, responses uint64 }

// find returns the cell of a peer, or the empty one where it belongs.
func (t *Totals) find(peer uint64) int {
	const golden = 0x9e3779b97f4a7c15 // spreads consecutive ids evenly
	i := int(peer * golden >> 32 * uint64(len(t.cells)) >> 32)
	for t.cells[i].peer != peer && t.cells[i].requests != 0 {
		i = (i + 1) & (len(t.cells) - 1)
	}
	return i
}

// Request counts a request to each of the peers.
func (t *Totals) Request(peers ...uint64) {
	for _, peer := range peers {
		if 5*(t.used+1) > 4*len(t.cells) {
			t.grow()
		}
		c := &t.cells[t.find(peer)]
		if c.requests++; c.requests == 1 {
			c.peer = peer
			t.used++
		}
	}
}

func (t *Totals) grow() {
	old := t.cells
	t.cells = make([]total, max(8, 2*len(old)))
	for _, c := range old {
		if c.requests != 0 {
			t.cells[t.find(c.peer)] = c
		}
	}
}

// Response counts a response, if the peer has had a request.
func (t *Totals) Response(peer uint64) {
	if t.used == 0 {
		return
	}
	if c := &t.cells[t.find(peer)]; c.requests != 0 {
		c.responses++
	}
}

// Remove forgets a peer.
func (t *Totals) Remove(peer uint64) {
	if t.used == 0 {
		return
	}
	// The cells that follow may have probed past it, so they are inserted again.
	for i := t.find(peer); t.cells[i].requests != 0; i = (i + 1) & (len(t.cells) - 1) {
		c := t.cells[i]
		if t.cells[i] = (total{}); c.peer == peer {
			t.used--
		} else {
			t.cells[t.find(c.peer)] = c
		}
	}
}

// Each calls visit for every peer.
func (t *Totals) Each(visit func(peer, requests, responses uint64)) {
	for _, c := range t.cells {
		if c.requests != 0 {
			visit(c.peer, c.requests, c.responses)
		}
	}
}
