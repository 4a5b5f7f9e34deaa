// Package docs tests the documentation: its code blocks, figures and links.
//
// A Go block that follows a comment such as <!-- write receive --> is a copy of those declarations from test/recipes, or
// of the body of that Example. To refresh the copies, and the README's figures from bench/RESULTS.md, run
//
//	go test ./test/docs -update
package docs
