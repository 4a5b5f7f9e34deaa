// Package dskit benchmarks package fanout against github.com/grafana/dskit/ring and against plain goroutines, on Unix.
// It is a module of its own because dskit needs a newer Go and a replace directive. bench/RESULTS.md has the results.
//
//	go test -run '^$' -bench . -benchtime 3s
package dskit
