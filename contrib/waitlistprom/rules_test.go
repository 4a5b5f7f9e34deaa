package waitlistprom_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// dashboard is what the tests read of dashboard.json.
type dashboard struct {
	Panels []struct {
		Title, Description string
		GridPos            struct{ X, Y, W, H int }
		Targets            []struct{ Expr string }
	}
}

func readDashboard(t *testing.T) (d dashboard) {
	source, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(source, &d))
	require.NotEmpty(t, d.Panels)
	return d
}

// expressions returns every PromQL expression of the dashboard, its variables filled in.
func (d dashboard) expressions() (exprs []string) {
	variables := strings.NewReplacer("$__rate_interval", "5m", "$job", ".*", "$instance", ".*", "$list", ".*")
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			exprs = append(exprs, variables.Replace(target.Expr))
		}
	}
	return exprs
}

// histogramSeries matches what the series of a histogram have besides its name.
var histogramSeries = regexp.MustCompile(`_(bucket|sum|count)$`)

// metricsIn returns the names of the metrics that expressions use; the series of a histogram
// have the name of the histogram.
func metricsIn(exprs ...string) (names []string) {
	for _, name := range regexp.MustCompile(`\bwaitlist_\w+`).FindAllString(strings.Join(exprs, "\n"), -1) {
		names = append(names, histogramSeries.ReplaceAllString(name, ""))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func TestDashboard_EveryExpressionUsesMetricsThatAreExported(t *testing.T) {
	exprs := readDashboard(t).expressions()
	for _, expr := range exprs {
		require.NotEmpty(t, metricsIn(expr), expr)
		require.Subset(t, exported(t), metricsIn(expr), expr)
	}
	unseen := slices.DeleteFunc(exported(t), func(name string) bool {
		return slices.Contains(metricsIn(exprs...), name)
	})
	require.Equal(t, []string{
		"waitlist_added_total", "waitlist_joined_total",
		"waitlist_peer_down", "waitlist_peer_in_quorum", "waitlist_peer_lagging", "waitlist_peer_requests_total", "waitlist_peer_responses_total", // the state stands in
		"waitlist_peer_silent", "waitlist_peer_slowed", "waitlist_settling",
	}, unseen)
}

// A server that takes native histograms drops the classic buckets, unless told otherwise.
func TestDashboard_QuantilesServeClassicAndNativeHistograms(t *testing.T) {
	quantiles := 0
	for _, expr := range readDashboard(t).expressions() {
		if strings.Contains(expr, "_bucket{") {
			quantiles++
			require.Regexp(t, `_bucket\{.* or histogram_quantile\(.*_seconds\{`, expr)
		}
	}
	require.Equal(t, 3, quantiles)
}

func TestDashboard_EveryLabelExists(t *testing.T) {
	s := scrapeText(t, registry(t, busy(t)))
	known := map[string]bool{"le": true, "job": true, "instance": true}
	for _, family := range s {
		for _, m := range family.GetMetric() {
			for _, l := range m.GetLabel() {
				known[l.GetName()] = true
			}
		}
	}
	for _, expr := range readDashboard(t).expressions() {
		var used []string
		for _, by := range regexp.MustCompile(`by \(([^)]*)\)`).FindAllStringSubmatch(expr, -1) {
			used = append(used, strings.Split(by[1], ", ")...)
		}
		for _, matcher := range regexp.MustCompile(`(\w+)(=~|!~|=|!=)"`).FindAllStringSubmatch(expr, -1) {
			used = append(used, matcher[1])
		}
		require.Subset(t, used, []string{"job", "instance", "list"}, expr)
		for _, label := range used {
			require.True(t, known[label], "%s in %s", label, expr)
		}
	}
}

func TestDashboard_FitsOneScreen(t *testing.T) {
	taken := map[[2]int]string{}
	for _, p := range readDashboard(t).Panels {
		require.NotEmpty(t, p.Description, p.Title)
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				require.Empty(t, taken[[2]int{x, y}], "%s lies on another panel", p.Title)
				taken[[2]int{x, y}] = p.Title
				require.Less(t, x, 24, p.Title)
				require.Less(t, y, 22, p.Title)
			}
		}
	}
	require.Len(t, taken, 24*22, "without gaps")
}

func TestAlerts_UseMetricsThatAreExported(t *testing.T) {
	for _, file := range []string{"alerts.yml", "alerts_test.yml"} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		text := string(source)
		for _, record := range regexp.MustCompile(`\w+:waitlist_[\w:]+`).FindAllString(text, -1) {
			require.Contains(t, string(source), "- record: "+record+"\n")
			text = strings.Replace(text, record, "", 1)
		}
		used := metricsIn(text)
		require.Greater(t, len(used), 7)
		require.Subset(t, exported(t), used, file)
	}
}

func TestAlerts_EachIsTestedSilentAndFiring(t *testing.T) {
	rules, err := os.ReadFile("alerts.yml")
	require.NoError(t, err)
	tests, err := os.ReadFile("alerts_test.yml")
	require.NoError(t, err)
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	require.Greater(t, len(alerts), 5)
	for _, alert := range alerts {
		require.Regexp(t, `alertname: `+alert[1]+`, exp_alerts: \[\]`, string(tests))
		require.Regexp(t, `alertname: `+alert[1]+`\n\s+exp_alerts:\n\s+- exp_labels`, string(tests))
	}
}

// promtool runs Prometheus' own checker. Without it the test is skipped, but fails under CI.
func promtool(t *testing.T, args ...string) string {
	tool, err := exec.LookPath("promtool")
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal("promtool is missing: run contrib/waitlistprom/install.sh")
		}
		t.Skip("promtool is missing: see install.sh")
	}
	out, err := exec.CommandContext(t.Context(), tool, args...).CombinedOutput()
	require.NoError(t, err, string(out))
	return string(out)
}

func TestAlerts_PromtoolAcceptsTheRules(t *testing.T) {
	require.Contains(t, promtool(t, "check", "rules", "alerts.yml"), "61 rules found")
}

func TestAlerts_FireWhenTheyShould(t *testing.T) {
	promtool(t, "test", "rules", "alerts_test.yml")
}

// queries returns the queries in the code blocks of a page. A blank line ends one.
func queries(t *testing.T, page string) (exprs []string) {
	source, err := os.ReadFile(page)
	require.NoError(t, err)
	comment := regexp.MustCompile(`(?m)^#.*\n`)
	for _, block := range regexp.MustCompile("(?s)```promql\n(.*?)```").FindAllStringSubmatch(string(source), -1) {
		exprs = append(exprs, strings.Split(comment.ReplaceAllString(block[1], ""), "\n\n")...)
	}
	require.NotEmpty(t, exprs)
	return exprs
}

func TestQueries_PromtoolParsesThoseOfDashboardAndDocs(t *testing.T) {
	var rules strings.Builder
	rules.WriteString("groups:\n- name: queries\n  rules:\n")
	for i, expr := range append(readDashboard(t).expressions(), queries(t, "../../docs/metrics.md")...) {
		fmt.Fprintf(&rules, "  - record: query%d\n    expr: %q\n", i, expr)
	}
	file := filepath.Join(t.TempDir(), "queries.yml")
	require.NoError(t, os.WriteFile(file, []byte(rules.String()), 0o600))
	promtool(t, "check", "rules", file)
}
