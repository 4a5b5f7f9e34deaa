// Package quick keeps tests short unless WAITLIST_FULL=1 is set. It is apart from kit, which
// imports the library, so that the library's internal packages can use it.
package quick

import (
	"os"
	"path"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
)

// UnderRace reports whether the race detector is built in.
var UnderRace = sync.OnceValue(func() bool {
	info, _ := debug.ReadBuildInfo()
	return info != nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
})

// Run reports whether this is a quick run, which is the default. WAITLIST_FULL=1 selects the full
// length, and -short overrides that.
func Run() bool {
	switch full := os.Getenv("WAITLIST_FULL"); full {
	case "", "0":
		return true
	case "1":
		return testing.Short()
	default:
		panic("WAITLIST_FULL is neither 0 nor 1: " + full)
	}
}

// Long skips a test in a quick run, unless it is a subtest whose name is in except.
func Long(t *testing.T, except ...string) {
	t.Helper()
	if Run() && !slices.Contains(except, path.Base(t.Name())) {
		t.Skip("needs WAITLIST_FULL=1")
	}
}

// Sized returns small in a quick run, and otherwise full.
func Sized(full, small int) int {
	if Run() {
		return small
	}
	return full
}
