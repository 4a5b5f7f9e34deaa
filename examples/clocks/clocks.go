// Package clocks makes the clocks of two test libraries a [waitlist.Clock], so that a list follows the clock
// that the rest of your tests already moves. Copy the one that you need: each is a dozen lines.
package clocks

import (
	"time"

	"github.com/coder/quartz"
	"github.com/jonboulle/clockwork"
	"github.com/waitlist-go/waitlist"
)

// Clockwork is a clock of github.com/jonboulle/clockwork. Its fake clock fires each timer on a new
// goroutine, so test in a synctest bubble, and call synctest.Wait before and after each Advance.
func Clockwork(c clockwork.Clock) waitlist.Clock { return ofClockwork{c} }

type ofClockwork struct{ clock clockwork.Clock }

func (c ofClockwork) Now() time.Time { return c.clock.Now() }

func (c ofClockwork) AfterFunc(d time.Duration, f func()) waitlist.Timer {
	return c.clock.AfterFunc(d, f)
}

// Quartz is a clock of github.com/coder/quartz. Its mock fails the test if one Advance passes a
// timer, and a list may keep its timer set for a request that has already ended. So move the mock
// from timer to timer, with a copy of advanceQuartz in clocks_test.go.
func Quartz(c quartz.Clock) waitlist.Clock { return ofQuartz{c} }

type ofQuartz struct{ clock quartz.Clock }

func (c ofQuartz) Now() time.Time { return c.clock.Now() }

func (c ofQuartz) AfterFunc(d time.Duration, f func()) waitlist.Timer {
	return quartzTimer{c.clock.AfterFunc(d, f)}
}

// quartzTimer leaves out the tags that a quartz timer's methods take.
type quartzTimer struct{ timer *quartz.Timer }

func (t quartzTimer) Stop() bool { return t.timer.Stop() }

func (t quartzTimer) Reset(d time.Duration) bool { return t.timer.Reset(d) }
