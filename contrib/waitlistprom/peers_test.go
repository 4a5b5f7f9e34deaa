package waitlistprom_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

const ms = time.Millisecond

var (
	errOutage            = errors.New("connection refused")
	errNotFound, errFull = errors.New("not found"), errors.New("disk full") // in class 1
	errFatal             = errors.New("not the leader")
)

// response is what a peer does with one RPC.
type response struct {
	after time.Duration
	err   error
}

// read is one call, before it is made. Peers a, b and c respond in 1 to 1.5 ms unless an effect changes that.
type read struct {
	n         int
	at        time.Duration // since an incident's first call
	group     *fanout.Group[string]
	peers     []string
	responses []response
	opts      fanout.Options[string, int]
	skip      bool
	down      bool // a failure detector suspects c
	deadline  time.Duration
	itemErr   func(peer string, item int) error // makes it a Gather of 20 items
}

type effect func(*read)

func all(effects ...effect) effect {
	return func(r *read) {
		for _, e := range effects {
			e(r)
		}
	}
}

func every(n int, e effect) effect {
	return func(r *read) {
		if r.n%n == 0 {
			e(r)
		}
	}
}

// during applies an effect for length minutes in every period, starting at minute 3.
func during(length, period int, e effect) effect {
	return func(r *read) {
		if minute := r.n/240 - 3; minute >= 0 && minute%period < length {
			e(r)
		}
	}
}

// breaker marks c as down in every other minute.
func breaker(r *read) {
	if r.n/240%2 == 0 {
		r.group.PeerDown("c", errOutage)
	} else {
		r.group.PeerUp("c")
	}
}

// spike slows all peers down from minute 1 until minute 4.
func spike(r *read) {
	if minute := r.n / 240; minute >= 1 && minute < 4 {
		delays("abc", 20*ms)(r)
	}
}

// retiring hangs c from minute 3, and prunes it in minute 7.
func retiring(r *read) {
	if during(4, 60, hangs("c"))(r); r.n >= 7*240 {
		r.peers[2] = "c1"
		r.group.Prune(func(p string) bool { return p != "c" })
	}
}

func responds(peers string, after time.Duration, err error) effect {
	return func(r *read) {
		for _, p := range peers {
			r.responses[p-'a'] = response{after, err}
		}
	}
}

func delays(peers string, by time.Duration) effect {
	return func(r *read) {
		for _, p := range peers {
			r.responses[p-'a'].after += by
		}
	}
}

func crashes(peers string) effect { return responds(peers, 0, errOutage) }
func hangs(peers string) effect   { return responds(peers, time.Hour, nil) }
func canceling(r *read)           { r.opts.CancelUnused = true }
func hedged(r *read)              { r.opts.CancelUnused, r.opts.Hedge = true, 10*ms }
func adaptive(r *read)            { r.opts.CancelUnused, r.opts.Adaptive = true, true }

func needs(n int) effect { return func(r *read) { r.opts.Need = n } }
func impatient(r *read)  { r.deadline = 10 * ms }

// checked makes a health check of one call in 30 s.
var checked = every(120, func(r *read) { r.opts = fanout.Options[string, int]{} })

// thin makes one call in so many seconds.
func thin(seconds int) effect { return func(r *read) { r.skip = r.n%(4*seconds) != 0 } }

// zones puts a and d in one zone, b and e in another, and c and f in a third.
func zones(r *read) {
	r.peers, r.opts.Zone = strings.Split("abcdef", ""), func(peer string) string { return fmt.Sprint(peer[0] % 3) }
}

// gathering has the peers fail the first n items of every so many calls.
func gathering(peers string, n, every int, err error) effect {
	return func(r *read) {
		r.itemErr = func(peer string, item int) error {
			if strings.Contains(peers, peer) && item < n && r.n%every == 0 {
				return err
			}
			return nil
		}
	}
}

