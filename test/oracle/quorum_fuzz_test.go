package oracle

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// ids are out of order, and have both extremes.
var ids = []waitlist.PeerID{3, 0, math.MaxUint64, 8, 1, 5}

// tree makes a quorum of at most six peers, valid more often than not.
func (g *generator) tree(depth int) quorumTree {
	kind := g.draw(4)
	size := g.draw(4)
	if g.draw(16) > 0 {
		size++ // seldom no children
	}
	need := g.draw(size + 1)
	if g.draw(16) > 0 {
		need = min(need+1, size)
	}
	t := quorumTree{need: uint64(need)}
	if kind >= 2 && depth > 0 && size > 0 {
		for range size {
			t.parts = append(t.parts, g.tree(depth-1))
		}
		return t
	}
	first, step := g.draw(len(ids)), 1
	if g.draw(16) == 15 {
		step = 0 // one peer again and again
	}
	for i := range size {
		t.peers = append(t.peers, ids[(first+i*step)%len(ids)])
	}
	if kind == 1 && step == 1 && size > 0 {
		for range size {
			t.votes = append(t.votes, []uint64{0, 1, 2, 3, 5, 1, 1, 1 << 62}[g.draw(8)])
		}
		t.need += uint64(g.draw(5))
	}
	return t
}

// FuzzQuorum builds a quorum out of bytes and gives it responses and indexes, non-members and repeats among
// them; whether it is valid, and all that it says, must be what the oracle says.
func FuzzQuorum(f *testing.F) {
	f.Add([]byte{})
	rng := rand.New(rand.NewPCG(1, 2))
	for range quick.FullOrShort(500, 30) {
		seed := make([]byte, 80)
		for i := range seed {
			seed[i] = byte(rng.Uint32())
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		in := &generator{data: data}
		d := in.tree(2)
		q := d.build()
		require.Equal(t, d.valid(), q.Err() == nil, "%+v: %v", d, q.Err())
		if q.Err() != nil {
			require.ErrorIs(t, q.Err(), waitlist.ErrInvalidQuorum)
			require.Equal(t, waitlist.Unreachable, q.Verdict(ids, nil))
			return
		}
		require.Equal(t, d.members(), q.Members())
		sayers := append([]waitlist.PeerID{77}, ids...)
		var yes, no []waitlist.PeerID
		acked := func(p waitlist.PeerID) bool { return slices.Contains(yes, p) }
		failed := func(p waitlist.PeerID) bool { return slices.Contains(no, p) }
		model := quorumCase{tree: d}
		for len(in.data) > 0 && len(yes)+len(no) < 20 {
			p := sayers[in.draw(len(sayers))]
			if in.draw(2) == 0 {
				yes = append(yes, p)
			} else {
				no = append(no, p)
			}
			require.Equal(t, model.verdict(acked, failed), q.Verdict(yes, no), "%v: acks %v, nacks %v", q, yes, no)
		}
		held := map[waitlist.PeerID]uint64{}
		for _, p := range ids {
			held[p] = uint64(in.draw(5))
		}
		match := func(p waitlist.PeerID) uint64 { return held[p] }
		require.Equal(t, d.commit(match), q.CommittedIndex(match), "%v at %v", q, held)
	})
}
