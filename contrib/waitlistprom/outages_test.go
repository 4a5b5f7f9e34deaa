package waitlistprom_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// An incident is a fault in the traffic of a group. Its zero fields get the values of withDefaults.
type incident struct {
	list               string // its name, by default "writes"
	always, fault      effect
	start, length      time.Duration // of the fault
	gap, timeout       time.Duration // between calls, and of each
	scrape, evaluation time.Duration
	oneCaller          bool // who waits for each reply, so that timeouts thin the traffic
	stops              bool // no call follows the repair
	untracked          bool
}

const aftermath = 10 * time.Minute

func (in incident) withDefaults() incident {
	for field, value := range map[*time.Duration]time.Duration{
		&in.start: 6*time.Minute + 7*time.Second, &in.length: 10 * time.Minute, &in.gap: time.Second, &in.timeout: 2 * time.Second,
		&in.scrape: 15 * time.Second, &in.evaluation: time.Minute,
	} {
		if *field == 0 {
			*field = value
		}
	}
	if in.always == nil {
		in.always = all()
	}
	return in
}

func (in incident) repair() time.Duration { return in.start + in.length }
func (in incident) end() time.Duration    { return (in.repair() + aftermath).Truncate(time.Minute) }

// play returns the scrapes from the first healthy call until the end of the aftermath.
func (in incident) play(t *testing.T) (input []object) {
	synctest.Test(t, func(t *testing.T) {
		m, rng, began := waitlistprom.New(waitlistprom.Options{}), rand.New(rand.NewPCG(1, 1)), time.Now()
		g := fanout.New[string](fanout.Config{Options: m.Instrument(waitlist.Options{
			Name: cmp.Or(in.list, "writes"), Timeout: in.timeout, TrackPeers: !in.untracked, Shards: 1,
		})})
		defer g.List().Close()
		waitlistprom.Watch(m, g.List())
		var callers sync.WaitGroup
		defer callers.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		callers.Go(func() {
			time.Sleep(100 * ms) // so that no call coincides with a scrape
			down := false
			for n := 0; ctx.Err() == nil; n++ {
				r := &read{n: n, at: time.Since(began), group: g, peers: []string{"a", "b", "c"}}
				for range r.peers {
					r.responses = append(r.responses, response{after: ms + time.Duration(rng.IntN(500_000))})
				}
				r.skip = in.stops && r.at >= in.repair()
				if in.always(r); r.at >= in.start && r.at < in.repair() {
					in.fault(r)
				}
				if r.down {
					g.PeerDown("c", errOutage)
				} else if down {
					g.PeerUp("c")
				}
				down = r.down
				if in.oneCaller {
					r.call(ctx)
				} else {
					callers.Go(func() { r.call(ctx) })
				}
				time.Sleep(in.gap)
			}
		})
		input = recordScrapes(t, m, int(in.end()/in.scrape)+1, func(i int) {
			time.Sleep(time.Until(began.Add(time.Duration(i) * in.scrape)))
			synctest.Wait()
		})
	})
	return input
}

func query(at time.Duration, expr string, want []object) object {
	return object{"expr": expr, "eval_time": at.String(), "exp_samples": want}
}

// detected has a failure detector mark the peers down after the fault has affected so many calls, and up after the repair.
func detected(peers string, after int, fault effect) incident {
	var calls, last int
	return incident{
		always: func(r *read) {
			if calls > 0 && r.n > last+1 {
				for peer := range strings.SplitSeq(peers, "") {
					r.group.PeerUp(peer)
				}
				calls = 0
			}
		},
		fault: func(r *read) {
			fault(r)
			if calls, last = calls+1, r.n; calls == after {
				for peer := range strings.SplitSeq(peers, "") {
					r.group.PeerDown(peer, errOutage)
				}
			}
		},
	}
}

