package peermap

// Totals counts requests and responses by peer. It is not safe for concurrent use. The zero value is empty.
type Totals struct{ peers map[uint64]*total }

type total struct{ requests, responses uint64 }

// Request counts a request to each of the peers.
func (t *Totals) Request(peers ...uint64) {
	for _, peer := range peers {
		c := t.peers[peer]
		if c == nil {
			if t.peers == nil {
				t.peers = map[uint64]*total{}
			}
			c = new(total)
			t.peers[peer] = c
		}
		c.requests++
	}
}

// Response counts a response, if the peer has had a request.
func (t *Totals) Response(peer uint64) {
	if c := t.peers[peer]; c != nil {
		c.responses++
	}
}

// Remove forgets a peer.
func (t *Totals) Remove(peer uint64) { delete(t.peers, peer) }

// Each calls visit for every peer.
func (t *Totals) Each(visit func(peer, requests, responses uint64)) {
	for peer, c := range t.peers {
		visit(peer, c.requests, c.responses)
	}
}
