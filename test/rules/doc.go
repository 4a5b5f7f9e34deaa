// Package rules tests the documented contract through the public API, in files by subject. The both_ files run
// each test on both kinds of list, and the race_ files make calls collide.
package rules
