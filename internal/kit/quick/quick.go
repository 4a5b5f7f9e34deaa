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

// UnderRace reports whether the race detector is built in. The detector slows code down, allocates
// memory, and makes a sync.Pool drop items at random.
var UnderRace = sync.OnceValue(func() bool {
	info, _ := debug.ReadBuildInfo()
	return info != nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
})

// Enabled reports whether this is a quick run, which is the default. WAITLIST_FULL=1 selects the
// full length, and -short overrides that.
func Enabled() bool {
	switch full := os.Getenv("WAITLIST_FULL"); full {
	case "", "0":
		return true
	case "1":
		return testing.Short()
	default:
		panic("WAITLIST_FULL is neither 0 nor 1: " + full)
	}
}

// Skip skips the test in a quick run.
func Skip(t *testing.T) {
	t.Helper()
	if Enabled() {
		t.Skip("needs WAITLIST_FULL=1")
	}
}

// SkipAllBut skips a subtest in a quick run, unless the subtest has one of the given names.
func SkipAllBut(t *testing.T, names ...string) {
	t.Helper()
	if !slices.Contains(names, path.Base(t.Name())) {
		Skip(t)
	}
}

// FullOrShort returns short in a quick run, and otherwise full.
func FullOrShort(full, short int) int {
	if Enabled() {
		return short
	}
	return full
}
