package health

import (
	"io"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// node has a list and a log, on one clock.
type node struct {
	t      *testing.T
	clock  *waitlist.FakeClock
	writes *waitlist.WaitingList[int]
	log    *waitlist.WatermarkList[int64]
	keys   int
}

func newNode(t *testing.T, start int64, q waitlist.Quorum) *node {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	n := &node{
		t: t, clock: clock, writes: waitlist.New[int](waitlist.Options{Clock: clock, TrackPeers: true, Shards: 4}),
		log: waitlist.NewWatermarkList(start, waitlist.Options{Clock: clock}),
	}
	_, err := n.log.SetQuorum(q, nil)
	require.NoError(t, err)
	return n
}

func (n *node) at(second int64) { n.clock.Advance(time.Unix(second, 0).Sub(n.clock.Now())) }

// write makes a request for each letter, which 1 acks and 2 acks (a), fails (f), blames (b), skips (s) or loses (-).
// With k, 2 acks a changed key.
func (n *node) write(responses string) {
	for _, response := range responses {
		n.keys++
		require.NoError(n.t, n.writes.Add(n.keys, waitlist.AtLeast(1, 1, 2), func(waitlist.Outcome[int]) {}))
		switch n.writes.Ack(n.keys, 1); response {
		case 'a':
			n.writes.Ack(n.keys, 2)
		case 'k':
			n.writes.Ack(-n.keys, 2)
		case 'f':
			n.writes.Nack(n.keys, 2, io.EOF)
		case 'b':
			n.writes.NackAs(n.keys, 2, io.EOF, 1)
		case 's':
			n.writes.NackAs(n.keys, 2, nil, 1)
		}
	}
}

// The forwarders are wrappers that hide what their lists keep.
type (
	forwarder    struct{ peerHealth }
	peerHealth   interface{ PeerHealth() []waitlist.PeerHealth }
	oldForwarder struct{ peers }
	peers        interface{ Peers() []waitlist.PeerStatus }
	logForwarder struct{ replicatedLog[int64] }
)

func reportOf(m *Monitor, now time.Time, stats waitlist.Stats) *Report {
	r := new(Report)
	m.Check(r, now, stats)
	return r
}

func (n *node) check(m *Monitor) *Report { return reportOf(m, n.clock.Now(), waitlist.Stats{}) }

func TestStates_OfAWaitingList(t *testing.T) {
	x := strings.Repeat
	for name, steps := range map[string][]struct {
		second    int64
		responses string
		want      State
	}{
		"dead from the start":     {{0, x("-", 50), OK}, {9, "", OK}, {10, "", Silent}},
		"dies after a long life":  {{0, x("a", 5000), OK}, {5, x("-", 50), OK}, {15, "-", Silent}},
		"dies under thin load":    {{0, "aaaaa", OK}, {40, "-", OK}, {50, "", Silent}, {140, "", Silent}},
		"dies late in a burst":    {{0, x("a", 150) + x("-", 50), OK}, {10, "", Silent}, {11, x("a", 50), OK}},
		"silent, then abandoned":  {{0, "-", OK}, {119, "", Silent}, {120, "", OK}},
		"recovers":                {{0, x("-", 500), OK}, {10, x("a", 10), Silent}, {20, "", OK}},
		"lossy, then idle":        {{0, x("aaaaaaaaa-", 100), OK}, {10, "", OK}},
		"lossy under load":        {{0, x("aaaaaaaaa-", 10), OK}, {5, x("aaaaaaaaa-", 10), OK}, {10, x("aaaaaaaaa-", 10), OK}},
		"too few failures":        {{0, "ffff", OK}, {4, "f", Failing}},
		"fails under thin load":   {{0, "f", OK}, {40, "f", OK}, {80, "f", OK}, {120, "f", OK}, {160, "f", Failing}},
		"fails, rarely called":    {{0, "a", OK}, {100, "f", OK}, {200, "f", OK}, {300, "f", OK}, {400, "f", OK}, {500, "f", Failing}, {600, "a", OK}},
		"fails after a long life": {{0, x("a", 5000), OK}, {40, x("aaaaf", 10), Failing}},
		"stops failing":           {{0, x("f", 1000), Failing}, {30, x("a", 50), Failing}, {31, "", OK}},
		"recovers between runs":   {{0, x("f", 20), Failing}, {100, x("a", 20), OK}},
		"fails, then abandoned":   {{0, x("f", 50), Failing}, {119, "", Failing}, {120, "", OK}, {121, "a", OK}},
		"alone blames requests":   {{0, x("ab", 25), Failing}},
		"blames a few more":       {{0, x("aaaaaaaaab", 25), OK}},
		"acks a changed key":      {{0, x("k", 50), OK}, {10, "", OK}},
		"is never sent anything":  {{0, x("s", 50), OK}, {10, "", OK}},
	} {
		n := newNode(t, 0, waitlist.External())
		monitors := []*Monitor{NewMonitor[int](n.writes), NewMonitor[int](struct{ *waitlist.WaitingList[int] }{n.writes})}
		if !strings.Contains(name, "blames") { // PeerHealth does not count those
			monitors = append(monitors, NewMonitor[int](forwarder{n.writes}))
		}
		if strings.HasPrefix(name, "d") { // Peers shows only who is dead
			monitors = append(monitors, NewMonitor[int](oldForwarder{n.writes}))
		}
		for i, s := range steps {
			n.at(s.second)
			n.write(s.responses)
			for j, m := range monitors {
				peers := n.check(m).Peers
				require.Equal(t, []State{OK, s.want}, []State{peers[0].State, peers[1].State}, "%s, step %d, monitor %d", name, i, j)
			}
		}
	}
}

func TestStates_PeerUpStartsAfresh(t *testing.T) {
	n := newNode(t, 0, waitlist.External())
	m := NewMonitor[int](n.writes)
	n.write("fffff")
	n.at(5)
	n.write("f")
	n.writes.PeerDown(2, nil)
	require.Equal(t, Down, n.check(m).Peers[1].State)
	n.writes.PeerUp(2)
	n.write("ffffaaaaaa") // the totals are back above what they were
	require.EqualValues(t, 10, n.check(m).Peers[1].Recent.Completed())
	require.Equal(t, OK, n.check(m).Peers[1].State)
}

func TestStates_NoRequestIsLostWhileBucketsCloseUnderReaders(t *testing.T) {
	n := newNode(t, 0, waitlist.External())
	m := NewMonitor[int](n.writes)
	n.write("a")
	const workers, each = 4, 200
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range each {
				key := -1 - w*each - i
				assert.NoError(t, n.writes.Add(key, waitlist.All(1, 2), func(waitlist.Outcome[int]) {}))
				n.writes.Ack(key, 1)
				n.writes.Ack(key, 2)
				if n.clock.Advance(25 * time.Millisecond); i%10 == 0 {
					n.writes.PeerDown(3, nil)
					n.check(m)
					n.writes.PeerUp(3)
				}
			}
		})
	}
	wg.Wait()
	for _, p := range n.check(m).Peers {
		require.Equal(t, OK, p.State)
		require.EqualValues(t, 1+workers*each, p.Recent.Completed())
	}
}

