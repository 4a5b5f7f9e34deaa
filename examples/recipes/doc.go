// Package recipes holds short patterns to copy. The larger recipes have a folder each: primary,
// term, host and grpcnode. README.md lists all recipes by task. The comment of each says what it
// guarantees, and what it needs of your store or transport.
//
// After a change, run "go test ./test/docs -update" in the root module to copy the code into the docs.
package recipes
