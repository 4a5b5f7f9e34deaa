package peermap

import (
	"errors"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestDown_AgreesWithAMapAndKeepsSnapshots(t *testing.T) {
	rng, members := rand.New(rand.NewPCG(1, 1)), []uint64{0, 3, 4, 9, 20, 29, 77}
	var d *Down
	model := map[uint64]error{}
	for range quick.FullOrShort(1000, 200) {
		snapshot, want := d, maps.Clone(model)
		peer := rng.Uint64N(30)
		if delete(model, peer); rng.IntN(2) == 0 {
			model[peer] = errors.New("down")
		}
		d = d.With(peer, model[peer])
		require.True(t, model[peer] == d.Reason(peer))

		got := map[uint64]error{}
		snapshot.Each(func(peer uint64, reason error) { got[peer] = reason })
		require.True(t, maps.Equal(want, got))

		var among, wantAmong []int
		d.Among(members, func(i int, _ error) { among = append(among, i) })
		for i, peer := range members {
			if model[peer] != nil {
				wantAmong = append(wantAmong, i)
			}
		}
		require.Equal(t, wantAmong, among)
	}
}

func TestTotals_AgreeWithAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	peers := make([]uint64, 70) // the first is 0
	for i := range peers[1:] {
		peers[i+1] = rng.Uint64()
	}
	var totals Totals
	model := map[uint64]Total{}
	for range quick.FullOrShort(3000, 500) {
		peer := peers[rng.IntN(len(peers))]
		switch c, known := model[peer]; rng.IntN(4) {
		case 0:
			totals.Remove(peer)
			delete(model, peer)
		case 1:
			if totals.Response(peer); known {
				model[peer] = Total{Requests: c.Requests, Responses: c.Responses + 1}
			}
		default:
			totals.Request(peer)
			model[peer] = Total{Requests: c.Requests + 1, Responses: c.Responses}
		}
		got := map[uint64]Total{}
		totals.AddTo(got)
		require.True(t, maps.Equal(model, got))
		require.Equal(t, len(model), totals.used)
	}
}
