package health

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

type onePeer struct{ waitlist.PeerStatus }

func (p *onePeer) Peers() []waitlist.PeerStatus { return []waitlist.PeerStatus{p.PeerStatus} }

// step is a check at some second: of requests and responses, or of head and match.
type step struct {
	second, due, done int64
	want              State
}

func TestSilence(t *testing.T) {
	for name, steps := range map[string][]step{
		"always last":            {{0, 0, 0, OK}, {2, 1000, 900, OK}, {4, 2000, 1900, OK}, {6, 2000, 2000, OK}},
		"dead at the first look": {{0, 20_000, 1000, Silent}, {0, 20_000, 1000, Silent}},
		"dies after a long life": {{0, 1e9, 1e9 - 500, OK}, {2, 1e9 + 50, 1e9 - 500, Silent}},
		"little traffic":         {{0, 5, 5, OK}, {2, 6, 5, OK}, {2, 6, 5, OK}, {4, 6, 5, Silent}, {99, 6, 5, Silent}},
		"always one in flight":   {{0, 1, 0, OK}, {2, 2, 1, OK}, {4, 3, 2, OK}},
		"recovers":               {{0, 500, 0, Silent}, {2, 510, 10, OK}, {4, 510, 10, OK}},
		"lossy, then idle":       {{0, 1000, 990, OK}, {2, 1000, 990, OK}, {4, 1000, 990, OK}},
		"lossy under load":       {{0, 1000, 900, OK}, {2, 2000, 1800, OK}, {4, 3000, 2700, OK}},
		"dead for a minute":      {{0, 0, 0, OK}, {86_400, 864_000, 863_400, Silent}},
		"last for a day":         {{0, 0, 0, OK}, {86_400, 864e5, 864e5 - 200, OK}, {86_402, 864e5, 864e5, OK}},
		"dies, then load stops":  {{0, 0, 0, OK}, {2, 1000, 900, OK}, {4, 1000, 900, Silent}, {6, 1001, 901, OK}},
		"dies late in a burst":   {{0, 0, 0, OK}, {2, 20_000, 15_000, Silent}},
		"recovers, load stops":   {{0, 500, 0, Silent}, {2, 1000, 400, OK}, {4, 1000, 400, OK}},
		"totals reset":           {{0, 500, 0, Silent}, {2, 1, 0, OK}},
		"clock set back":         {{99, 500, 500, OK}, {0, 501, 500, OK}, {2, 501, 500, Silent}},
	} {
		list := new(onePeer)
		m := NewMonitor[int](list)
		for i, s := range steps {
			list.Requests, list.Answers = uint64(s.due), uint64(s.done)
			require.Equal(t, s.want, m.Check(time.Unix(s.second, 0), waitlist.Stats{}).Peers[0].State, "%s, step %d", name, i)
		}
	}
}

func TestSilence_ABurstThatIsStillParkedGetsItsGrace(t *testing.T) {
	list := &onePeer{waitlist.PeerStatus{Requests: 500}}
	m := NewMonitor[int](list)
	state := func(second int64) State {
		return m.Check(time.Unix(second, 0), waitlist.Stats{Parked: 500}).Peers[0].State
	}
	require.Equal(t, OK, state(0))
	require.Equal(t, Silent, state(1))
	list.Down = errors.New("reset")
	require.Equal(t, Down, state(1))
}

func newLog(t *testing.T, start int64, q waitlist.Quorum) (*waitlist.WatermarkList[int64], func(second int64) *Report) {
	log := waitlist.NewWatermarkList(start, waitlist.Options{})
	_, err := log.SetQuorum(q, nil)
	require.NoError(t, err)
	m := NewMonitor[int64](log)
	return log, func(second int64) *Report { return m.Check(time.Unix(second, 0), log.Stats()) }
}

func TestLag(t *testing.T) {
	for name, steps := range map[string][]step{
		"always last":            {{0, 0, 0, OK}, {2, 1e6, 9e5, OK}, {2, 1e6, 9e5, OK}, {4, 2e6, 19e5, OK}},
		"dead at the first look": {{0, 50_200, 502, Lagging}, {0, 50_200, 502, Lagging}},
		"dead for a minute":      {{0, 0, 0, OK}, {86_400, 86_400_000, 86_340_000, Lagging}},
		"stops one short":        {{0, 10, 9, OK}, {2, 10, 9, Lagging}, {2, 10, 10, OK}},
		"moves, but far behind":  {{0, 900, 100, OK}, {2, 1000, 200, Lagging}, {4, 1100, 300, Lagging}, {6, 1200, 1190, OK}},
		"negative indexes":       {{0, 5, -5, OK}, {2, 5, -5, Lagging}},
	} {
		log, check := newLog(t, math.MinInt64, waitlist.All(1, 2)) // the watermark stays with the slow member
		for i, s := range steps {
			log.Ack(s.due, 1)
			log.Ack(s.done, 2)
			peers := check(s.second).Peers
			require.Equal(t, []State{OK, s.want}, []State{peers[0].State, peers[1].State}, "%s, step %d", name, i)
			require.EqualValues(t, s.due-s.done, peers[1].Behind)
		}
	}
}

func TestLag_ANewTermGetsItsGrace(t *testing.T) {
	log, check := newLog(t, 1e6, waitlist.All(1, 2))
	check(0)
	require.Zero(t, check(5).Severity(0).Unhealthy, "nobody has acked, so nothing is known to be due")
	log.Ack(2e6, 1)
	log.Ack(2e6, 2)
	check(10)
	log.BeginTerm(2e6 + 1)
	log.Ack(2e6+1, 1)
	require.Equal(t, OK, check(15).Peers[1].State)
	require.True(t, check(20).Peers[1].Confirmed)
}

func TestRisk(t *testing.T) {
	for _, c := range []struct {
		quorum  waitlist.Quorum
		healthy waitlist.PeerID // the peers up to this one keep up
		want    Risk
	}{
		{waitlist.External(), 0, Safe},
		{waitlist.Majority(1, 2, 3), 3, Safe},
		{waitlist.Majority(1, 2, 3), 2, AtRisk},
		{waitlist.Majority(1, 2, 3), 1, Stalled},
		{waitlist.Majority(1, 2, 3, 4, 5), 4, Safe},
		{waitlist.All(1, 2), 2, AtRisk},
		{waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.AtLeast(1, 4, 5)), 4, AtRisk},
		{waitlist.Weighted(2, map[waitlist.PeerID]uint64{1: 1, 2: 1, 3: 1, 4: 0}), 3, Safe},
	} {
		log, check := newLog(t, 0, c.quorum)
		for peer := range c.healthy {
			log.Ack(5000, peer+1)
		}
		require.Equal(t, c.want, check(0).Risk(), "%v with %d healthy", c.quorum, c.healthy)
	}
}

func TestWorstFirst(t *testing.T) {
	ranked := []Severity{
		{Oldest: 2 * time.Second, Unhealthy: 1},
		{Oldest: time.Minute},
		{Failures: 0.9},
		{Unhealthy: 1, behind: 5000},
		{Unhealthy: 1, behind: 5, Oldest: time.Millisecond},
		{Oldest: time.Millisecond},
		{},
	}
	for i := 1; i < len(ranked); i++ {
		require.Negative(t, WorstFirst(ranked[i-1], ranked[i]), i)
	}
}
