// Package docs tests the documentation: its code blocks, figures, links and test commands.
//
// A Go block that follows a comment such as <!-- beginTerm term.propose --> is a copy of those functions from
// examples/recipes, without their doc comments, or of the body of that Example. To refresh the copies, run
//
//	go test ./test/docs -update
package docs
