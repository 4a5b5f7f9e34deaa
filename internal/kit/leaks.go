package kit

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"go.uber.org/goleak"
)

var unblocked = regexp.MustCompile(`in state (runnable|running|preempted)`)

// Leaks is [goleak.Find], but gives up only once the goroutines that it finds are all blocked. One that can run may be
// about to exit, and a busy machine can delay that for longer than goleak waits.
func Leaks(opts ...goleak.Option) error {
	for {
		if err := goleak.Find(opts...); err == nil || !unblocked.MatchString(err.Error()) {
			return err
		}
	}
}

// Main is a TestMain that fails if the tests leave a goroutine behind.
func Main(m *testing.M) {
	if m.Run() != 0 {
		return // go test exits with the result of Run
	}
	if err := Leaks(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
