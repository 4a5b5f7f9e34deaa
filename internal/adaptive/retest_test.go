package adaptive

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestLastResort_IsAcceptedAfterAPauseInHedgesOrIfThePeerIsFast(t *testing.T) {
	p, now := new(Peer), time.Unix(0, 0)
	hedge := func() { p.HedgeSent(new(Candidate), true, false, now) }
	assert.True(t, p.AcceptsLastResort(time.Second, now), "it has never had a hedge")

	for range 10 {
		hedge()
		p.Unanswered(RPC{Took: time.Second, Backup: true})
		now = now.Add(retestAfter - 1)
		assert.False(t, p.AcceptsLastResort(time.Second, now), "it keeps getting hedges, and is slow")
	}
	assert.True(t, p.AcceptsLastResort(time.Second, now.Add(-time.Hour)), "the clock was set back")
	now = now.Add(1)
	assert.True(t, p.AcceptsLastResort(time.Second, now), "after a pause")

	hedge()
	p.Responded(RPC{Took: ms, Backup: true})
	assert.True(t, p.AcceptsLastResort(time.Second, now), "it has been prompt since")
	p.Responded(RPC{Took: time.Second})
	p.Responded(RPC{Took: ms})
	assert.False(t, p.AcceptsLastResort(time.Second, now), "it has been slow once")
}
