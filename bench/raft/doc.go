// Package raft benchmarks a whole log on pipeline.RunLog against github.com/hashicorp/raft. It is a
// module of its own, so that the other benchmarks do not depend on that library. bench/RESULTS.md
// has the results.
//
//	go test -run '^$' -bench . -benchtime 1x -count 10
package raft
