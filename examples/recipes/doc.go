// Package recipes holds short patterns to copy, one in each file. docs/recipes.md lists them. The comment of each says
// what it guarantees, and what it needs of your store or transport.
//
// The tests run these same functions in a simulation with lost, late and duplicated messages, paused peers and
// impatient clients. To run more seeds than the default:
//
//	go test ./recipes -seeds 10000 -timeout 1h
//
// After a change, run "go test ./test/docs -update" in the root module to copy the code into the docs.
package recipes