// replacing replaces a peer every period calls, total times. Each refuses connections shortly before it goes.
func replacing(period, total int, prune bool) effect {
	return func(r *read) {
		done := min(r.n/period, total)
		for i := range r.peers {
			r.peers[i] += fmt.Sprint((done + 2 - i) / 3)
		}
		if done < total && r.n%period >= period/2 {
			r.responses[done%3] = response{0, errOutage}
		}
		if prune && r.n%period == 0 {
			r.group.Prune(func(p string) bool { return slices.Contains(r.peers, p) })
		}
	}
}

func classify(err error) waitlist.Class {
	switch err {
	case errNotFound, errFull:
		return 1
	case errFatal:
		return waitlist.Fatal
	}
	return 0
}

func (r *read) rpc(ctx context.Context, peer string) (int, error) {
	response := r.responses[peer[0]-'a']
	if response.after <= 0 { // under -race, Go 1.26.8 crashes if a bubble selects on timers that are already due
		return 0, response.err
	}
	select {
	case <-time.After(response.after):
		return 0, response.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (r *read) call(ctx context.Context) {
	if r.deadline > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, r.deadline)
		defer cancel()
	}
	switch r.opts.Classify = classify; {
	case r.skip:
	case r.itemErr == nil:
		_, _ = fanout.Call(ctx, r.group, r.peers, r.rpc, r.opts)
	default:
		replicas := func(int) ([]string, int, error) { return r.peers, 2, nil }
		_, _ = fanout.Gather(ctx, r.group, 20, replicas, func(ctx context.Context, peer string, items []int) (results []fanout.Result[int], err error) {
			for _, item := range items {
				results = append(results, fanout.Result[int]{Err: r.itemErr(peer, item)})
			}
			_, err = r.rpc(ctx, peer)
			return results, err
		}, fanout.GatherOptions[string, int]{Classify: classify})
	}
}

func load(page http.Handler, format string) string {
	w := httptest.NewRecorder()
	page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?format="+format, nil))
	return w.Body.String()
}

// unhealthy returns the peers that the page opens with, as "name:state".
func unhealthy(t *testing.T, page http.Handler) string {
	var v struct {
		Peers []struct{ Name, State string } `json:"unhealthy_peers"`
	}
	require.NoError(t, json.Unmarshal([]byte(load(page, "json")), &v))
	var found []string
	for _, p := range v.Peers {
		found = append(found, p.Name+":"+p.State)
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}

// gauged is unhealthy, as the gauge has it.
func gauged(t *testing.T, r *prometheus.Registry) (found []string) {
	families, err := r.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if l := m.GetLabel(); f.GetName() == "waitlist_peer_state" && m.GetGauge().GetValue() == 1 && l[2].GetValue() != "ok" {
				found = append(found, l[1].GetValue()+":"+l[2].GetValue())
			}
		}
	}
	return found
}

