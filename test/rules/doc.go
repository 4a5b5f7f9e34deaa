// Package rules tests the rules that a user can see, through the public API: the life of a request, and what both
// lists promise alike. The tests beside the sources, in the root, are for one source file each.
package rules
