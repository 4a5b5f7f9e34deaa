package waitlistprom_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// One run of promtool judges many scenes, each as a list of its own. A failure names the list.
func TestRepair_EndsTheSilenceAndThePage_AndNoAlertBeginsLate(t *testing.T) {
	traffic := []cluster{
		{list: "otherwise idle", gaps: [3]int{0, 500, 0}},
		{list: "only at first", gaps: [3]int{0, 500, 0}, unready: 3 * time.Second},
		{list: "none afterwards", gaps: [3]int{1000, 1000, 0}},
		{list: "rare afterwards", gaps: [3]int{0, 500, 70_000}},
		{list: "rare", gaps: [3]int{29_000, 29_000, 29_000}},
		{list: "steady", gaps: [3]int{1000, 1000, 1000}},
		{list: "high", gaps: [3]int{1000, 20, 100}},
	}
	lengths := []time.Duration{15, 10, 30, 45, 70, 160, 250, 330} // in seconds
	traffic, lengths = traffic[:quick.Sized(len(traffic), 2)], lengths[:quick.Sized(len(lengths), 1)]
	for i, seconds := range lengths {
		t.Run(fmt.Sprintf("%d s", seconds), func(t *testing.T) {
			t.Parallel()
			length := seconds * time.Second
			start := time.Minute + time.Duration(2*i+1)*time.Second // in each phase of the scrapes
			var c cluster
			var input []object
			for j, calls := range traffic {
				for _, f := range []fault{killed, frozen, hanging, nacking} {
					c = calls
					c.fault, c.length, c.earlier = f, length, faultEnds-start-length
					c.replicas, c.fast = 3, true
					switch (i + j + int(f)) % 4 { // these take turns, since all pairs would take minutes
					case 0, 1:
						c.dead, c.tracked, c.timeout = 2, true, time.Second
					case 2:
						c.dead, c.tracked, c.timeout = 2, false, 10*time.Second
					case 3:
						c.dead, c.tracked, c.timeout = 1, true, 10*time.Second
					}
					if length > 4*time.Minute && (i+j)%2 == 0 {
						c.crashLoop = 100 * time.Second
					}
					c.list = fmt.Sprintf("%v, %d peers, calls: %s, TrackPeers: %v", f, c.dead, c.list, c.tracked)
					input = append(input, c.play(t)...)
				}
			}
			r := repair{c.repair(), c.end()}
			faults := []string{
				r.since(soon, `waitlist_peer_state{state="silent", list!~"hanging.*"}`),
				r.since(time.Minute, `waitlist_peer_state{state="silent"}`), // only a call could show that a hang is over
			}
			if length <= 30*time.Second {
				faults = append(faults, r.since(-length, firing))
			}
			r.expectTimelyAlerts(t, input, faults...)
		})
	}
}

// The peers of a group have no connections, so their states outlast a repair until enough calls
// have followed. The lengths end a fault shortly before each alert would begin.
func TestRepair_OfAGroupEndsThePage_AndNoAlertBeginsLate(t *testing.T) {
	kinds := []incident{
		{list: "two hang", fault: hangs("bc")},
		{list: "one crashes", fault: crashes("c")},
		{list: "one hangs", fault: hangs("c")},
		{list: "two hang, and one is enough", always: needs(1), fault: hangs("bc")},
		{list: "c stays hung, and b returns", always: hangs("c"), fault: hangs("b")},
		{list: "one hangs and is canceled", always: canceling, fault: hangs("c")},
		{list: "two crash", fault: crashes("bc")},
		{list: "one fails a third", fault: every(3, crashes("c"))},
		{list: "one is full", fault: responds("c", 0, errFull)},
		// No counter shows these errors, and only steady calls soon end the peer's state.
		{list: "one is full, and responds last", fault: responds("c", 5*ms, errFull), gap: time.Second},
		{list: "two are full", fault: responds("bc", 0, errFull)},
		{list: "one is slow", fault: delays("c", 60*ms)},
		{list: "a needed one drops a third", always: needs(3), fault: every(3, hangs("c")), untracked: true},
		{list: "a third are aborted", fault: every(3, responds("c", 0, errFatal))},
		{list: "a third are rejected", fault: every(3, needs(4))},
		{list: "one crashes in a longpoll", fault: crashes("c")},
		{list: "one flaps", fault: func(r *read) { r.down = r.at/(25*time.Second)%2 == 0 }},
	}
	traffic := []struct {
		name  string
		gap   time.Duration
		stops bool // at the repair
	}{
		{"none afterwards", time.Second, true},
		{"steady", time.Second, false},
		{"thin", 11 * time.Second, false},
		{"rare", 41 * time.Second, false},
		{"very rare", 97 * time.Second, false},
	}
	lengths := []time.Duration{200, 20, 70, 110, 160, 270, 330, 400, 520} // in seconds
	kinds, lengths = kinds[:quick.Sized(len(kinds), 3)], lengths[:quick.Sized(len(lengths), 1)]
	for i, seconds := range lengths {
		t.Run(fmt.Sprintf("%d s", seconds), func(t *testing.T) {
			t.Parallel()
			start := 3*time.Minute + time.Duration(5*i%15+1)*time.Second // in each phase of the scrapes
			var in incident
			var input []object
			for j, kind := range kinds {
				calls := traffic[(i+j)%len(traffic)] // these take turns, since all pairs would take minutes
				in = kind
				in.list += ", calls: " + calls.name
				in.start, in.length, in.gap, in.stops = start, seconds*time.Second, cmp.Or(in.gap, calls.gap), calls.stops
				in = in.withDefaults()
				input = append(input, in.play(t)...)
			}
			repair{in.repair(), in.end()}.expectTimelyAlerts(t, input)
		})
	}
}

