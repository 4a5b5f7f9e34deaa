package recipes

import (
	"time"

	"github.com/waitlist-go/waitlist"
)

// newTickedList returns a list whose requests time out after so many calls of tick, however long those take. Call tick
// where you tick Raft, and a paused process times nothing out when it resumes. Timeout callbacks run inside tick.
//
// Every duration on this list counts ticks, so write it with ticks, as in Timeout(ticks(5)). Give each Wait that option,
// or a deadline of its ctx replaces the list's timeout.
func newTickedList(timeout int) (list *waitlist.WaitingList[uint64], tick func()) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	list = waitlist.New[uint64](waitlist.Options{Clock: clock, Timeout: ticks(timeout)})
	return list, func() { clock.Advance(ticks(1)) }
}

// ticks returns n ticks as a duration. Metrics and the debug page show a tick as one second.
func ticks(n int) time.Duration { return time.Duration(n) * time.Second }
