package fanout_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// The model of a Batch knows only how to judge a complete set of responses. To learn whether the
// batch should have returned, it tries every response that is still missing.

// responses has the class of each peer's error, or stored for a success.
type responses map[string]waitlist.Class

const stored waitlist.Class = math.MaxInt8

// completions calls visit for every way in which the missing peers can respond. The first is that
// they all succeed.
func (got responses) completions(missing string, visit func(responses)) {
	if missing == "" {
		visit(got)
		return
	}
	for _, class := range []waitlist.Class{stored, 2, 1, 0} {
		got[missing[:1]] = class
		got.completions(missing[1:], visit)
	}
	delete(got, missing[:1])
}

type modelItem struct {
	peers string
	need  int
}

// standing is an item's need-th best response, and whether that class alone has lost the item.
type standing struct {
	class waitlist.Class
	alone bool
}

func (m modelItem) standing(got responses) standing {
	var classes []waitlist.Class
	for _, peer := range split(m.peers) {
		classes = append(classes, max(got[peer], 0))
	}
	slices.Sort(classes)
	class := classes[len(classes)-m.need]
	others := where(m.peers, func(peer string) bool { return got[peer] != class })
	return standing{class, class != stored && len(others) < m.need}
}

// worstFirst orders standings by their class. Within a class, one that is lost alone comes first.
func worstFirst(a, b standing) int {
	position := map[bool]int{true: 0, false: 1}
	return cmp.Or(cmp.Compare(a.class, b.class), position[a.alone]-position[b.alone])
}

func TestBatch_AgreesWithModel(t *testing.T) {
	eachSeed(t, 1000, func(t *testing.T, c *cluster, r *rand.Rand) {
		items, decideAll := make([]modelItem, 1+r.IntN(4)), r.IntN(2) == 0
		for i := range items {
			peers := shuffled(r, "abcdef")[:1+r.IntN(5)]
			items[i] = modelItem{peers, 1 + r.IntN(len(peers))}
		}
		standings := func(got responses) (all []standing) {
			for _, item := range items {
				all = append(all, item.standing(got))
			}
			return all
		}
		// verdict is what the batch must know before it returns.
		verdict := func(got responses) string {
			worst := slices.MinFunc(standings(got), worstFirst)
			if decideAll && worst.class == 0 {
				return fmt.Sprint(standings(got))
			}
			return fmt.Sprint(worst)
		}

		p := c.batchWith(t.Context(), len(items), func(i int) ([]string, int, error) { return split(items[i].peers), items[i].need, nil },
			fanout.BatchOptions[string]{DecideAll: decideAll})
		got, errs, missing := responses{}, map[string]error{}, shuffled(r, p.called())
		var best responses // got, and a success from each missing peer
		inconclusive := false
		for !p.returned.Load() {
			peer, err := missing[:1], pick[error](r, nil, nil, &failure{2}, randomFailure(r), randomFailure(r))
			p.reply(peer, 0, err)
			if classify(err) == waitlist.Fatal {
				p.wantError(waitlist.EndFailed, err)
				return
			}
			got[peer], errs[peer], missing = classify(err), err, missing[1:]
			if err == nil {
				got[peer] = stored
			}
			verdicts := map[string]bool{}
			got.completions(missing, func(all responses) {
				if len(verdicts) == 0 {
					best = maps.Clone(all)
				}
				verdicts[verdict(all)] = true
			})
			// An Inconclusive error makes its items wait for all their peers, so the time is not
			// checked.
			if inconclusive = inconclusive || got[peer] < 0; !inconclusive {
				require.Equal(t, len(verdicts) == 1, p.returned.Load(), "items %v, responses %v", items, got)
			} else if p.returned.Load() && slices.MinFunc(standings(best), worstFirst).class > 0 {
				require.Len(t, verdicts, 1, "items %v, responses %v", items, got)
			}
		}

		want := slices.MinFunc(standings(best), worstFirst)
		if want.class == stored {
			p.wantSuccess("")
			return
		}
		var err *fanout.Error
		require.ErrorAs(t, p.err, &err)
		if want.class == 0 && !decideAll { // the first such item ends the batch, even if an error is Inconclusive
			want.alone = items[err.Item].standing(best).alone
		}
		require.Equal(t, want, items[err.Item].standing(best))
		class, _ := err.Class()
		if want.alone {
			require.Equal(t, want.class, class)
		} else {
			require.Less(t, class, want.class)
		}
		culprit := where(items[err.Item].peers, func(peer string) bool { return errs[peer] != nil && errors.Is(err, errs[peer]) })
		require.Equal(t, class, classify(errs[culprit]))
		p.wantLost(errs[culprit])
	})
}
