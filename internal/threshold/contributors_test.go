package threshold

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestKeepContributors(t *testing.T) {
	all := func(from, n uint64) *Tree {
		var peers []uint64
		for i := range n {
			peers = append(peers, from+i)
		}
		return Count(len(peers), peers)
	}
	const full = ^uint64(0)
	zone := all(0, 2)
	zones := Join(2, []*Tree{zone, all(2, 2), all(4, 2)})
	for name, c := range map[string]struct {
		tree      *Tree
		set, want []uint64
	}{
		"plain count":      {all(0, 3), []uint64{0b101}, []uint64{0b101}},
		"no vote":          {Weigh(3, []uint64{0, 1, 2}, []uint64{2, 0, 1}), []uint64{0b111}, []uint64{0b101}},
		"incomplete zone":  {zones, []uint64{0b11_01_11}, []uint64{0b11_00_11}},
		"root not met":     {zones, []uint64{0b10_01_11}, []uint64{0b00_00_11}},
		"parent not met":   {Join(1, []*Tree{zones, all(6, 1)}), []uint64{0b1_00_00_11}, []uint64{0b1_00_00_00}},
		"part used twice":  {Join(2, []*Tree{zone, zone, all(2, 2)}), []uint64{0b01_11}, []uint64{0b00_11}},
		"over 256 members": {Join(1, []*Tree{all(0, 256), all(256, 2)}), []uint64{full, 1, full, full, 3}, []uint64{0, 0, 0, 0, 3}},
	} {
		Build(c.tree).KeepContributors(c.set)
		assert.Equal(t, c.want, c.set, name)
	}
}
