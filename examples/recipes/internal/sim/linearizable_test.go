package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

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
		require.Equal(t, want, IsLinearizable(history), "%v", history)
		verdicts[want]++
	}
	require.Greater(t, min(verdicts[true], verdicts[false]), 1000, "both verdicts must be common")
}