func TestLag(t *testing.T) {
	for name, steps := range map[string][]struct {
		second, head, match int64
		want                State
	}{
		"always last":           {{0, 0, 0, OK}, {6, 1e6, 0, OK}, {12, 2e6, 1e6, OK}, {18, 3e6, 2e6, OK}},
		"dead":                  {{0, 50_200, 502, OK}, {7, 50_200, 502, Lagging}, {86_400, 50_200, 502, Lagging}},
		"stops one short":       {{0, 10, 9, OK}, {7, 10, 9, Lagging}, {7, 10, 10, OK}},
		"after a quiet day":     {{0, 10, 10, OK}, {86_400, 11, 10, OK}},
		"moves, but far behind": {{0, 900, 100, OK}, {8, 1000, 200, Lagging}, {10, 1100, 300, Lagging}, {12, 1200, 1190, OK}},
		"negative indexes":      {{0, 5, -5, OK}, {7, 5, -5, Lagging}},
	} {
		n := newNode(t, math.MinInt64, waitlist.All(1, 2)) // the watermark stays with the slow member
		monitors := []*Monitor{NewMonitor[int64](n.log), NewMonitor[int64](logForwarder{n.log})}
		for i, s := range steps {
			n.at(s.second)
			n.log.Ack(s.head, 1)
			n.log.Ack(s.match, 2)
			for j, m := range monitors {
				peers := n.check(m).Peers
				require.Equal(t, []State{OK, s.want}, []State{peers[0].State, peers[1].State}, "%s, step %d, monitor %d", name, i, j)
				require.EqualValues(t, s.head-s.match, peers[1].Behind)
			}
		}
	}
}

func TestLag_GracePeriodRestartsAfterANewTermOrATruncation(t *testing.T) {
	n := newNode(t, 100, waitlist.All(1, 2))
	m := NewMonitor[int64](n.log)
	state := func(second int64) State {
		n.at(second)
		return n.check(m).Peers[1].State
	}
	n.log.Ack(500, 9)
	require.Equal(t, OK, state(10), "no member has acked, so nothing is known to be due")
	n.log.Ack(200, 1)
	n.log.Ack(200, 2)
	n.at(20)
	n.log.BeginTerm(201)
	n.log.Ack(210, 1)
	require.Equal(t, []State{OK, Lagging}, []State{state(26), state(27)})

	n.log.Ack(205, 2)
	_, err := n.log.Truncate(206, nil)
	require.NoError(t, err)
	n.log.Ack(208, 1)
	require.Equal(t, []State{OK, Lagging}, []State{state(33), state(34)})

	n.log.Appended(208)
	n.log.Appended(206) // cuts the tail too
	n.log.Appended(207)
	n.log.Ack(207, 1)
	require.Equal(t, []State{OK, Lagging}, []State{state(40), state(41)})
}