const (
	firing = `ALERTS{alertstate="firing"}`
	begins = firing + " unless " + firing + " offset 15s"
	soon   = 45 * time.Second
)

// A repair is when the faults of some scenes have ended, and when those scenes end.
type repair struct{ at, sceneEnds time.Duration }

// since selects the series that are 1 at any time from so long after the repair.
func (r repair) since(d time.Duration, expr string) string {
	return fmt.Sprintf("max_over_time((%s)[%.0fs:%v]) == 1", expr, (r.sceneEnds - r.at - d).Seconds(), scrapeEvery)
}

// expectTimelyAlerts checks that no alert begins late, that each page ends, and that the further
// queries select nothing.
func (r repair) expectTimelyAlerts(t *testing.T, input []object, further ...string) {
	var queries []object
	for _, expr := range append(further,
		r.since(soon, begins+` unless ALERTS{list=~"c stays.*", peer="c"}`), // that peer is not repaired
		r.since(3*time.Minute, `ALERTS{alertstate="firing", severity="critical"}`)) {
		queries = append(queries, query(r.sceneEnds, expr, nil))
	}
	expectAll(t, input, scrapeEvery, scrapeEvery, queries...)
}

// A peer is silent about 4 seconds after its death, and 11 seconds after it has left a request
// without a response. The alerts wait for a minute from the next scrape, which here comes 14
// seconds into the fault.
func TestLostPeers_AlertWithin75Seconds_AndPageOnce(t *testing.T) {
	quick.Long(t)
	const named = `count by (alertname, peer) (` + firing + `)`
	const timeouts = "RequestsTimeOut PeerSilent:2 PeerSilent:3"
	for name, s := range map[string]struct {
		cluster
		fired string
	}{
		"one is killed":                    {cluster{dead: 1, rate: 1}, "PeerSilent:3"},
		"one is killed, without traffic":   {cluster{dead: 1}, "PeerSilent:3"},
		"one is frozen":                    {cluster{dead: 1, rate: 1, fault: frozen}, "PeerSilent:3"},
		"one hangs":                        {cluster{dead: 1, rate: 1, fault: hanging}, "PeerSilent:3"},
		"two are killed":                   {cluster{dead: 2, rate: 1}, timeouts},
		"two are killed, without traffic":  {cluster{dead: 2}, "MostPeersLost"},
		"two are killed, and traffic ends": {cluster{dead: 2, rate: 1, unready: 15 * time.Second}, "MostPeersLost"},
		"two are frozen, and traffic ends": {cluster{dead: 2, rate: 1, unready: 15 * time.Second, fault: frozen}, "MostPeersLost"},
		"two hang, at a call in 10 s":      {cluster{dead: 2, gaps: [3]int{0, 10_000, 10_000}, fault: hanging}, timeouts},
		"two hang, at a call in 50 s":      {cluster{dead: 2, gaps: [3]int{0, 50_000, 50_000}, fault: hanging}, "MostPeersLost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := s.cluster
			c.replicas, c.tracked, c.length, c.earlier = 3, true, 3*time.Minute, 8*time.Minute+6*time.Second
			queries := []object{query(c.end(), everFired, alerts(s.fired))}
			for at := c.start() + 75*time.Second; at <= c.repair(); at += scrapeEvery {
				queries = append(queries, query(at, named, alerts(s.fired)))
			}
			expectAll(t, c.play(t), scrapeEvery, scrapeEvery, queries...)
		})
	}
}

