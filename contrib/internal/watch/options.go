package watch

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Limit returns the value of MaxLists or MaxPeers, or the default. It panics if n is negative.
func Limit(field string, n int) int {
	if n < 0 {
		panic(fmt.Sprintf("%s is negative: %d", field, n))
	}
	return cmp.Or(n, 100)
}

// Buckets returns a validated copy of a histogram's bounds, or the default for nil.
func Buckets(bounds []float64) ([]float64, error) {
	if bounds == nil {
		return []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}, nil
	}
	for i, bound := range bounds {
		if math.IsNaN(bound) || i > 0 && bound <= bounds[i-1] {
			return nil, fmt.Errorf("Options.Buckets is not strictly increasing: %v at index %d", bound, i)
		}
	}
	return slices.Clone(bounds), nil
}
