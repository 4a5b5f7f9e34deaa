package kit

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"go.uber.org/goleak"
)

var runnableState = regexp.MustCompile(`in state (runnable|running|preempted)`)

// FindLeaks is [goleak.Find], but retries while a goroutine that it finds is runnable. Such a
// goroutine may be about to exit, and a busy machine can delay it for longer than goleak waits.
func FindLeaks(opts ...goleak.Option) (err error) {
	for range 200 { // gives up on a spinning goroutine after more than a minute
		if err = goleak.Find(opts...); err == nil || !runnableState.MatchString(err.Error()) {
			break
		}
	}
	return err
}

// RunAndCheckLeaks is the body of a TestMain. It runs the tests, and fails if they leak a
// goroutine.
func RunAndCheckLeaks(m *testing.M) {
	if m.Run() != 0 {
		return // go test exits with the result of Run
	}
	if err := FindLeaks(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
