package guard_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/guard"
)

func TestFinish_RunsEveryStepAndPropagatesTheFirstUnhandledPanic(t *testing.T) {
	const (
		returns = iota
		exits
		panicsHandled
		panics
		panicsHandledWhileExiting
		kinds
	)
	framed := func(work func(), caught func(any) bool) {
		var f guard.Frame
		defer f.Catch(work, caught)
		work()
		f.Returned = true
	}
	for _, run := range []func(func(), func(any) bool){guard.Finish, framed} {
		for n := range kinds * kinds * kinds {
			steps, taken := []int{n % kinds, n / kinds % kinds, n / kinds / kinds}, 0
			var want any
			returned, wantReturn, result := false, true, make(chan any)
			go func() {
				defer func() { result <- recover() }()
				run(func() {
					for taken < len(steps) {
						step := steps[taken]
						taken++
						wantReturn = wantReturn && (step == returns || step == panicsHandled)
						switch step {
						case panicsHandled:
							panic("handled")
						case panics:
							if want == nil {
								want = taken
							}
							panic(taken)
						case panicsHandledWhileExiting:
							defer panic("handled")
							fallthrough
						case exits:
							runtime.Goexit()
						}
					}
				}, func(value any) bool { return value == "handled" })
				returned = true
			}()
			got := <-result
			require.Equal(t, want, got, steps)
			require.Equal(t, wantReturn, returned, steps)
			require.Equal(t, len(steps), taken, steps)
		}
	}
}
