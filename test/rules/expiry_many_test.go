package rules

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// A sweep sets aside what it ends in one shard beyond the first few hundred, and does not claim it one by one. That
// changes nothing for anybody, whatever stays in between, and whatever an entry has to it.
func TestSweep_OfManyAmongOthersEndsEachAsIfItWereAlone(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		const all = 3000
		told, called := map[any]int{}, map[int]int{}
		s := build(Options{Shards: 1, Capacity: all, OnEnd: func(e Ended) {
			require.Equal(t, time.Second, e.Waited)
			told[e.End]++
		}, OnPanic: func(key, value any, _ []byte) {
			require.Equal(t, "late", value)
			told["panics"]++
		}})
		_, ordered := s.subject.(orderedSubject) // peer 1 holds its log up to 1000
		done := func(out Outcome[int]) {
			called[out.Key]++
			require.Equal(t, EndTimedOut, out.End)
			require.ErrorIs(t, out.Err, ErrTimeout)
			require.Equal(t, FakeStart, out.Since)
			require.Equal(t, ordered && out.Key <= 1000, slices.Contains(slices.Collect(out.Tally.Acked()), 1))
			if out.Key%100 == 0 {
				panic("late")
			}
		}
		for key := 11; key < 11+all; key++ {
			switch {
			case key%3 == 0:
				require.NoError(t, s.add(key, Ignore, Timeout(time.Hour)))
			case key%7 == 0:
				require.NoError(t, s.add(key, done, Timeout(time.Second), Note(key)))
			default:
				require.NoError(t, s.add(key, done, Timeout(time.Second)))
			}
		}
		require.ErrorIs(t, s.add(1<<20, Ignore), ErrFull)
		s.clock.Advance(time.Second)
		require.Len(t, called, all*2/3)
		for key, n := range called {
			require.Equal(t, 1, n, fmt.Sprint(key))
		}
		require.Equal(t, map[any]int{EndTimedOut: all * 2 / 3, "panics": 20}, told)
		require.Equal(t, all/3, s.Len())
		s.audit(t)
		for key := 11 + all; key < 11+all+all*2/3; key++ {
			require.NoError(t, s.add(key, Ignore))
		}
		require.ErrorIs(t, s.add(1<<20, Ignore), ErrFull, "as many places are free as requests have ended")
	})
}