func TestOutage_PagesOnceAndClearsWithinThreeMinutes(t *testing.T) {
	quick.Long(t)
	const promptly = 3 * time.Minute
	const critical = `count by (alertname) (ALERTS{alertstate="firing", severity="critical"})`
	fills := func(peers string) effect { return responds(peers, ms, errFull) }
	type scene struct {
		incident
		page, peers string
	}
	scenes := map[string]scene{
		"one hangs and one crashes":       {incident{fault: all(hangs("b"), crashes("c"))}, "RequestsTimeOut", "PeerSilent:b PeerFailing:c"},
		"one hangs and one is full":       {incident{fault: all(hangs("b"), fills("c"))}, "RequestsTimeOut", "PeerSilent:b PeerFailing:c"},
		"one crashes and one is full":     {incident{fault: all(crashes("b"), fills("c"))}, "Unreachable", "PeerFailing:b PeerFailing:c"},
		"all hang":                        {incident{fault: hangs("abc")}, "RequestsTimeOut", "PeerSilent:a PeerSilent:b PeerSilent:c"},
		"two hang, without TrackPeers":    {incident{fault: hangs("bc"), untracked: true}, "RequestsTimeOut", "PeerMissing:b PeerMissing:c"},
		"two hang for a short while":      {incident{fault: hangs("bc"), length: 2*time.Minute + 30*time.Second, untracked: true}, "RequestsTimeOut", ""},
		"half the calls lose two":         {incident{fault: every(2, crashes("bc"))}, "Unreachable", "PeerFailing:b PeerFailing:c"},
		"two hang and crash in turn":      {incident{fault: all(hangs("bc"), every(3, crashes("bc")), every(2, crashes("bc")))}, "Unreachable", "PeerFailing:b PeerFailing:c"},
		"two hang and are marked down":    {detected("bc", 20, hangs("bc")), "RefusesMostRequests", "PeerDown:b PeerDown:c"},
		"two crash and are marked down":   {detected("bc", 3, crashes("bc")), "RefusesMostRequests", "PeerDown:b PeerDown:c"},
		"marked down only after the page": {detected("bc", 120, hangs("bc")), "RequestsTimeOut", "PeerDown:b PeerDown:c"},
	}
	for fault, s := range map[string]scene{
		"two hang":     {incident{fault: hangs("bc")}, "RequestsTimeOut", "PeerSilent:b PeerSilent:c"},
		"two crash":    {incident{fault: crashes("bc")}, "Unreachable", "PeerFailing:b PeerFailing:c"},
		"two are full": {incident{fault: fills("bc")}, "MostRequestsNacked", "PeerFailing:b PeerFailing:c"},
	} {
		for setting, in := range map[string]incident{
			"after an hour":             {start: time.Hour + 7*time.Second},
			"evaluated every 15 s":      {evaluation: 15 * time.Second},
			"scraped once a minute":     {scrape: time.Minute, start: 6*time.Minute + 35*time.Second},
			"evaluated between scrapes": {scrape: time.Minute, evaluation: 15 * time.Second},
			"at 10 calls a second":      {gap: 100 * ms, start: 6*time.Minute + 50*time.Second},
			"at one call in 10 s":       {gap: 10 * time.Second},
			"with a timeout of 30 s":    {timeout: 30 * time.Second},
			"one caller, who is slow":   {oneCaller: true, timeout: 10 * time.Second},
		} {
			in.fault = s.fault
			scenes[fault+", "+setting] = scene{in, s.page, s.peers}
		}
	}
	for name, s := range scenes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := s.withDefaults()
			queries := []object{query(in.start, everFired, nil), query(in.end(), everFired, alerts(s.page+" "+s.peers))}
			for at := in.start + min(promptly, in.length); at <= in.repair(); at += in.evaluation {
				queries = append(queries, query(at, critical, alerts(s.page)))
			}
			for at := in.repair() + promptly; at <= in.end(); at += in.evaluation {
				queries = append(queries, query(at, critical, nil))
			}
			expectAll(t, in.play(t), in.scrape, in.evaluation, queries...)
		})
	}
}

func TestOutage_AllDisksFullPagesLateUnlessTheErrorBlamesThePeer(t *testing.T) {
	quick.Long(t)
	const critical = `count by (alertname) (ALERTS{alertstate="firing", severity="critical"})`
	for page, s := range map[string]struct {
		err          error
		quiet, fires time.Duration
	}{
		"MostRequestsNacked": {errFull, 7 * time.Minute, 9 * time.Minute},
		"Unreachable":        {errOutage, 0, 3 * time.Minute},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			in := incident{fault: responds("abc", ms, s.err)}.withDefaults()
			expectAll(t, in.play(t), in.scrape, in.evaluation, query(in.start+s.quiet, critical, nil),
				query(in.start+s.fires, critical, alerts(page)), query(in.repair()+3*time.Minute, critical, nil))
		})
	}
}

