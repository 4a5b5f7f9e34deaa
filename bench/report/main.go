// Command report turns benchmark output on its standard input into the tables of RESULTS.md. With -update FILE it also
// replaces the tables in that file.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

func main() {
	update := flag.String("update", "", "the `file` whose tables to replace")
	quartile := flag.Bool("quartile", false, "show times as lower quartiles of the rounds instead of medians")
	nodeOnly := flag.Bool("node", false, "make only the table of the whole node")
	flag.Parse()
	if err := run(os.Stdin, os.Stdout, *update, *quartile, *nodeOnly); err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer, update string, quartile, nodeOnly bool) error {
	text, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	res := parse(string(text))
	res.quartile = quartile
	if update != "" && res.config["run"] == "" {
		return errors.New(`the results are incomplete: they lack the "run:" line that bench/run writes last`)
	}
	sections, err := res.sections(nodeOnly)
	if err != nil {
		return err
	}
	for _, s := range sections {
		fmt.Fprintf(out, "## %s\n\n%s\n", s.title, s.body)
	}
	if update == "" {
		return nil
	}
	page, err := os.ReadFile(update)
	if err != nil {
		return err
	}
	for _, s := range sections {
		if !s.published {
			continue
		}
		if page, err = replaceTable(page, s.title, s.body); err != nil {
			return err
		}
	}
	return os.WriteFile(update, page, 0o644)
}

// A section is a rendered table.
type section struct {
	title, body string
	published   bool
}

func (res results) sections(nodeOnly bool) ([]section, error) {
	var all []section
	var errs []error
	for _, t := range []rateTable{nodeTable, logTable} {
		body, err := res.renderRates(t)
		all, errs = append(all, section{t.title, body, true}), append(errs, err)
	}
	if nodeOnly {
		return all[:1], errs[0]
	}
	body, err := res.renderRatios(headlines)
	all, errs = append(all, section{headlinesTitle, body, true}), append(errs, err)
	body, err = res.renderExecutors(executorRows)
	all, errs = append(all, section{executorsTitle, body, true}), append(errs, err)
	for _, t := range tables {
		body, err := res.render(t)
		all, errs = append(all, section{t.title, body, t.published}), append(errs, err)
	}
	return all, errors.Join(errs...)
}

// replaceTable replaces the table with which a section begins, and its caption if it has one.
func replaceTable(page []byte, title, body string) ([]byte, error) {
	heading := "\n## " + title + "\n\n"
	old := regexp.MustCompile(regexp.QuoteMeta(heading) + `((\w.*\n)+\n)?(\|.*\n)+`)
	if !old.Match(page) {
		return nil, fmt.Errorf("no section %q that begins with a table", title)
	}
	return old.ReplaceAllLiteral(page, []byte(heading+body)), nil
}

type series struct{ benchmark, impl, unit string }

type results struct {
	config   map[string]string
	impls    []string // in order of appearance
	samples  map[series][]float64
	quartile bool // whether summarize returns the lower quartile
}

var implPart = regexp.MustCompile(`/impl=(\w+)`)

// parse reads the output of benchmarks that ran with GOMAXPROCS=1. A name without /impl= is the
// library's.
func parse(text string) results {
	res := results{config: map[string]string{}, samples: map[series][]float64{}}
	for line := range strings.Lines(text) {
		result, ok := strings.CutPrefix(line, "Benchmark")
		fields := strings.Fields(result)
		if !ok || len(fields) == 0 {
			key, value, _ := strings.Cut(line, ":")
			res.config[key] = strings.TrimSpace(value)
			continue
		}
		name, impl := fields[0], library
		if m := implPart.FindStringSubmatch(name); m != nil {
			name, impl = implPart.ReplaceAllString(fields[0], ""), m[1]
		}
		if !slices.Contains(res.impls, impl) {
			res.impls = append(res.impls, impl)
		}
		for i := 2; i+1 < len(fields); i += 2 {
			if value, err := strconv.ParseFloat(fields[i], 64); err == nil {
				s := series{name, impl, fields[i+1]}
				res.samples[s] = append(res.samples[s], value)
			}
		}
	}
	return res
}

func (res results) render(t table) (string, error) {
	var text strings.Builder
	text.WriteString("| | waitlist | baselines |\n|---|---:|---|\n")
	for _, r := range t.rows {
		own := res.figure(r, library)
		if own == "" {
			return "", fmt.Errorf("no %s for %s", r.unit, r.benchmark)
		}
		var others []string
		for _, impl := range res.impls {
			if figure := res.figure(r, impl); figure != "" && impl != library {
				others = append(others, fmt.Sprintf("`%s` %s", impl, figure))
			}
		}
		fmt.Fprintf(&text, "| %s | %s | %s |\n", r.label, own, strings.Join(others, "; "))
	}
	return text.String(), nil
}

