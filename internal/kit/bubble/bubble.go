// Package bubble bounds a test in virtual time. It is apart from kit, so that the adapters can use
// it without requiring goleak.
package bubble

import (
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

// Test is [synctest.Test] for code that has a ticker, such as pipeline.Run. A ticker keeps
// synctest from detecting a deadlock, so a stuck test would spin and grow until go test times out.
// Test instead panics with the stacks of all goroutines after six hours of virtual time.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		watchdog := time.AfterFunc(6*time.Hour, func() {
			debug.SetTraceback("all")
			panic(t.Name() + " is still running after six hours of virtual time")
		})
		t.Cleanup(func() { watchdog.Stop() })
		test(t)
	})
}
