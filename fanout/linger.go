package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
)

// lingerState is the state of Options.Linger. The entry ends as soon as the quorum is met, so the
// list counts the call as a success and can no longer fail it. The flight concludes when the entry
// has ended and the wait is over. Those two events can happen in either order.
type lingerState struct {
	period time.Duration // immutable

	begun      bool           // the quorum is met, and some peers had not responded
	entryEnded bool           // the list has called Ended
	timer      waitlist.Timer // nil under Forever
}

func (f *flight[P, T]) allCounted() bool { return int(f.counted) == len(f.legs) }

func (f *flight[P, T]) beginLingerLocked() {
	f.linger.begun = true
	if f.linger.period != waitlist.Forever {
		f.linger.timer = f.group.clock.AfterFunc(f.linger.period, f.stopLingering)
	}
}

// stopLingering ends the wait of a call that has met its quorum.
func (f *flight[P, T]) stopLingering() { f.interrupt(nil) }
