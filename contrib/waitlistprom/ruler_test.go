package waitlistprom_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Every scene has these times, which are virtual.
const (
	faultStarts = 3 * time.Minute
	faultEnds   = 14 * time.Minute
	sceneEnds   = 21 * time.Minute

	scrapeEvery = 15 * time.Second
	// firstScrape is the time that promtool calls 0. With this phase, a fault just misses a scrape,
	// and a burst of 30 seconds shows in as many scrapes as it can.
	firstScrape = 14 * time.Second
)

func faulty(at time.Duration) bool { return at >= faultStarts && at < faultEnds }

// A workload runs real lists, which m watches, until stop is called.
type workload interface {
	start(t *testing.T, m *waitlistprom.Metrics) (stop func())
}

// A recording has each series' value in each scrape, in the notation of promtool.
type recording map[string][]string

// record plays a workload, and records the metrics that the rules read. Only the label namespace
// tells the workloads apart, so a rule that drops that label mixes them up.
func record(t *testing.T, namespace string, w workload) recording {
	rec := recording{}
	const scrapes = int(sceneEnds/scrapeEvery) + 1
	used := metricsIn(readFile(t, "alerts.yml"))
	bubble.Test(t, func(t *testing.T) {
		var opts waitlistprom.Options
		if w, ok := w.(interface{ options() waitlistprom.Options }); ok {
			opts = w.options()
		}
		m := waitlistprom.New(opts)
		r := prometheus.NewRegistry()
		r.MustRegister(m)
		defer w.start(t, m)()
		time.Sleep(firstScrape)
		for i := range scrapes {
			synctest.Wait()
			families, err := r.Gather()
			require.NoError(t, err)
			families = slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return !slices.Contains(used, f.GetName()) })
			samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, families...)
			require.NoError(t, err)
			for _, s := range samples {
				series := strings.Replace(s.Metric.String(), "{", fmt.Sprintf("{namespace=%q, ", namespace), 1)
				if rec[series] == nil {
					rec[series] = slices.Repeat([]string{"stale"}, scrapes)
				}
				rec[series][i] = s.Value.String()
			}
			time.Sleep(scrapeEvery)
		}
	})
	maps.DeleteFunc(rec, func(series string, values []string) bool {
		occurs := slices.ContainsFunc(values, func(v string) bool { return v != "0" && v != "stale" })
		return !occurs && omittedIfZero.MatchString(series)
	})
	return rec
}

// omittedIfZero matches the series of ends, results and states whose 0 no rule needs. Most never
// occur in a scene, and would take most of promtool's time.
var omittedIfZero = regexp.MustCompile(`\b(end=|result=|state="(slow|lagging|failing|silent)")`)

type object = map[string]any

// query expects expr to return the value 1 for each of those sets of labels, and nothing else.
func query(at time.Duration, expr string, labels ...string) object {
	var samples []object
	for _, l := range labels {
		samples = append(samples, object{"labels": l, "value": 1})
	}
	return object{"expr": expr, "eval_time": (at - firstScrape).String(), "exp_samples": samples}
}

// A ruler is one way to run alerts.yml.
type ruler struct {
	scrape, evaluation time.Duration
	// reversed evaluates the rules from last to first. Each rule then reads the records of the
	// previous evaluation, as on a ruler that writes its records late.
	reversed bool
	delay    time.Duration // by which a page may begin or end later than a scene says
}

// rulers returns the ways in which the rules must work. A quick run has only the two extremes.
func rulers() []ruler {
	const second = time.Second
	all := []ruler{
		{scrape: 15 * second, evaluation: 15 * second},
		{scrape: 60 * second, evaluation: 60 * second, reversed: true, delay: 180 * second},
		{scrape: 15 * second, evaluation: 15 * second, reversed: true, delay: 30 * second},
		{scrape: 30 * second, evaluation: 30 * second, delay: 30 * second},
		{scrape: 60 * second, evaluation: 60 * second, delay: 60 * second},
		{scrape: 60 * second, evaluation: 15 * second, delay: 60 * second},
	}
	return all[:quick.FullOrShort(len(all), 2)]
}

