// Package kit holds what the tests of several packages share. There are races, notes of outcomes, and a list on a
// fake clock with every way to end a request.
package kit