func TestPeerWarning_IsUnbrokenWhileTheFaultChangesAndEndsAfterTheRepair(t *testing.T) {
	quick.Long(t)
	const warnings = `count by (alertname, peer) (ALERTS{alertstate="firing"})`
	hung, killed, slowed := hangs("c"), responds("c", 0, errOutage), delays("c", 60*ms)
	markedDown := func(r *read) { r.down = true }
	const minute = time.Minute
	for name, s := range map[string]struct {
		first, second effect
		change        time.Duration // from the start of the first fault; the warning fires by then
		warning       string
		clears        time.Duration // after the repair
	}{
		"hangs and is killed":           {hung, killed, 4 * minute, "PeerSilent:c", 3 * minute},
		"hangs and is marked down":      {hung, markedDown, 5 * minute, "PeerSilent:c", 3 * minute},
		"hangs and is killed in a loop": {hung, func(r *read) { []effect{killed, hung}[r.n/90%2](r) }, 5 * minute, "PeerSilent:c", 3 * minute},
		"crashes and then hangs":        {killed, hung, 7 * minute, "PeerFailing:c", 7 * minute},
		"crashes and is marked down":    {killed, markedDown, 7 * minute, "PeerFailing:c", 7 * minute},
		"flaps and stays down":          {func(r *read) { r.down = r.n/30%2 == 0 }, markedDown, 4 * minute, "PeerFlapping:c", 3 * minute},
		"slows down and hangs":          {slowed, hung, 8 * minute, "PeerSlow:c", 3 * minute},
		"slows down and is killed":      {slowed, killed, 8 * minute, "PeerSlow:c", 3 * minute},
		"is marked up while it hangs":   {markedDown, hung, 4 * minute, "PeerDown:c", 3 * minute},
		"is marked up while it is dead": {markedDown, killed, 4 * minute, "PeerDown:c", 3 * minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := incident{length: s.change + 17*minute, evaluation: 30 * time.Second}.withDefaults()
			in.fault = func(r *read) {
				if r.at < in.start+s.change {
					s.first(r)
				} else {
					s.second(r)
				}
			}
			queries := []object{query(in.end(), everFired, alerts(s.warning))}
			for at := in.start + s.change + minute; at <= in.repair(); at += in.evaluation {
				queries = append(queries, query(at, warnings, alerts(s.warning)))
			}
			for at := in.repair() + s.clears; at <= in.end(); at += in.evaluation {
				queries = append(queries, query(at, warnings, nil))
			}
			expectAll(t, in.play(t), in.scrape, in.evaluation, queries...)
		})
	}
}

