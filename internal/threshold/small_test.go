package threshold

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSmallJoin_AgreesWithBuild(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range quick.FullOrShort(500, 50) {
		var rules []*Rule
		var trees []*Tree
		for range 2 + rng.IntN(FewParts-1) {
			var peers []uint64
			for _, peer := range rng.Perm(FewMembers << rng.IntN(5))[:1+rng.IntN(FewMembers)] {
				peers = append(peers, uint64(peer))
			}
			need := 1 + rng.IntN(len(peers))
			rules, trees = append(rules, SmallCount(need, peers)), append(trees, Count(need, peers))
		}
		need := rng.IntN(len(rules) + 2)
		got, want := SmallJoin(need, rules), Join(need, trees)
		if want.Fault() != nil {
			require.Nil(t, got)
			continue
		}
		require.Nil(t, SmallJoin(1, []*Rule{rules[0], got}), "nested")
		got.tree = got.Tree()
		require.Equal(t, Build(want), got)
	}
}
