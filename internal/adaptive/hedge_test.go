package adaptive

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

const ms = time.Millisecond

// slowedTo returns a peer that used to take a millisecond.
func slowedTo(latency time.Duration) *Peer {
	p := new(Peer)
	p.Responded(ms)
	for range 50 {
		p.Responded(latency)
	}
	return p
}

// callsPerHedge exhausts the budget, and returns after how many calls it has earned a further hedge.
func callsPerHedge(p *Peer) (calls int) {
	for p.Affords() {
		p.Spend()
	}
	for ; !p.Affords(); calls++ {
		p.Named(Candidate{}, true, 1)
	}
	return calls
}

func TestBudget_GrowsSlowlyWhileThePeerHasAQueue(t *testing.T) {
	assert.Equal(t, 10, callsPerHedge(slowedTo(2*ms)))
	p := slowedTo(10 * ms)
	assert.Equal(t, 40, callsPerHedge(p))
	p.Responded(ms)
	assert.Equal(t, 10, callsPerHedge(p), "the queue is gone")
}

func TestBudget_ALastingSlowdownIsNoQueue(t *testing.T) {
	p := slowedTo(10 * ms)
	for range 200 {
		p.Responded(10 * ms)
	}
	assert.Equal(t, 10, callsPerHedge(p))
}

func TestBudget_AFailureIsNoQueue(t *testing.T) {
	p := slowedTo(ms)
	for range 10 {
		p.Failed(ms)
	}
	assert.Equal(t, 10, callsPerHedge(p))
}

func TestRescue_NeedsAWaitThatDwarfsTheSparesQueue(t *testing.T) {
	for latency, wait := range map[time.Duration]time.Duration{ms: 2 * ms, 3 * ms: 6 * ms, 100 * ms: 600 * ms} {
		assert.False(t, slowedTo(latency).Rescue(wait-1, ms), "%v", latency)
		assert.True(t, slowedTo(latency).Rescue(wait, ms), "%v", latency)
	}
}

func TestRescue_IsNotFooledByCheapRequests(t *testing.T) {
	p := slowedTo(ms)
	for range 10 {
		p.Hedged(100*ms, false)
		p.Responded(ms)
	}
	assert.False(t, p.Rescue(500*ms, ms))
	p.Hedged(ms, true)
	assert.True(t, p.Rescue(2*ms, ms))
}

func TestRescue_ResumesAsSoonAsAMutePeerResponds(t *testing.T) {
	p := slowedTo(ms)
	p.Late(ms, ms)
	for range 10 {
		p.Hedged(time.Second, false)
	}
	assert.False(t, p.Rescue(time.Hour, ms))
	p.Responded(ms)
	assert.True(t, p.Rescue(2*ms, ms))
}

func TestOverdue_AfterThreeDelaysOrHalfTheTime(t *testing.T) {
	assert.False(t, Overdue(10*ms, 29*ms, 30*ms))
	assert.True(t, Overdue(10*ms, 30*ms, time.Second))
	assert.True(t, Overdue(10*ms, 5*ms, 5*ms))
}
