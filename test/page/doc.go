// Package page holds the tests of package debug in a real browser. They need Chromium:
// see install.sh. Without it they are skipped, in CI (CI is set) they fail.
//
//	go test ./...          the tests
//	go test ./... -update  also takes docs/page.png, which the README shows
//	go test . -shots DIR   also saves screenshots of the scenes
package page
