// Command mutate plants small faults in the code and tells which of them no test notices.
//
//	go -C internal/tools run ./mutate
//	go -C internal/tools run ./mutate -files session.go,join.go
//
// All faults are compiled into the same test binaries and switched on one at a time by the environment, so
// nothing is built for a single fault. Each is tried on the tests that run through it. What was found is
// kept in a folder: a run that was stopped goes on where it was, until a file of the module changes.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// packages are mutated; the others are the evidence, or built on them.
var packages = []string{"internal/agenda", "internal/slots", "internal/table", "internal/threshold", "."}

// passes are made in this order, by what is still alive: the tests of the packages below the root, those of the lists
// that are cheap, the race detector, and the dear tests.
func passes() (all []pass) {
	for _, dir := range packages[:len(packages)-1] {
		all = append(all, pass{suite{dir, false}, false}, pass{suite{dir, false}, true})
	}
	dirs := []string{".", "test/rules", "test/oracle"}
	for _, dir := range dirs {
		all = append(all, pass{suite{dir, false}, false})
	}
	for _, dir := range []string{"test/rules", ".", "test/oracle"} { // the cheapest first
		all = append(all, pass{suite{dir, true}, false})
	}
	for _, dir := range dirs {
		all = append(all, pass{suite{dir, false}, true})
	}
	return all
}

func main() {
	module := flag.String("module", "../..", "the module to mutate")
	work := flag.String("work", os.TempDir(), "where to make the folder waitlist-mutants, with binaries and results")
	files := flag.String("files", "", "mutate only these files and folders, separated by commas")
	again := flag.String("again", "", "try only the mutants in this file: survivors of another run")
	cores := flag.Int("p", runtime.NumCPU(), "how many tests to run at once")
	flag.Parse()
	if err := mutate(*module, filepath.Join(*work, "waitlist-mutants"), *files, *again, *cores); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func mutate(module, work, files, again string, cores int) error {
	module, err := filepath.Abs(module)
	if err != nil {
		return err
	}
	equivalent, err := readList(filepath.Join(module, "internal/tools/mutate/equivalent.txt"))
	if err != nil {
		return err
	}
	var wanted map[string]bool
	if again != "" {
		if wanted, err = readList(again); err != nil {
			return err
		}
	}
	p, err := prepare(module, work, packages, passes())
	if err != nil {
		return err
	}
	p.cores = cores
	var chosen []*mutant
	stale := maps.Clone(equivalent)
	for _, m := range p.mutants {
		key := p.key(m)
		delete(stale, key)
		if !m.broken && (files == "" || slices.ContainsFunc(strings.Split(files, ","), m.isIn)) && (again == "" || wanted[key]) {
			m.equivalent = equivalent[key]
			chosen = append(chosen, m)
		}
	}
	start := time.Now()
	if err := p.try(chosen); err != nil {
		return err
	}
	fmt.Printf("tried in %v\n", time.Since(start).Round(time.Second))
	for key := range stale {
		fmt.Printf("\nequivalent.txt has what the code has no longer:\n%s", key)
	}
	p.report(chosen)
	return nil
}
