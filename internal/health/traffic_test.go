package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

type failingPeer struct{ totals waitlist.PeerHealth }

func (p *failingPeer) PeerHealth() []waitlist.PeerHealth { return []waitlist.PeerHealth{p.totals} }

func TestFailing_NeedsEnoughRecentResults(t *testing.T) {
	for name, steps := range map[string][]struct {
		second, responses, failures uint64
		want                        State
	}{
		"too few":           {{0, 4, 4, OK}, {2, 4, 4, OK}, {4, 5, 5, Failing}},
		"after a long life": {{0, 1e9, 1000, OK}, {2, 1e9 + 50, 1010, Failing}},
		"frequent checks":   {{0, 25, 5, Failing}, {0, 30, 5, Failing}, {0, 45, 9, Failing}, {0, 50, 10, Failing}},
		"recovers":          {{0, 1000, 1000, Failing}, {0, 1019, 1000, Failing}, {0, 1020, 1000, OK}},
		"recovers slowly":   {{0, 5, 5, Failing}, {15, 9, 9, Failing}, {60, 28, 9, Failing}, {75, 29, 9, OK}},
		"traffic stops":     {{0, 50, 50, Failing}, {30, 50, 50, Failing}, {90, 50, 50, OK}, {91, 51, 50, OK}},
		"totals reset":      {{0, 50, 50, Failing}, {2, 1, 0, OK}},
	} {
		list := new(failingPeer)
		m := NewMonitor[int](list)
		for i, s := range steps {
			list.totals.Requests, list.totals.Answers, list.totals.Failures = s.responses, s.responses, s.failures
			require.Equal(t, s.want, m.Check(time.Unix(int64(s.second), 0), waitlist.Stats{}).Peers[0].State, "%s, step %d", name, i)
		}
	}
}

func TestHung_HedgesLostLongAgoAreNoExcuse(t *testing.T) {
	healthy := seam.Totals{Requests: 1e6, Successes: 1e6, SuccessTime: 1000, Latency: time.Millisecond}
	hung, hedges := healthy, seam.Hedges{Sent: 50_000}
	m := NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, hedges, healthy, hung) }
	for second, want := range []State{OK, Silent} {
		hung.Canceled, hung.Streak, hung.StreakTime = hung.Canceled+100, hung.Streak+100, hung.StreakTime+1
		hedges.Sent, hedges.Won = hedges.Sent+100, hedges.Won+100
		require.Equal(t, want, m.Check(time.Unix(int64(second), 0), waitlist.Stats{}).Peers[1].State)
	}
}

// Under CancelUnused a slow peer finishes few RPCs, so checks find it hung and slow by turns.
func TestSlowed_HoldsDuringAStreakOfCanceledRPCs(t *testing.T) {
	healthy := seam.Totals{Requests: 1e6, Successes: 1e6, SuccessTime: 1000, Latency: time.Millisecond}
	slow := healthy
	m := NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, seam.Hedges{}, healthy, slow) }
	m.Check(time.Unix(0, 0), waitlist.Stats{})
	for i, streak := range []uint64{5, 100, 5} {
		slow.Successes, slow.SuccessTime, slow.Latency = slow.Successes+20, slow.SuccessTime+1, 50*time.Millisecond
		slow.Canceled, slow.Streak, slow.StreakTime = slow.Canceled+1000, streak, float64(streak)/1000
		p := m.Check(time.Unix(int64(i+1), 0), waitlist.Stats{}).Peers[1]
		require.Equal(t, streak == 100, p.State == Silent)
		require.True(t, p.Traffic.Slowed, "check %d", i)
	}
}

func TestSlow_OneStallOfASpareIsSoonForgotten(t *testing.T) {
	healthy := seam.Totals{Requests: 1e6, Successes: 1e6, SuccessTime: 1000, Latency: time.Millisecond}
	spare := healthy
	m := NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, seam.Hedges{}, healthy, spare) }
	m.Check(time.Unix(0, 0), waitlist.Stats{})
	spare.Successes, spare.SuccessTime, spare.Latency = spare.Successes+20, spare.SuccessTime+2, 125*time.Millisecond
	require.Equal(t, Slow, m.Check(time.Unix(15, 0), waitlist.Stats{}).Peers[1].State)
	for i, want := range []State{Slow, Slow, OK} { // one fast response does not do, or a flaky peer would flicker
		spare.Successes, spare.SuccessTime, spare.Latency = spare.Successes+1, spare.SuccessTime+0.001, spare.Latency*15/16
		require.Equal(t, want, m.Check(time.Unix(int64(30+15*i), 0), waitlist.Stats{}).Peers[1].State)
	}
}

