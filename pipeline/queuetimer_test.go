package pipeline

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

func TestQueueTimer_IsNeverEarlyAndAtMostOneIntervalLate(t *testing.T) {
	for _, limit := range []time.Duration{1, time.Millisecond, 2500 * time.Microsecond, 8*time.Millisecond + 1, time.Second / 3, math.MaxInt64 / 2} {
		q := newQueueTimer(limit, 8, 10)
		ticks := 0
		for ; q.reached(1) == 0; ticks++ {
			q.tick(sendq.Seq(11 + ticks))
			require.Less(t, ticks, 100)
		}
		assert.GreaterOrEqual(t, time.Duration(ticks)*q.interval, limit)
		assert.Less(t, time.Duration(ticks-1)*q.interval, limit)
		q.tick(100)
		assert.EqualValues(t, 11, q.reached(1), "what was added during the first interval")
	}
}
