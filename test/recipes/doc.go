// Package recipes holds the code that docs/recipes.md lists, and its tests. It exports nothing: copy what you need.
//
// After a change, run "go test ./test/docs -update" to copy the code into the docs.
package recipes
