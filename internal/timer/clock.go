package timer

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Never is a time that does not come.
const Never = math.MaxInt64

// Add returns the time d after now, or Never if that overflows. A negative d counts as 0.
func Add(now int64, d time.Duration) int64 {
	if at := now + max(0, int64(d)); at >= now {
		return at
	}
	return Never
}

// Source is a clock other than the system's. Its methods are user code and may panic.
type Source interface {
	Now() time.Time
	AfterFunc(d time.Duration, f func()) Alarm
}

// Fake is the library's own fake clock. Unlike any other Source, a Fake is not user code: it never
// blocks, panics or goes back.
type Fake interface {
	Source

	// SetAlarm arms an alarm to call f at the given time, and returns that alarm. If alarm is nil,
	// SetAlarm creates it.
	SetAlarm(alarm Alarm, at time.Time, f func()) Alarm
}

// Alarm is a timer of a Source.
type Alarm interface {
	Stop() bool
	Reset(d time.Duration) bool
}

// clock tells the time in nanoseconds since an epoch, and never goes back.
type clock struct {
	source Source // nil: the system clock
	epoch  time.Time
	latest atomic.Int64 // the latest reading of source

	// The first reading of source moves the epoch forward. A test may create a list at the zero
	// time and then set its clock to today, and an int64 cannot hold that many nanoseconds.
	first sync.Once
}

// Now reads the clock. If a Source goes back, time stands still until it has caught up.
func (c *clock) Now() int64 {
	if c.source == nil {
		return int64(time.Since(c.epoch))
	}
	now, _ := c.Read()
	return now
}

// Read is Now, and also returns how far the Source is behind its latest reading.
func (c *clock) Read() (now, behind int64) {
	if c.source == nil {
		return c.Now(), 0
	}
	reading := c.source.Now()
	c.first.Do(func() {
		if reading.After(c.epoch) {
			c.epoch = reading
		}
	})
	now = min(c.Offset(reading), Never-1) // an entry without a deadline must never be due
	for {
		latest := c.latest.Load()
		if now <= latest {
			return latest, latest - now
		}
		if c.latest.CompareAndSwap(latest, now) {
			return now, 0
		}
	}
}

// ReadInto stores the time in now. If the Source panics or exits, now holds its latest reading.
func (c *clock) ReadInto(now *int64) {
	*now = c.Latest()
	*now = c.Now()
}

// Latest returns the latest reading of a Source.
func (c *clock) Latest() int64 { return c.latest.Load() }

// Time converts a reading to a time.
func (c *clock) Time(at int64) time.Time { return c.epoch.Add(time.Duration(at)) }

// UnixNano converts a reading to nanoseconds since the Unix epoch.
func (c *clock) UnixNano(at int64) int64 { return c.epoch.UnixNano() + at }

// Offset is the inverse of Time. The clock must have been read.
func (c *clock) Offset(t time.Time) int64 { return int64(t.Sub(c.epoch)) }

// MayBeSynthetic reports whether the goroutine that read now may be in a testing/synctest bubble.
//
// Times in a bubble have no monotonic reading, which reveals a clock that was created inside a
// bubble. They also start in the year 2000, so now is negative for a clock that was created
// outside.
func (c *clock) MayBeSynthetic(now int64) bool {
	return c.source != nil || now < 0 || c.epoch == c.epoch.Round(0)
}
