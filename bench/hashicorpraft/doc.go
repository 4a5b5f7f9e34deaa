// Package hashicorpraft benchmarks a whole log on pipeline.RunLog against
// github.com/hashicorp/raft. bench/RESULTS.md has the results.
//
//	go test -run '^$' -bench . -benchtime 1x -count 10
package hashicorpraft
