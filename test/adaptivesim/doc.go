// Package adaptivesim measures the latency and load of fanout.Call with Options.Adaptive, on a
// simulated cluster, in virtual time.
//
//	go test ./test/adaptivesim                         # a few scenes
//	go test ./test/adaptivesim -all                    # every scene, with three seeds
//	go test ./test/adaptivesim -all -v -run Baselines  # the other policies, for comparison
//	go test ./test/adaptivesim -v -run Plot -plot      # redraws docs/adaptive.svg
//
// Each replica is a queue with a few workers. Service times are log-normal, and 2% of the requests take ten times as long.
package adaptivesim