func (res results) renderRatios(headlines []headline) (string, error) {
	var text strings.Builder
	machine := res.config["cpu"]
	if cores := res.config["cores"]; cores != "" { // results that bench/run did not write lack it
		machine = cores + "-core " + machine
	}
	fmt.Fprintf(&text, "For [the tables that it writes](#method), `bench/run` made %s, on one machine (%s).\n", res.config["run"], machine)
	text.WriteString("This table compares times on one core. Lower is faster.\n\n")
	text.WriteString("| Task | Time | Compared with |\n|---|---:|---|\n")
	for _, h := range headlines {
		ratio, err := res.ratio(h.row, library, h.impl)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&text, "| %s | %s× | %s |\n", h.label, twoDigits(ratio), h.baseline)
	}
	return text.String(), nil
}

func (res results) renderRates(t rateTable) (string, error) {
	var text strings.Builder
	text.WriteString("On two cores. Higher is faster.\n\n")
	text.WriteString("| Blocked writers | Writes per second |")
	for _, c := range t.columns {
		fmt.Fprintf(&text, " %s |", c.heading)
	}
	text.WriteString("\n|---|---:|" + strings.Repeat("---:|", len(t.columns)) + "\n")
	for _, r := range t.rows {
		var cells strings.Builder
		for _, c := range t.columns {
			ratio, err := res.ratio(r, c.divisor, c.dividend) // of times, which are the inverse of speeds
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&cells, " %s× |", twoDigits(ratio))
		}
		fmt.Fprintf(&text, "| %s | %s |%s\n", r.label, twoDigits(1e9/median(res.samples[series{r.benchmark, library, r.unit}])), cells.String())
	}
	return text.String(), nil
}

// renderExecutors shows the processor time of each kind of list, and its ratio to the baseline's.
func (res results) renderExecutors(rows []row) (string, error) {
	var text strings.Builder
	text.WriteString("| Executor | Writes in a group | `WatermarkList`, one core | two cores | `WaitingList`, one core | two cores |\n")
	text.WriteString("|---|---:|---:|---:|---:|---:|\n")
	for _, r := range rows {
		fmt.Fprintf(&text, "| %s |", r.label)
		for _, list := range []string{"WatermarkList", "WaitingList"} {
			for _, cores := range []string{"/cores=1", "/cores=2"} {
				cell := row{benchmark: r.benchmark + cores, unit: r.unit}
				ratio, err := res.ratio(cell, list, "hand")
				if err != nil {
					return "", err
				}
				nanoseconds := res.summarize(res.samples[series{cell.benchmark, list, cell.unit}])
				fmt.Fprintf(&text, " %s ns (%s×) |", twoDigits(nanoseconds), twoDigits(ratio))
			}
		}
		text.WriteString("\n")
	}
	return text.String(), nil
}

// ratio divides the figures of two implementations within each round, since the host's speed changes between rounds, and
// returns the median.
func (res results) ratio(r row, dividend, divisor string) (float64, error) {
	above, below := res.samples[series{r.benchmark, dividend, r.unit}], res.samples[series{r.benchmark, divisor, r.unit}]
	if above == nil || len(below) != len(above) {
		return 0, fmt.Errorf("no %s for %s of both %s and %s", r.unit, r.benchmark, dividend, divisor)
	}
	ratios := make([]float64, len(above))
	for i := range above {
		ratios[i] = above[i] / below[i]
	}
	return median(ratios), nil
}

// figure returns the summary of a series with its unit and any allocations, or "" if it was not measured.
func (res results) figure(r row, impl string) string {
	samples := res.samples[series{r.benchmark, impl, r.unit}]
	if samples == nil {
		return ""
	}
	unit, _, _ := strings.Cut(r.unit, "/")
	text := twoDigits(res.summarize(samples)) + " " + unit
	if allocs := res.samples[series{r.benchmark, impl, "allocs/op"}]; allocs != nil && res.summarize(allocs) > 0 {
		text += fmt.Sprintf(" (%s alloc)", twoDigits(res.summarize(allocs)))
	}
	return text
}

// summarize returns the median of samples, or their lower quartile, which is the median of the lower half.
func (res results) summarize(samples []float64) float64 {
	if res.quartile {
		samples = slices.Sorted(slices.Values(samples))[:(len(samples)+1)/2]
	}
	return median(samples)
}

func median(samples []float64) float64 {
	sorted := slices.Sorted(slices.Values(samples))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// twoDigits rounds to two significant digits, and separates thousands.
func twoDigits(x float64) string {
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'g', 2, 64), 64)
	text := strconv.FormatFloat(x, 'f', -1, 64)
	for i := len(text) - 3; x >= 1000 && i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
