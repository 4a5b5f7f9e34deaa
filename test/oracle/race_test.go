package oracle

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestListsUnderConcurrentOperations(t *testing.T) {
	for _, race := range Races {
		t.Run(race.Name, func(t *testing.T) {
			t.Parallel()
			seed := kit.Seed(t)
			for round := range uint64(kit.Rounds(300)) {
				if err := race.Try(seed, round, 4); err != nil {
					report(t, err)
				}
			}
		})
	}
}

// In this round, OnEnd keeps adding requests whose callbacks exit, all on one goroutine.
func TestRace_ManyExitsDoNotLookLikeAHang(t *testing.T) {
	require.NoError(t, Races[2].Try(6124554184337227007, 711, 4))
}

// Without the limit, a hook that keeps adding requests can panic thousands of times on a deep
// stack, which takes long enough to look like a hang.
func TestRace_PanicsAreLimitedOnlyAfterAnExit(t *testing.T) {
	r := newRacer[any](setup{})
	unwind := func() { r.unwind(nil, panics, true) }
	for range 2 * maxUnwinding {
		require.Panics(t, unwind)
	}
	r.exits.Store(maxUnwinding - 1)
	require.Panics(t, unwind)
	require.NotPanics(t, unwind)
}

// An executor that returns has accepted the call. If it then never runs it, Done stays open.
func TestRace_ExecutorRunsTheCallbackOnceItsGoexitLimitIsReached(t *testing.T) {
	r := newRacer[any](setup{executor: unwinding})
	r.exits.Store(maxUnwinding)
	r.submitted.Store(2) // the third call would exit
	ran := false
	r.execute(func() { ran = true })
	require.True(t, ran)
}