// A scene has 4 calls a second for 21 virtual minutes, with its fault in minutes 3 to 13.
func TestScenes_FromCallsToThePageAndTheAlerts(t *testing.T) {
	quick.Long(t)
	none, far, costly := all(), delays("c", 40*ms), every(20, delays("abc", 100*ms))
	notFound := every(20, responds("abc", ms, errNotFound))
	for _, scene := range []struct {
		name          string
		always, fault effect
		during, after string // on the page
		fired         string
	}{
		{"refuses connections", none, responds("c", 0, errOutage), "c:failing", "", "PeerFailing:c"},
		{"fails after the quorum", none, responds("c", 5*ms, errOutage), "c:failing", "", "PeerFailing:c"},
		{"fails one in five", none, every(5, responds("c", ms, errOutage)), "c:failing", "", "PeerFailing:c"},
		{"fails while avoided", adaptive, responds("a", 0, errOutage), "a:failing", "", "PeerFailing:a"},
		{"two fail", none, responds("bc", 0, errOutage), "b:failing c:failing", "", "Unreachable PeerFailing:b PeerFailing:c"},
		{"two fail beside not found", notFound, every(7, responds("bc", 0, errOutage)), "b:failing c:failing", "", "Unreachable PeerFailing:b PeerFailing:c"},
		{"crash loop", none, during(1, 4, responds("c", 5*ms, errOutage)), "", "", "PeerFailing:c"},
		{"hangs now and then", none, during(2, 5, hangs("c")), "c:silent", "", "PeerFailing:c"},
		{"fails behind a circuit breaker", none, all(breaker, responds("c", 5*ms, errOutage)), "c:failing", "", "PeerFlapping:c"},
		{"crash loop behind a failure detector", breaker, none, "", "c:down", "PeerFlapping:c"},
		{"hangs", none, hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"hangs until a gRPC timeout", none, responds("c", 200*ms, errors.New("code = DeadlineExceeded")), "c:failing", "", "PeerFailing:c"},
		{"hangs and is canceled", canceling, hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"hangs under hedges", all(hedged, costly), hangs("a"), "a:silent", "", "PeerSilent:a"},
		{"hangs under Adaptive", all(adaptive, costly), hangs("a"), "a:silent", "", "PeerSilent:a"},
		{"always hung, reads and writes", all(every(2, canceling), hangs("c")), none, "c:silent", "c:silent", "PeerFailing:c"},
		{"always hung, hedged", all(hedged, hangs("a")), none, "a:silent", "a:silent", "PeerSilent:a"},
		{"hangs after 119 were retired", replacing(4, 119, true), hangs("c"), "c39:silent", "", "PeerSilent:c39"},
		{"fails after 119 were abandoned", replacing(4, 119, false), responds("c", 5*ms, errOutage), "c39:failing", "", "PeerFailing:c39"},
		{"mostly hangs after 119 were abandoned", replacing(4, 119, false), all(hangs("c"), every(4, responds("c", ms, nil))), "c39:silent", "", "PeerFailing:c39"},
		{"50 times slower", none, delays("c", 60*ms), "c:slow", "", "PeerSlow:c"},
		{"50 times slower, and wins a race now and then", canceling, all(delays("c", 60*ms), every(300, delays("ab", 100*ms))), "c:silent", "", "PeerSilent:c"},
		{"hangs during a spike", all(canceling, spike), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"slower beside a far one", far, delays("b", 60*ms), "b:slow", "c:slow", "PeerSlow:b"},
		{"two fail 5% of the items", gathering("", 0, 1, nil), gathering("bc", 2, 2, errOutage), "b:failing c:failing", "", "Unreachable PeerFailing:b PeerFailing:c"},
		{"one fails all items", gathering("", 0, 1, nil), gathering("c", 20, 1, errOutage), "c:failing", "", "PeerFailing:c"},
		{"one has no room for any item", gathering("abc", 5, 9, errNotFound), gathering("c", 20, 1, errFull), "c:failing", "", "PeerFailing:c"},
		{"two disks are full", none, responds("bc", 0, errFull), "b:failing c:failing", "", "MostRequestsNacked PeerFailing:b PeerFailing:c"},
		{"one disk is full", notFound, responds("c", 5*ms, errFull), "c:failing", "", "PeerFailing:c"},
		{"alone in blaming every request", all(far, canceling), responds("a", 0, errNotFound), "a:failing c:slow", "", "PeerFailing:a"},
		{"all not found", none, responds("abc", ms, errNotFound), "", "", "MostRequestsNacked"},
		{"a burst of not found", none, during(4, 60, responds("abc", ms, errNotFound)), "", "", ""},
		{"all not found, and a restart", responds("abc", ms, errNotFound), during(1, 60, responds("c", 0, errOutage)), "", "", "MostRequestsNacked"},
		{"two fail one call in 40 s", thin(40), responds("bc", 0, errOutage), "b:failing c:failing", "", "Unreachable PeerFailing:b PeerFailing:c"},
		{"hangs under Adaptive, one call a second", all(adaptive, thin(1)), hangs("a"), "a:silent", "", "PeerSilent:a"},
		{"the spare hangs under Adaptive", all(adaptive, costly), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"the spare hangs under Adaptive, one call a second", all(adaptive, thin(1)), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"the spare hangs under Adaptive, one call a second for one replica", all(adaptive, thin(1), needs(1)), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"the spare zone hangs under Adaptive, one call a second", all(adaptive, zones, thin(1)), hangs("cf"), "c:silent f:silent", "", "PeerSilent:c PeerSilent:f"},
		{"fails, one call in 90 s", thin(90), responds("c", 5*ms, errOutage), "c:failing", "", "PeerFailing:c"},
		{"hangs, one call in 3 minutes", thin(180), hangs("c"), "", "", "PeerFailing:c"},
		{"a far spare hangs under Adaptive, with a health check", all(far, adaptive, checked), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"a far peer hangs and is canceled, with a health check", all(far, canceling, checked), hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"a zone hangs under Adaptive", all(adaptive, zones), hangs("ad"), "a:silent d:silent", "", "PeerSilent:a PeerSilent:d"},
		{"the spare zone hangs under Adaptive", all(adaptive, zones), hangs("be"), "b:silent e:silent", "", "PeerSilent:b PeerSilent:e"},
		{"hangs until it is busy", none, hangs("c"), "c:silent", "", "PeerSilent:c"},
		{"hangs beside an impatient caller", all(canceling, delays("abc", 40*ms), every(10, impatient)), hangs("c"), "c:silent", "", "PeerSilent:c RequestsTimeOut"},

		{"an impatient caller", all(canceling, delays("abc", 40*ms), delays("c", 5*ms)), every(10, impatient), "", "", "RequestsTimeOut"},
		{"rare failures of items", none, gathering("c", 1, 5, errOutage), "", "", ""},
		{"the spare is called only for not found", hedged, every(4, responds("abc", ms, errNotFound)), "", "", ""},
		{"the spare finishes only expensive requests", hedged, every(10, all(delays("abc", 60*ms), delays("b", 20*ms))), "", "", ""},
		{"Adaptive, one call a second", all(adaptive, thin(1)), none, "", "", ""},
		{"a restart at one call in 10 s", thin(10), during(2, 60, responds("c", 0, errOutage)), "", "", ""},
		{"far", far, none, "c:slow", "c:slow", ""},
		{"two far", delays("bc", 40*ms), none, "", "", ""},
		{"far and canceled", all(far, canceling, costly), none, "", "", ""},
		{"far and needed for a while", all(far, canceling), needs(3), "c:slow", "", ""},
		{"far under Adaptive, one call a second", all(far, adaptive, thin(1)), none, "", "", ""},
		{"somewhat slower under Adaptive, with a health check", all(adaptive, checked), delays("c", 2*ms), "", "", ""},
		{"a far peer restarts under Adaptive", all(far, adaptive), during(1, 60, responds("c", 0, errOutage)), "", "", ""},
		{"a restart during a job that runs every 3 minutes", func(r *read) { r.skip = r.n%720 >= 20 }, during(1, 60, responds("c", 0, errOutage)), "", "", ""},
		{"far under Adaptive", all(far, adaptive, costly, every(3000, hangs("a"))), none, "", "", ""},
		{"all slower", none, delays("abc", 60*ms), "", "", ""},
		{"some not found", none, notFound, "", "", ""},
		{"some not found, and a restart", notFound, during(1, 60, responds("c", 0, errOutage)), "", "", ""},
		{"the first not found are a burst during a restart", none, during(1, 60, all(every(5, responds("ab", ms, errNotFound)), responds("c", 0, errOutage))), "", "", ""},
		{"rare failures", none, every(100, responds("c", ms, errOutage)), "", "", ""},
		{"rare failures and a restart", every(100, responds("c", ms, errOutage)), during(2, 60, responds("c", 0, errOutage)), "", "", ""},
		{"retired soon after it hung", all(canceling, retiring), none, "", "", ""},
		{"hedges that win", hedged, every(20, delays("a", 50*ms)), "", "", ""},
		{"hedges that lose", all(hedged, costly, every(3000, hangs("a"))), none, "", "", ""},
		{"Adaptive", all(adaptive, costly), none, "", "", ""},
		{"rolling replacement", replacing(300, 9, true), none, "", "", ""},
	} {
		t.Run(scene.name, func(t *testing.T) {
			t.Parallel()
			var input []object
			synctest.Test(t, func(t *testing.T) {
				m, rng, n := waitlistprom.New(waitlistprom.Options{}), rand.New(rand.NewPCG(1, 1)), 0
				cfg := fanout.Config{Options: m.Instrument(waitlist.Options{Name: "reads", Timeout: time.Second, TrackPeers: true, Shards: 1})}
				if strings.HasSuffix(scene.name, "busy") {
					cfg.Timeout, cfg.MaxStragglers = 10*time.Second, 4
				}
				g, second := fanout.New[string](cfg), registry(t, m)
				defer g.List().Close()
				waitlistprom.Watch(m, g.List())
				page, tick := debug.Handler(debug.List("", g.List())), time.Tick(250*ms)
				var shown []string
				input = record(t, m, func(minute int) {
					for range 240 {
						r := &read{n: n, group: g, peers: []string{"a", "b", "c"}}
						for range 6 {
							r.responses = append(r.responses, response{after: ms + time.Duration(rng.IntN(500_000))})
						}
						if scene.always(r); minute >= 3 && minute <= 13 {
							scene.fault(r)
						}
						r.call(t.Context())
						n++
						<-tick
					}
					synctest.Wait()
					shown = append(shown, unhealthy(t, page))
					assert.ElementsMatch(t, strings.Fields(shown[minute]), gauged(t, second), "minute %d", minute)
				})
				assert.Equal(t, scene.during, shown[13], "by minute: %q", shown)
				assert.Equal(t, scene.after, shown[20], "by minute: %q", shown)
			})
			if expectAlerts(t, input, scene.fired); strings.Contains(scene.name, "hangs under Adaptive") {
				expectAlertsBy(t, input, "9m", scene.fired) // 7 minutes into the fault, since the scrape at 0m ends minute 0
			}
		})
	}
}

