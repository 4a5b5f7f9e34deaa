package purgatory

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// The leader acknowledged nine records, and restarts from a checkpoint of four.
func TestFollowerAtAStaleCheckpointDoesNotJoinTheISR(t *testing.T) {
	p := New(1, []int32{1, 2}, 4, 9)
	defer p.Close()
	for offset := int64(4); offset < 9; offset++ {
		require.ErrorIs(t, p.ExpandISR([]int32{1, 2, 3}, 3, offset), waitlist.ErrBehind, "at offset %d", offset)
	}
	require.NoError(t, p.ExpandISR([]int32{1, 2, 3}, 3, 9))
}

func TestRecordThatArrivesWhileAFetchParksIsNotMissed(t *testing.T) {
	p := New(1, []int32{1}, 0, 0)
	defer p.Close()
	enough := func() bool {
		defer p.LeaderAppended(0) // just after the check
		return p.HighWatermark() > 0
	}
	done := false
	DelayFetch([]Position{{List: p.Committed}}, time.Hour, new(waitlist.Session), enough, func() { done = true })
	require.True(t, done)
}
