package kit

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"go.uber.org/goleak"
)

var runnableState = regexp.MustCompile(`in state (runnable|running|preempted)`)

// Leaks is [goleak.Find], but tries again while a goroutine that it finds can run. That one may be about to exit, and a
// busy machine can delay it for longer than goleak waits.
func FindLeaks(opts ...goleak.Option) (err error) {
	for range 200 { // over a minute, for one that spins
		if err = goleak.Find(opts...); err == nil || !runnableState.MatchString(err.Error()) {
			break
		}
	}
	return err
}

// Main is a TestMain that fails if the tests leave a goroutine behind.
func RunAndCheckLeaks(m *testing.M) {
	if m.Run() != 0 {
		return // go test exits with the result of Run
	}
	if err := FindLeaks(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
