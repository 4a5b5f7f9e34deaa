// Package quick shortens tests under the race detector and with -short. It is apart from kit, which imports the
// library, so that the library's internal packages can use it.
package quick

import (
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

// Run reports whether this is a quick run.
func Run() bool { return UnderRace() || testing.Short() }

// Sized returns small in a quick run, and otherwise full.
func Sized(full, small int) int {
	if Run() {
		return small
	}
	return full
}
