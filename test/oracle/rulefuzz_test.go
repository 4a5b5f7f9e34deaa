package oracle

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// tree makes a rule of at most six peers, sound more often than not.
func (d *dice) tree(depth int) drawn {
	kind := d.roll(4)
	size := d.roll(4)
	if d.roll(16) > 0 {
		size++ // seldom no children
	}
	need := d.roll(size + 1)
	if d.roll(16) > 0 {
		need = min(need+1, size)
	}
	t := drawn{need: uint64(need)}
	if kind >= 2 && depth > 0 && size > 0 {
		for range size {
			t.parts = append(t.parts, d.tree(depth-1))
		}
		return t
	}
	first, step := d.roll(len(ids)), 1
	if d.roll(16) == 15 {
		step = 0 // one peer again and again
	}
	for i := range size {
		t.peers = append(t.peers, ids[(first+i*step)%len(ids)])
	}
	if kind == 1 && step == 1 && size > 0 {
		for range size {
			t.votes = append(t.votes, []uint64{0, 1, 2, 3, 5, 1, 1, 1 << 62}[d.roll(8)])
		}
		t.need += uint64(d.roll(5))
	}
	return t
}

// FuzzQuorum builds a rule out of bytes and gives it answers and indexes, strangers and repeats among
// them; whether it is sound, and all that it says, must be what the oracle says.
func FuzzQuorum(f *testing.F) {
	f.Add([]byte{})
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		seed := make([]byte, 80)
		for i := range seed {
			seed[i] = byte(rng.Uint32())
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		in := &dice{data: data}
		d := in.tree(2)
		q := d.build()
		require.Equal(t, d.sound(), q.Err() == nil, "%+v: %v", d, q.Err())
		if q.Err() != nil {
			require.ErrorIs(t, q.Err(), waitlist.ErrInvalidQuorum)
			require.Equal(t, waitlist.Unreachable, q.Verdict(ids, nil))
			return
		}
		require.Equal(t, d.members(), q.Members())
		sayers := append([]waitlist.PeerID{77}, ids...)
		acked, refused := map[waitlist.PeerID]bool{}, map[waitlist.PeerID]bool{}
		var yes, no []waitlist.PeerID
		for len(in.data) > 0 && len(yes)+len(no) < 20 {
			p := sayers[in.roll(len(sayers))]
			if in.roll(2) == 0 {
				yes, acked[p] = append(yes, p), true
			} else {
				no, refused[p] = append(no, p), true
			}
			require.Equal(t, d.verdict(acked, refused), q.Verdict(yes, no), "%v: acks %v, nacks %v", q, yes, no)
		}
		held := map[waitlist.PeerID]uint64{}
		for _, p := range ids {
			held[p] = uint64(in.roll(5))
		}
		match := func(p waitlist.PeerID) uint64 { return held[p] }
		require.Equal(t, d.commit(match), q.CommittedIndex(match), "%v at %v", q, held)
	})
}
