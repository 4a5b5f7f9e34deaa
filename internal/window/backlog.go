package window

import (
	"slices"
	"time"
)

// Backlog records when a log reached the entries that it has not committed yet. Unlike [Heads], it
// remembers an entry for as long as a stall lasts.
//
// Each mark covers a second, or a quarter of the backlog's age if that is longer. A stall of a day
// therefore takes about 50 marks. In return, once the watermark has moved into a backlog, the age
// can be too high by a quarter of what it was when the entry was appended.
type Backlog struct{ marks []mark }

// Update records the watermark and the end of the log, and returns the age of the oldest entry
// between them, or 0 if there is none.
func (b *Backlog) Update(now time.Time, watermark, end uint64) (age time.Duration) {
	if n := len(b.marks); n == 0 || b.marks[n-1].value <= watermark { // every mark has committed
		b.Clear()
		if end > watermark {
			b.marks = append(b.marks, mark{now, end})
		}
		return 0
	}
	b.marks = slices.DeleteFunc(b.marks, func(m mark) bool { return m.value <= watermark })
	age = now.Sub(b.marks[0].at)
	switch newest := &b.marks[len(b.marks)-1]; {
	case end <= newest.value: // the log has not grown
	case now.Sub(newest.at) < max(time.Second, age/4):
		newest.value = end
	default:
		b.marks = append(b.marks, mark{now, end})
	}
	return age
}

// Clear forgets all recorded indexes.
func (b *Backlog) Clear() { b.marks = b.marks[:0] }