func TestHung_AFarPeerDoesNotStaySilentOnceTheOthersAreFastAgain(t *testing.T) {
	near := seam.Totals{Requests: 1e6, Successes: 1e6, SuccessTime: 1000, Latency: time.Millisecond}
	far := seam.Totals{Requests: 1000, Successes: 1000, SuccessTime: 30, Latency: 30 * time.Millisecond}
	m := NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, seam.Hedges{}, near, near, far) }
	m.Check(time.Unix(0, 0), waitlist.Stats{})
	for i, canceledAfter := range []float64{0.025, 0.001} {
		near.Successes, near.SuccessTime, far.Requests = near.Successes+150, near.SuccessTime+0.15, far.Requests+150
		far.Canceled, far.Streak, far.StreakTime = far.Canceled+150, far.Streak+150, far.StreakTime+150*canceledAfter
		require.Equal(t, i == 0, m.Check(time.Unix(int64(100+15*i), 0), waitlist.Stats{}).Peers[2].State == Silent)
	}
}

// silentPeer returns the totals of one of three peers, which was found silent at second 15, and a check of its state.
func silentPeer(t *testing.T) (peer *seam.Totals, check func(second int64) State) {
	healthy := seam.Totals{Requests: 1e6, Successes: 1e6, SuccessTime: 1000, Latency: time.Millisecond}
	totals, m := healthy, NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, seam.Hedges{}, totals, healthy, healthy) }
	check = func(second int64) State { return m.Check(time.Unix(second, 0), waitlist.Stats{}).Peers[0].State }
	check(0)
	totals.Canceled, totals.Streak, totals.StreakTime = 100, 100, 1
	require.Equal(t, Silent, check(15))
	return &totals, check
}

func TestHung_EndsWithManySuccessesAlthoughScansInflateTheirMean(t *testing.T) {
	peer, check := silentPeer(t)
	peer.Successes, peer.SuccessTime, peer.Streak, peer.StreakTime = peer.Successes+1000, peer.SuccessTime+20, 0, 0
	require.Equal(t, OK, check(30))
}

func TestHung_OutlastsABurstOfSlowSuccesses(t *testing.T) {
	peer, check := silentPeer(t)
	peer.Successes, peer.SuccessTime, peer.Latency, peer.Streak, peer.StreakTime = peer.Successes+25, peer.SuccessTime+1.5, 50*time.Millisecond, 0, 0
	require.Equal(t, Slow, check(30))
	peer.Requests, peer.Canceled, peer.Streak, peer.StreakTime = peer.Requests+100, 200, 100, 1
	require.Equal(t, Silent, check(100), "the slow sample has expired")
}

func TestFailing_AStreakCountsAcrossChecks(t *testing.T) {
	peer := seam.Totals{Requests: 500, Successes: 500}
	m := NewMonitor[int](nil)
	m.read = func(r *Report) { readTotals(r, seam.Hedges{}, peer) }
	for second, want := range []State{OK, Failing} {
		peer.Failures, peer.FailureStreak = peer.Failures+4, peer.FailureStreak+4
		require.Equal(t, want, m.Check(time.Unix(int64(second), 0), waitlist.Stats{}).Peers[0].State)
	}
}

func readTotals(r *Report, hedges seam.Hedges, peers ...seam.Totals) {
	r.Group, r.Hedges, r.Peers = true, hedges, make([]Peer, len(peers))
	for i, totals := range peers {
		r.Peers[i].Peer, r.Peers[i].Traffic = waitlist.PeerID(i), &Traffic{Record: seam.Peer{Totals: totals}}
		r.Peers[i].Answers = totals.Successes + totals.Canceled
	}
}