func TestPointerPeers_AreNeverReadByAScrapeOrThePage(t *testing.T) {
	type client struct {
		token string
		mu    sync.Mutex
		calls map[int]bool
	}
	var peers []*client
	var names []string
	for i := range 3 {
		peers = append(peers, &client{token: "s3cret", calls: map[int]bool{}})
		names = append(names, fmt.Sprintf("%T(%[1]p)", peers[i]))
	}
	m := waitlistprom.New(waitlistprom.Options{})
	g := fanout.New[*client](fanout.Config{Options: m.Instrument(waitlist.Options{TrackPeers: true})})
	defer g.List().Close()
	waitlistprom.Watch(m, g.List())
	call := func(n int) error {
		_, err := fanout.Call(context.Background(), g, peers, func(_ context.Context, c *client) (int, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.calls[n%64] = !c.calls[n%64]
			return 0, errOutage
		}, fanout.Options[*client, int]{})
		return err
	}
	require.NotContains(t, call(0).Error(), "s3cret")

	var traffic sync.WaitGroup
	defer traffic.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	traffic.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			_ = call(n)
		}
	})
	r, page := registry(t, m), debug.Handler(debug.List("reads", g.List()))
	for _, format := range slices.Repeat([]string{"html", "text", "json"}, 5) {
		text, s := load(page, format), scrapeText(t, r)
		require.NotContains(t, text, "s3cret")
		require.Contains(t, text, names[0])
		require.ElementsMatch(t, names, s.values("waitlist_peer_failures_total", "peer"))
		require.ElementsMatch(t, names, s.values("waitlist_peer_refused_total", "peer"))
	}
}
