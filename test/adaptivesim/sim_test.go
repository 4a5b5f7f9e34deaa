package adaptivesim

import (
	"cmp"
	"flag"
	"slices"
	"testing"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var all = flag.Bool("all", false, "run every scene, with three seeds, as WAITLIST_FULL=1 does")

func selected() (_ []scene, seeds uint64) {
	if *all || !quick.Enabled() {
		return scenes, 3
	}
	names := []string{"quiet-hung", "after-outage", "lossy", "wide-tail"}
	return slices.DeleteFunc(slices.Clone(scenes), func(s scene) bool { return !slices.Contains(names, s.name) }), 1
}

func TestAdaptive(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("too slow for the race detector; run go test ./test/adaptivesim")
	}
	scenes, seeds := selected()
	for _, s := range scenes {
		t.Run(s.name, func(t *testing.T) {
			for seed := uint64(1); seed <= seeds; seed++ {
				r := simulate(t, s, "adaptive", seed).result()
				t.Logf("%-12s seed%d  %v", s.name, seed, r)
				atMost := func(what string, got, limit float64) {
					if limit > 0 && got > limit {
						t.Errorf("seed %d: %s is %.4g, want at most %.4g", seed, what, got, limit)
					}
				}
				atMost("the failure rate", 1-r.ok, cmp.Or(s.want.failures, 0.001))
				atMost("p50", r.p50, s.want.p50)
				atMost("p99", r.p99, s.want.p99)
				atMost("p99.9", r.p999, s.want.p999)
				atMost("RPCs per call", r.rpcs, s.want.rpcs)
				atMost("the work", r.work, s.want.work)
				atMost("the first replica's share", r.firstShare, s.want.firstShare)
				atMost("the time to regain traffic", r.back, s.want.back)
				atMost("the last replica's share", r.lastShare, s.want.lastShare)
			}
		})
	}
}

func TestBaselines(t *testing.T) {
	checkBaselines(t)
	if !*all || !testing.Verbose() {
		return // the rest only prints a table
	}
	scenes, seeds := selected()
	for _, s := range scenes {
		t.Run(s.name, func(t *testing.T) {
			for _, policy := range []string{"all", "never", "oracle"} {
				t.Logf("%-12s %-6s seed1  %v", s.name, policy, simulate(t, s, policy, 1).result())
			}
			for seed := uint64(1); seed <= seeds; seed++ { // the fixed hedge of bench/RESULTS.md
				t.Logf("%-12s tuned  seed%d  %v", s.name, seed, simulate(t, s, "tuned", seed).result())
			}
		})
	}
}

// checkBaselines checks when each baseline sends a call's third RPC, and that only the oracle keeps
// a hung replica for last. Each call needs two of three replicas.
func checkBaselines(t *testing.T) {
	s := scene{from: 1, to: 300, tunedHedge: 5, oracleHedge: 3, fault: during(0, timeout, health{drop: 1}, 0)}
	for policy, delay := range map[string]float64{"all": 0, "never": 2 * timeout, "tuned": s.tunedHedge, "oracle": s.oracleHedge} {
		c := simulate(t, s, policy, 1)
		for _, call := range c.samples {
			want := 2.0
			if call.latency > delay {
				want = 3
			}
			if call.rpcs != want {
				t.Fatalf("%s: a call that took %.4g ticks made %v RPCs, want %v", policy, call.latency, call.rpcs, want)
			}
		}
		// In a random order, the hung replica is among the first two in two thirds of the calls.
		if share := c.result().firstShare; (share < 0.5) != (policy == "oracle") {
			t.Errorf("%s: %.0f%% of the calls reached the hung replica", policy, 100*share)
		}
	}
}
