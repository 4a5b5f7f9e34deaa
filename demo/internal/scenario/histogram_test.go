package scenario

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHistogram_BucketsFollowEachOtherWithoutGaps(t *testing.T) {
	for b := range 1200 {
		require.Equal(t, b, bucketOf(upper(b)))
		require.Equal(t, b+1, bucketOf(upper(b)+1))
	}
	assert.Less(t, bucketOf(math.MaxInt64), len(Histogram{}.counts))
	assert.Zero(t, bucketOf(-1))
}

func TestHistogram_PercentilesAreCloseToTheRealOnes(t *testing.T) {
	var h Histogram
	var all []time.Duration
	for range 10_000 {
		d := time.Duration(math.Exp(rand.Float64() * 25))
		h.add(d)
		all = append(all, d)
	}
	slices.Sort(all)
	for _, share := range []float64{0, 0.01, 0.5, 0.99, 1} {
		want := all[min(int(share*10_000), 9_999)]
		assert.GreaterOrEqual(t, h.Percentile(share), want)
		assert.LessOrEqual(t, h.Percentile(share), want+want/32)
	}
	assert.Equal(t, all[9_999], h.Max)
	assert.Zero(t, new(Histogram).Percentile(0.5))
}