// Each burst is over before an alert has waited for a minute, so only its return shows the outage.
func TestOutage_PagesIfItComesInBursts(t *testing.T) {
	quick.Long(t)
	const critical = `ALERTS{alertstate="firing", severity="critical"}`
	crash := responds("bc", 0, errOutage)
	// batch makes calls for 15 seconds in each period.
	batch := func(period int) effect { return func(r *read) { r.skip = r.n%period >= 15 } }
	for name, s := range map[string]struct {
		incident
		page string
	}{
		"two crash, with a batch every 3 minutes": {incident{always: batch(180), fault: crash}, "Unreachable"},
		"two hang, with a batch every 4 minutes":  {incident{always: batch(240), fault: hangs("bc")}, "RequestsTimeOut"},
		"two crash, with a batch every 6 minutes": {incident{always: batch(360), fault: crash, length: 11 * time.Minute}, "Unreachable"},
		"two crash for 15 s in every 150": {incident{fault: func(r *read) {
			if r.n%150 < 15 {
				crash(r)
			}
		}}, "Unreachable"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := s.incident
			in.start, in.length, in.evaluation = 2*time.Minute, cmp.Or(in.length, 7*time.Minute), 15*time.Second
			in = in.withDefaults()
			expectAll(t, in.play(t), in.scrape, in.evaluation,
				query(in.repair(), "count by (alertname) (max_over_time("+critical+"[1d]))", alerts(s.page)),
				query(in.repair()+10*time.Minute, "max_over_time("+critical+"[7m])", nil))
		})
	}
}

func TestOutage_ThatIsOverDoesNotAlertForOtherErrors(t *testing.T) {
	crash, slow := responds("bc", 0, errOutage), delays("abc", 40*ms)
	for name, in := range map[string]incident{
		"some keys are not found":  {always: every(10, responds("abc", ms, errNotFound)), fault: crash},
		"a few calls are nacked":   {always: every(300, crash), fault: crash},
		"a few callers give up":    {always: all(slow, every(300, impatient)), fault: hangs("bc")},
		"a few calls are rejected": {always: every(300, needs(4)), fault: needs(4)},
		"a peer fails a few calls": {always: every(100, responds("c", 0, errOutage)), fault: responds("c", 0, errOutage), gap: time.Second, length: 200 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			quick.Long(t, "a_few_calls_are_nacked")
			t.Parallel()
			in.start, in.length, in.gap = 2*time.Minute+7*time.Second, cmp.Or(in.length, 20*time.Second), cmp.Or(in.gap, 100*ms)
			in = in.withDefaults()
			expectAll(t, in.play(t), scrapeEvery, scrapeEvery, query(in.end(), everFired, nil))
		})
	}
}

// An alert begins only just after a failed call, but must not end in the pause before the next.
func TestLastingFault_AlertsOnceUnderRareCalls(t *testing.T) {
	quick.Long(t)
	crash := responds("c", 0, errOutage)
	var input, want []object
	var in incident
	for _, s := range []struct {
		incident
		fired string
	}{
		{incident{list: "one hangs", fault: hangs("c")}, "PeerSilent"},
		{incident{list: "two hang", fault: hangs("bc"), always: needs(1)}, "MostPeersLost"},
		{incident{list: "one crashes", fault: crash}, "PeerFailing"},
		{incident{list: "one crashes in a longpoll", fault: crash}, "PeerNacks"},
		{incident{list: "one is slow", fault: delays("c", 60*ms)}, "PeerSlow"},
		{incident{list: "drops", always: needs(3), fault: every(3, hangs("c")), untracked: true}, "PeerMissing RequestsTimeOut"},
		{incident{list: "aborts", fault: every(3, responds("c", 0, errFatal))}, "RequestsFail"},
		{incident{list: "rejections", fault: every(3, needs(4))}, "RefusesRequests"},
	} {
		in = s.incident
		in.start, in.length, in.gap = 4*time.Minute, 16*time.Minute, 41*time.Second
		in = in.withDefaults()
		input = append(input, in.play(t)...)
		for name := range strings.FieldsSeq(s.fired) {
			want = append(want, object{"labels": fmt.Sprintf(`{alertname="Waitlist%s", list=%q}`, name, in.list), "value": 1})
		}
	}
	beginnings := fmt.Sprintf("sum by (alertname, list) (count_over_time((%s)[1h:%v]))", begins, scrapeEvery)
	expectAll(t, input, scrapeEvery, scrapeEvery, query(in.repair(), beginnings, want))
}
