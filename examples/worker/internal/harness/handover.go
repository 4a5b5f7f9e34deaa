package harness

import (
	"slices"
	"time"
)

// Handover describes how the jobs of a stopped worker reached its replacement.
type Handover struct {
	Held, Finished, Returned int
	Stopped                  time.Duration // from the signal until the end of the process
	lease                    time.Duration // from the signal until another has it
	All                      time.Duration // from the signal until another has all that was not finished
	Waited                   time.Duration // the longest time from release to redelivery
}

// MeasureHandover computes a handover from the events, the time of the signal and the time of the exit.
func MeasureHandover(events *EventLog, from, to string, signalled, gone time.Time) (h Handover) {
	h.Stopped = gone.Sub(signalled)
	for _, r := range events.All(to, "lease") {
		if r.At.After(signalled) {
			h.lease = r.At.Sub(signalled)
			break
		}
	}
	ends := slices.Concat(events.All(from, "done"), events.All(from, "returned"))
	for _, c := range events.All(from, "claimed") {
		released := signalled // by a worker that was killed
		i := slices.IndexFunc(ends, func(r Record) bool { return r.Seq == c.Seq && r.Delivery == c.Delivery })
		if i >= 0 {
			released = ends[i].At
			if released.Before(signalled) {
				continue
			}
		}
		h.Held++
		if i >= 0 && ends[i].What == "done" {
			h.Finished++
			continue
		}
		if i >= 0 {
			h.Returned++
		}
		for _, r := range events.All(to, "claimed") {
			if r.Seq == c.Seq && r.Delivery > c.Delivery {
				h.Waited = max(h.Waited, r.At.Sub(released))
				h.All = max(h.All, r.At.Sub(signalled))
				break
			}
		}
	}
	return h
}