func TestAlerts_BlameNoHealthyPeerAndIgnoreBlips(t *testing.T) {
	quick.Long(t)
	slow, mostlyImpatient := delays("abc", 40*ms), all(impatient, every(5, func(r *read) { r.deadline = 0 }))
	idle, calling := func(r *read) { r.skip = true }, func(r *read) { r.skip = false }
	for name, s := range map[string]struct {
		incident
		fired string
	}{
		"a pause of 5 s":                      {incident{fault: hangs("abc"), start: 7*time.Minute - 4*time.Second, length: 5 * time.Second}, ""},
		"a pause of 5 s at 10 calls a second": {incident{fault: hangs("abc"), length: 5 * time.Second, gap: 100 * ms}, ""},
		"an idle night":                       {incident{fault: idle, length: time.Hour}, ""},
		"the only two calls of a night fail":  {incident{always: func(r *read) { r.skip = r.n != 7 && r.n != 8 }, fault: responds("bc", 0, errOutage), gap: 65 * time.Second}, ""},
		"a rolling restart": {incident{fault: func(r *read) {
			if r.n%60 < 45 {
				responds("abc"[r.n/60%3:][:1], 0, errOutage)(r)
			}
		}, length: 3 * time.Minute}, ""},
		"4 s of nacks are over before a page":     {incident{fault: responds("bc", 0, errOutage), length: 4 * time.Second, gap: 100 * ms}, ""},
		"lasting nacks of 2% of the calls":        {incident{fault: every(50, responds("bc", 0, errOutage)), gap: 100 * ms}, "Unreachable"},
		"those of 0.5%":                           {incident{fault: every(200, responds("bc", 0, errOutage)), gap: 100 * ms}, ""},
		"two hang for 30 s, and no call follows":  {incident{always: idle, fault: all(calling, hangs("bc")), length: 30 * time.Second, evaluation: 15 * time.Second}, ""},
		"two crash for 10 s, and no call follows": {incident{always: idle, fault: all(calling, responds("bc", 0, errOutage)), length: 10 * time.Second, evaluation: 15 * time.Second}, ""},
		"a deploy and its rollback": {incident{fault: func(r *read) {
			if r.n%540 >= 480 && r.n%540 < 510 {
				responds("c", 0, errOutage)(r)
			}
		}, length: 12 * time.Minute, evaluation: 15 * time.Second}, ""},
		"a peer is down between the evaluations": {incident{fault: func(r *read) { r.down = r.n%120 >= 20 && r.n%120 < 40 }}, "PeerFlapping:c"},
		"a burst of not found during a restart":  {incident{fault: all(responds("ab", ms, errNotFound), responds("c", 0, errOutage)), length: 2 * time.Minute}, ""},

		"an impatient caller":                      {incident{always: slow, fault: every(10, impatient)}, "RequestsTimeOut"},
		"an impatient caller, and a short crash":   {incident{always: all(slow, every(10, impatient)), fault: crashes("bc"), length: 15 * time.Second, evaluation: 15 * time.Second}, "RequestsTimeOut"},
		"an impatient caller, without TrackPeers":  {incident{always: slow, fault: every(10, impatient), untracked: true}, "RequestsTimeOut"},
		"an impatient caller and two far peers":    {incident{always: delays("bc", 40*ms), fault: every(10, impatient)}, "RequestsTimeOut"},
		"the same without TrackPeers":              {incident{always: delays("bc", 40*ms), fault: every(10, impatient), untracked: true}, "RequestsTimeOut"},
		"an impatient caller who needs a far peer": {incident{always: all(needs(3), delays("c", 40*ms)), fault: every(10, impatient)}, "RequestsTimeOut"},
		"most callers are impatient":               {incident{always: slow, fault: mostlyImpatient}, "RequestsTimeOut"},
		"most are impatient, under Adaptive":       {incident{always: all(slow, adaptive), fault: mostlyImpatient}, "RequestsTimeOut"},
		"all are impatient and two peers hang":     {incident{always: all(adaptive, impatient), fault: hangs("bc")}, "RequestsTimeOut PeerSilent:b PeerSilent:c"},
		"most are impatient, without TrackPeers":   {incident{always: slow, fault: mostlyImpatient, untracked: true}, "RequestsTimeOut PeerMissing:a PeerMissing:b PeerMissing:c"},
		"a needed peer drops some requests":        {incident{always: needs(3), fault: every(10, hangs("c"))}, "RequestsTimeOut PeerFailing:c"},
		"the same peer without TrackPeers":         {incident{always: needs(3), fault: every(10, hangs("c")), untracked: true}, "RequestsTimeOut PeerMissing:c"},
		"timeouts and rejections":                  {incident{fault: all(slow, every(10, impatient), every(9, needs(4)))}, "RequestsTimeOut"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := s.withDefaults()
			expectAll(t, in.play(t), in.scrape, in.evaluation, query(in.end(), everFired, alerts(s.fired)))
		})
	}
}

// The old leader fails what is parked, and then gets no more requests.
func TestAlerts_IgnoreAChangeOfLeader(t *testing.T) {
	quick.Long(t)
	for _, parked := range []int{5, 5000} {
		for _, interval := range []time.Duration{15 * time.Second, time.Minute} {
			t.Run(fmt.Sprint(parked, " parked, every ", interval), func(t *testing.T) {
				t.Parallel()
				m := waitlistprom.New(waitlistprom.Options{})
				writes := watched[int](m, waitlist.Options{Name: "writes", Clock: waitlist.NewFakeClock(time.Unix(0, 0)), Shards: 1})
				park := func(n int) {
					for key := range n {
						require.NoError(t, writes.Add(key, waitlist.External(), drop))
					}
				}
				input := recordScrapes(t, m, int(20*time.Minute/interval)+1, func(i int) {
					switch at := time.Duration(i) * interval; {
					case at < 7*time.Minute:
						for range interval / time.Second {
							park(1)
							writes.Complete(0, nil)
						}
					case at == 7*time.Minute:
						park(parked)
						writes.FailAll(nil)
					}
				})
				expectAll(t, input, interval, 15*time.Second, query(20*time.Minute, everFired, nil))
			})
		}
	}
}