// check has promtool run the rules on a recording, and then the queries.
func (r ruler) check(t *testing.T, rec recording, queries ...object) {
	var input []object
	for series, values := range rec {
		var scraped []string
		for i := 0; i < len(values); i += int(r.scrape / scrapeEvery) {
			scraped = append(scraped, values[i])
		}
		input = append(input, object{"series": series, "values": strings.Join(scraped, " ")})
	}
	rules := readRules(t)
	if r.reversed {
		slices.Reverse(rules)
	}
	promtool(t, "test", "rules", writeJSON(t, object{
		"rule_files":          []string{writeJSON(t, object{"groups": []object{{"name": "waitlist", "rules": rules}}})},
		"evaluation_interval": r.evaluation.String(),
		"tests":               []object{{"interval": r.scrape.String(), "input_series": input, "promql_expr_test": queries}},
	}))
}

func (r ruler) String() string {
	return fmt.Sprintf("scrape %v, evaluation %v, reversed %v", r.scrape, r.evaluation, r.reversed)
}

// writeJSON returns the name of a temporary file. Programs that read YAML can read it.
func writeJSON(t *testing.T, content object) string {
	text, err := json.Marshal(content)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "file.yml")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	return file
}

// alerts are all that ever fire in a scene, before Alertmanager combines them. Each is written
// "Name" or "Name:peer". One that ends in "?" depends on the ruler, and may fire or not.
type alerts struct {
	critical, others string
	within           time.Duration // from then into the fault until the repair, the first one fires
}

var quiet alerts

func warns(others string) alerts { return alerts{others: others} }

func warnsWithin(others string, seconds time.Duration) alerts { return pages("", seconds, others) }

func pages(critical string, seconds time.Duration, others string) alerts {
	return alerts{critical, others, seconds * time.Second}
}

// queries returns the checks of one scene.
func (a alerts) queries(namespace string, r ruler) []object {
	critical := fmt.Sprintf(`ALERTS{namespace=%q, alertstate="firing", severity="critical"}`, namespace)
	others := strings.Replace(critical, "severity=", "severity!=", 1)
	queries := []object{everFired(critical, a.critical), everFired(others, a.others)}
	if strings.Contains(a.others, "PeersUnhealthy") {
		queries = append(queries, noPeerIsNotified(namespace))
	}
	if a.within == 0 {
		return queries
	}
	selector := critical
	if a.critical == "" {
		selector = others
	}
	first, _, _ := strings.Cut(strings.Fields(a.critical + " " + a.others)[0], ":")
	firing := fmt.Sprintf(`group(%s, alertname="Waitlist%s"})`, strings.TrimSuffix(selector, "}"), first)
	for at := faultStarts + a.within + r.delay; at <= faultEnds; at += r.evaluation {
		queries = append(queries, query(at, firing, "{}"))
	}
	return append(queries, query(faultEnds+2*time.Minute+r.delay, critical))
}

// noPeerIsNotified expects WaitlistPeersUnhealthy to fire whenever the alert of a single peer has
// fired for nearly the group_wait of alertmanager.yml.
func noPeerIsNotified(namespace string) object {
	firing := fmt.Sprintf(`namespace=%q, alertstate="firing"`, namespace)
	return query(sceneEnds, fmt.Sprintf(`group by (namespace, alertname) (max_over_time((
		ALERTS{%[1]s, peer!=""} and ALERTS{%[1]s} offset 45s
			unless on () ALERTS{%[1]s, alertname="WaitlistPeersUnhealthy"})[30m:15s]))`, firing))
}

// everFired expects the selector to have matched those alerts, and no other. An alert with a stray
// label, such as end or state, fails the check.
func everFired(selector, names string) object {
	expr := "group without (alertstate, severity, namespace, list) (max_over_time(" + selector + "[1h]))"
	var want []string
	for alert := range strings.FieldsSeq(names) {
		alert, optional := strings.CutSuffix(alert, "?")
		name, peer, hasPeer := strings.Cut(alert, ":")
		labels := fmt.Sprintf(`{alertname="Waitlist%s"}`, name)
		if hasPeer {
			labels = fmt.Sprintf(`{alertname="Waitlist%s", peer=%q}`, name, peer)
		}
		if optional {
			expr += " unless on (alertname, peer) max_over_time(ALERTS" + labels + "[1h])"
		} else {
			want = append(want, labels)
		}
	}
	return query(sceneEnds, expr, want...)
}
