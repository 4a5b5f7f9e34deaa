// Package recipes holds short patterns to copy, one in each file. docs/recipes.md lists them. The comment of each says
// what it guarantees, and what it needs of your store or transport.
//
// test/README.md says how the recipes are checked.
//
// After a change, run "go test ./test/docs -update" in the root module to copy the code into the docs.
package recipes
