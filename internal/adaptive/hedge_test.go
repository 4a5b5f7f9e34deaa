package adaptive

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

const ms = time.Millisecond

// slowedTo returns a peer that used to take a millisecond. It has responded to call 1.
func slowedTo(latency time.Duration) *Peer {
	p := new(Peer)
	p.Responded(RPC{Call: 1, Took: ms})
	for p.Cost(0) < latency {
		p.Responded(RPC{Call: 1, Took: latency})
	}
	return p
}

// hedgesOf returns how many of 8,000 calls get a hedge once the budget is spent, if each hedge runs for so long.
func hedgesOf(p *Peer, ran, delay time.Duration) (hedges int) {
	for p.HasBudget() {
		p.Spend()
	}
	for range 8000 {
		if p.CallStarted(Candidate{}, true, 1, time.Time{}); p.HasBudget() {
			p.Spend()
			p.Charge(ran, delay)
			hedges++
		}
	}
	return hedges
}

func TestBudget_ChargesForTheTimeThatAHedgeRan(t *testing.T) {
	for ran, want := range map[time.Duration]int{0: 2000, 2 * ms: 2000, 4 * ms: 1000, 16 * ms: 250, time.Hour: 100} {
		assert.InDelta(t, want, hedgesOf(slowedTo(ms), ran, 4*ms), 1, "%v", ran)
	}
}

func TestBudget_IsNotFooledByAnInflatedDelay(t *testing.T) {
	assert.InDelta(t, 100, hedgesOf(slowedTo(100*ms), 100*ms, 200*ms), 1)
}

func TestBudget_DoesNotChargeForADistantPeersBaseLatency(t *testing.T) {
	far := new(Peer)
	far.Responded(RPC{Took: 60 * ms})
	assert.InDelta(t, 1000, hedgesOf(far, 60*ms, 4*ms), 1)
}

func TestRescue_NeedsAWaitThatDwarfsTheSparesQueue(t *testing.T) {
	assert.True(t, slowedTo(3*ms).AcceptsRescue(0, ms))
	assert.False(t, slowedTo(103*ms).AcceptsRescue(599*ms, ms))
	assert.True(t, slowedTo(103*ms).AcceptsRescue(600*ms, ms))
}

func TestRescue_IsNotFooledByCheapRequests(t *testing.T) {
	p := slowedTo(ms)
	for call := range uint64(10) {
		p.Responded(RPC{Call: call + 1, Took: ms})
		p.Unanswered(RPC{Call: call, Took: 100 * ms, Backup: true})
	}
	assert.False(t, p.AcceptsRescue(500*ms, ms))
	for range 20 {
		p.Responded(RPC{Took: ms, Backup: true})
	}
	assert.True(t, p.AcceptsRescue(0, ms))
}

func TestRescue_ResumesAsSoonAsASilentPeerResponds(t *testing.T) {
	p := slowedTo(ms)
	for range 100 {
		rpc := RPC{Call: 2, Typical: ms, Took: time.Second, Backup: true}
		p.Denied(rpc)
		p.Unanswered(rpc)
	}
	assert.False(t, p.AcceptsRescue(time.Hour, ms))
	p.Responded(RPC{Call: 3, Took: ms})
	assert.True(t, p.AcceptsRescue(0, ms))
}

func TestCost_IgnoresASlowRequestToAPeerThatServesLaterOnes(t *testing.T) {
	p, slow := slowedTo(ms), RPC{Call: 2, Typical: ms, Took: time.Second}
	p.Responded(RPC{Call: 3, Took: ms})
	p.Denied(slow)
	p.Unanswered(slow)
	assert.Equal(t, ms, p.Cost(0))
}

func TestCost_ApplicationErrorClearsFailuresButItsLatencyIsIgnored(t *testing.T) {
	p := slowedTo(ms)
	p.Failed(RPC{Typical: time.Second})
	p.Rejected(RPC{Typical: 2 * ms, Took: ms / 10})
	assert.Equal(t, 2*ms, p.Cost(0))
}
