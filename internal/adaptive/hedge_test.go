package adaptive

import (
	"slices"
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

// spendAll exhausts the budget for calls that have waited so long of a second, and returns the number of hedges.
func spendAll(p *Peer, waited time.Duration) (hedges int) {
	for ; p.Affords(waited, time.Second-waited); hedges++ {
		p.Spend()
	}
	return hedges
}

// callsPerHedge returns how many calls it takes to earn a hedge.
func callsPerHedge(p *Peer) (calls int) {
	for spendAll(p, 0); !p.Affords(0, time.Second); calls++ {
		p.Named(Candidate{}, true, 1)
	}
	return calls
}

func TestBudget_KeepsAReserveForCallsPastHalfTheirTime(t *testing.T) {
	p := slowedTo(ms)
	assert.Equal(t, 20, spendAll(p, 499*ms))
	assert.Equal(t, 4, spendAll(p, 500*ms))
	assert.Equal(t, 50, callsPerHedge(p), "the reserve is repaid too")
}

func TestBudget_GrowsSlowlyWhileThePeerHasAQueue(t *testing.T) {
	p := slowedTo(10 * ms)
	assert.Equal(t, 40, callsPerHedge(p))
	for range 20 {
		p.Responded(ms)
	}
	assert.Equal(t, 10, callsPerHedge(p), "the queue is gone")
}

func TestBudget_WhatIsNoQueue(t *testing.T) {
	for name, cycle := range map[string][]time.Duration{
		"a lasting slowdown": {10 * ms},
		"cache hits":         append([]time.Duration{ms / 10}, slices.Repeat([]time.Duration{ms}, 9)...),
		"expensive requests": append(slices.Repeat([]time.Duration{ms}, 19), 100*ms),
	} {
		p := slowedTo(ms)
		for i := range 300 {
			p.Responded(cycle[i%len(cycle)])
		}
		assert.Equal(t, 10, callsPerHedge(p), name)
	}
	p := slowedTo(ms)
	for range 10 {
		p.Failed(ms)
	}
	assert.Equal(t, 10, callsPerHedge(p), "failures")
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
