package host

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// isLinearizable checks the history of a register whose writes all have distinct values. The input
// of a read is empty, and so is the register's first value. Porcupine's search is exponential in the
// number of concurrent writes, whereas distinct values allow a check in quadratic time.
//
// A write and the reads of its value form a group, which no other group may interrupt. The history
// is therefore linearizable unless a read ends before its write begins, or two groups each have an
// operation that ends before one of the other group begins (Gibbons and Korach, 1997).
func isLinearizable(history []porcupine.Operation) bool {
	type group struct{ writeCall, lastCall, firstReturn int64 }
	groups := map[any]*group{"": {math.MinInt64, math.MinInt64, math.MinInt64}}
	for _, op := range history {
		if op.Input != "" {
			groups[op.Input] = &group{op.Call, op.Call, op.Return}
		}
	}
	for _, op := range history {
		if op.Input != "" {
			continue
		}
		g := groups[op.Output]
		if g == nil || op.Return < g.writeCall {
			return false
		}
		g.lastCall, g.firstReturn = max(g.lastCall, op.Call), min(g.firstReturn, op.Return)
	}
	for _, a := range groups {
		for _, b := range groups {
			if a != b && a.firstReturn < b.lastCall && b.firstReturn < a.lastCall {
				return false
			}
		}
	}
	return true
}

func TestIsLinearizable_AgreesWithPorcupineOnShortHistories(t *testing.T) {
	register := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			if input != "" {
				return true, input
			}
			return output == state, state
		},
	}
	random, verdicts := rand.New(rand.NewPCG(1, 2)), map[bool]int{}
	for range 5000 {
		writes, reads := 1+random.IntN(4), 1+random.IntN(4)
		times, values := random.Perm(2*(writes+reads)), []string{""}
		var history []porcupine.Operation
		for i := range writes + reads {
			a, b := int64(times[2*i]), int64(times[2*i+1])
			op := porcupine.Operation{Input: "", Call: min(a, b), Return: max(a, b)}
			if i < writes {
				values = append(values, fmt.Sprint("v", i))
				op.Input = values[i+1]
			} else {
				op.Output = values[random.IntN(len(values))]
			}
			history = append(history, op)
		}
		want := porcupine.CheckOperations(register, history)
		require.Equal(t, want, isLinearizable(history), "%v", history)
		verdicts[want]++
	}
	require.Greater(t, min(verdicts[true], verdicts[false]), 1000, "both verdicts must be common")
}
