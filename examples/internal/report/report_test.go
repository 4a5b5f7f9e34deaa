package report

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestQuantilesAreNotFarOff(t *testing.T) {
	var samples []time.Duration
	require.Zero(t, quantile(samples, 0.5))
	for i := range 100_000 {
		samples = append(samples, time.Duration(1000*i+1))
	}
	for _, q := range []float64{0.001, 0.5, 0.99, 1} {
		require.InEpsilon(t, q*100_000*1000, float64(quantile(samples, q)), 1.0/16, "%v", q)
	}
	require.EqualValues(t, 99_999_001, quantile(samples, 1))
}
