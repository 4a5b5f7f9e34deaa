package sim

import (
	"math"

	"github.com/anishathalye/porcupine"
)

// IsLinearizable checks the history of a register whose writes all have distinct values. The input
// of a read is empty, and so is the register's first value. Porcupine's search is exponential in the
// number of concurrent writes, whereas distinct values allow a check in quadratic time.
//
// A write and the reads of its value form a group, which no other group may interrupt. The history
// is therefore linearizable unless a read ends before its write begins, or two groups each have an
// operation that ends before one of the other group begins (Gibbons and Korach, 1997).
func IsLinearizable(history []porcupine.Operation) bool {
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
