package purgatory

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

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