// Each scene runs for a minute, on a log that starts at index 100 with a quorum of one of the
// standbys 2 and 3. Its function is called once a second, with the next index.
func TestLag_BehindALeaderThatIsNotAMember(t *testing.T) {
	type log = *waitlist.WatermarkList[int64]
	replicate := func(l log, appended, acked int64) {
		l.Appended(appended)
		l.Ack(acked, 2)
		l.Ack(acked, 3)
	}
	setQuorum := func(l log, q waitlist.Quorum) {
		_, err := l.SetQuorum(q, nil)
		require.NoError(t, err)
	}
	for name, c := range map[string]struct {
		lagFrom, lagUntil int64 // the seconds in which all members lag
		step              func(l log, next int64)
	}{
		"all stall":            {18, 61, func(l log, next int64) { replicate(l, next, min(next, 110)) }},
		"all crawl":            {8, 61, func(l log, next int64) { replicate(l, next, 90+next/10) }},
		"none ever acks":       {9, 61, func(l log, next int64) { l.Appended(next) }},
		"stuck on an old tail": {8, 61, func(l log, _ int64) { replicate(l, 150, 120) }},
		"all stall, and then catch up": {8, 30, func(l log, next int64) {
			replicate(l, next, 100)
			if next >= 130 {
				replicate(l, next, next)
			}
		}},

		"idle":                   {step: func(l log, _ int64) { replicate(l, 101, 101) }},
		"idle, with an old tail": {step: func(l log, _ int64) { l.Appended(150) }},
		"commits by Advance":     {step: func(l log, next int64) { l.Appended(next); l.Advance(next) }},
		"a learner far behind":   {step: func(l log, next int64) { replicate(l, next, next); l.Ack(100, 4) }},
		"a lone replica": {step: func(l log, next int64) {
			setQuorum(l, waitlist.All(2))
			replicate(l, next, next-1)
		}},
		"the leader syncs for 5 s, and a standby trails by 5 s more": {step: func(l log, next int64) {
			l.Appended(next)
			l.Ack(max(100, next-5), 2)
			l.Ack(max(100, next-10), 3)
		}},
		"a new term that stays idle": {step: func(l log, next int64) {
			if next < 105 {
				replicate(l, next, 100)
			} else if next == 105 {
				l.BeginTerm(105)
				l.Appended(104)
			}
		}},
		"the leader steps down": {step: func(l log, next int64) {
			if next < 105 {
				replicate(l, next, 100)
			} else {
				require.NoError(t, l.Close())
			}
		}},
		"a truncation": {step: func(l log, next int64) {
			if next < 105 {
				replicate(l, next, 100)
			} else if next == 105 {
				_, err := l.Truncate(101, nil)
				require.NoError(t, err)
			}
		}},
	} {
		n := newNode(t, 100, waitlist.AtLeast(1, 2, 3))
		m := NewMonitor[int64](n.log)
		for second := int64(1); second <= 60; second++ {
			n.at(second)
			c.step(n.log, 100+second)
			want := OK
			if c.lagFrom <= second && second < c.lagUntil {
				want = Lagging
			}
			peers := n.check(m).Peers
			require.NotEmpty(t, peers)
			for _, p := range peers {
				require.Equal(t, want, p.State, "%s: peer %d in second %d", name, p.Peer, second)
				require.Equal(t, want == Lagging, p.BehindLeader, "%s: peer %d in second %d", name, p.Peer, second)
			}
		}
	}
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
		n := newNode(t, 0, c.quorum)
		m := NewMonitor[int64](n.log)
		for peer := range c.healthy {
			n.log.Ack(5000, peer+1)
		}
		n.at(10)
		require.Equal(t, c.want, n.check(m).Risk(), "%v with %d healthy", c.quorum, c.healthy)
	}
}

// An evaluation of the quorum for each member would allocate over 2 KB for each member.
func TestRisk_OfAWideQuorumTakesLinearMemory(t *testing.T) {
	members := make([]waitlist.PeerID, 10_000)
	for i := range members {
		members[i] = waitlist.PeerID(i + 1)
	}
	for healthy, want := range map[int]Risk{9999: Safe, 9500: AtRisk, 9499: Stalled} {
		n := newNode(t, 0, waitlist.AtLeast(9500, members...))
		m := NewMonitor[int64](n.log)
		for _, peer := range members[:healthy] {
			n.log.Ack(5000, peer)
		}
		n.at(10)
		report := n.check(m)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		risk := report.Risk()
		runtime.ReadMemStats(&after)
		require.Equal(t, want, risk, "%d healthy", healthy)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(200*len(members)))
	}
}

func TestWorstFirst(t *testing.T) {
	ranked := []Severity{
		{Failures: 0.9},
		{Oldest: 2 * time.Second, Unhealthy: 1},
		{Oldest: time.Minute},
		{Unhealthy: 1, behind: 5000},
		{Unhealthy: 1, behind: 5, Oldest: time.Millisecond},
		{Oldest: time.Millisecond},
		{},
	}
	for i := 1; i < len(ranked); i++ {
		require.Negative(t, WorstFirst(ranked[i-1], ranked[i]), i)
	}
}
