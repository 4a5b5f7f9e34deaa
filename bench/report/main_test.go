package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRender_ShowsTheMedianNotTheFastest(t *testing.T) {
	text, err := parse(`
BenchmarkA/impl=waitlist/n=1 5 9000 ns/op 2 allocs/op
BenchmarkA/impl=waitlist/n=1 5 100 ns/op 2 allocs/op
BenchmarkA/impl=waitlist/n=1 5 1260 ns/op 2 allocs/op
BenchmarkA/impl=heap/n=1 5 0.1 ns/op 0 allocs/op
BenchmarkA/impl=heap/n=1 5 0.2 ns/op 0 allocs/op
`).render(table{rows: []row{{"a", "A/n=1", perOp}}})
	require.NoError(t, err)
	require.Contains(t, text, "| a | 1,300 ns (2 alloc) | `heap` 0.15 ns |\n")
}

func TestRenderRatios_DividesByTheNamedBaselineInEachRound(t *testing.T) {
	res := parse(`
BenchmarkA/impl=waitlist 5 300 ns/op
BenchmarkA/impl=heap 5 100 ns/op
BenchmarkA/impl=btree 5 400 ns/op
BenchmarkA/impl=waitlist 5 600 ns/op
BenchmarkA/impl=btree 5 800 ns/op
BenchmarkA/impl=waitlist 5 600 ns/op
BenchmarkA/impl=btree 5 400 ns/op
`)
	text, err := res.renderRatios([]headline{{row{"a", "A", perOp}, "btree", "a tree"}})
	require.NoError(t, err)
	require.Contains(t, text, "| a | 0.75× | a tree |\n")
	_, err = res.renderRatios([]headline{{row{"a", "A", perOp}, "etcd", "etcd"}})
	require.Error(t, err)
}

func TestRenderRatios_NamesTheRunOfItsOwnTablesOnly(t *testing.T) {
	text, err := parse("cpu: Xeon\ncores: 16\nrun: 3 rounds at commit abc\n").renderRatios(nil)
	require.NoError(t, err)
	caption, _, _ := strings.Cut(text, "\n")
	require.Equal(t, "For [the tables that it writes](#method), `bench/run` made 3 rounds at commit abc, on one machine (16-core Xeon).", caption)
}

func TestRenderRates_ShowsRatesSoThatHigherIsFaster(t *testing.T) {
	text, err := parse(`
BenchmarkA/impl=waitlist 5 2000 ns/op
BenchmarkA/impl=plain 5 4000 ns/op
BenchmarkA/impl=yielding 5 1000 ns/op
BenchmarkA/impl=Peers 5 1600 ns/op
BenchmarkA/impl=Deadline 5 2000 ns/op
BenchmarkA/impl=window256 5 2500 ns/op
`).renderRates(rateTable{rows: []row{{"a", "A", perOp}}, columns: nodeTable.columns})
	require.NoError(t, err)
	require.Contains(t, text, "| a | 500,000 | 2× | 0.5× | 1.2× | 1× | 0.8× |\n")
}

func TestRenderExecutors_ShowsProcessorTimeBesideThatOfTheSameCores(t *testing.T) {
	text, err := parse(`
BenchmarkA/cores=1/impl=WatermarkList 5 1 ns/op 200 cpu-ns/op
BenchmarkA/cores=1/impl=WaitingList 5 1 ns/op 300 cpu-ns/op
BenchmarkA/cores=1/impl=hand 5 1 ns/op 100 cpu-ns/op
BenchmarkA/cores=2/impl=WatermarkList 5 1 ns/op 800 cpu-ns/op
BenchmarkA/cores=2/impl=WaitingList 5 1 ns/op 900 cpu-ns/op
BenchmarkA/cores=2/impl=hand 5 1 ns/op 200 cpu-ns/op
`).renderExecutors([]row{{"a", "A", processorPerOp}})
	require.NoError(t, err)
	require.Contains(t, text, "| a | 200 ns (2×) | 800 ns (4×) | 300 ns (3×) | 900 ns (4.5×) |\n")
}

func TestQuartile_IgnoresSlowRoundsAndALuckyOne(t *testing.T) {
	var rounds strings.Builder
	for _, ns := range []int{600, 310, 100, 640, 300, 620, 610, 320, 630} {
		fmt.Fprintf(&rounds, "BenchmarkA/impl=waitlist 5 %d ns/op\n", ns)
	}
	res := parse(rounds.String())
	res.quartile = true
	require.Equal(t, "310 ns", res.figure(row{"a", "A", perOp}, library))
}

func TestRun_DoesNotPublishAnInterruptedRun(t *testing.T) {
	err := run(strings.NewReader("BenchmarkA/impl=waitlist 5 300 ns/op\n"), io.Discard, "RESULTS.md", false, false)
	require.ErrorContains(t, err, "incomplete")
}

func TestRun_FailsIfABenchmarkIsMissing(t *testing.T) {
	require.ErrorContains(t, run(strings.NewReader("PASS\n"), io.Discard, "", false, false), "no ns/op for Bare")
	require.ErrorContains(t, run(strings.NewReader("PASS\n"), io.Discard, "", false, true), "no ns/op for Node")
}

func TestReplaceTable_KeepsTheProse(t *testing.T) {
	page, err := replaceTable([]byte("\n## A\n\nMedians of 1\n\n|old\n|old\n\nprose\n\n|other\n"), "A", "|new\n")
	require.NoError(t, err)
	require.Equal(t, "\n## A\n\n|new\n\nprose\n\n|other\n", string(page))
	_, err = replaceTable(page, "B", "")
	require.Error(t, err)
}

func TestTables_HaveASectionAndShowEachFigureOnce(t *testing.T) {
	page, err := os.ReadFile("../RESULTS.md")
	require.NoError(t, err)
	for _, title := range []string{headlinesTitle, executorsTitle, nodeTable.title, logTable.title} {
		_, err := replaceTable(page, title, "")
		require.NoError(t, err)
	}
	seen := map[string]bool{}
	for _, table := range tables {
		_, err := replaceTable(page, table.title, "")
		require.Equal(t, table.published, err == nil, table.title)
		for _, r := range table.rows {
			require.False(t, seen[r.benchmark+r.unit], r.label)
			seen[r.benchmark+r.unit] = true
		}
	}
}
