package link

import "time"

const (
	// silentAfter is longer than one reconnect takes.
	silentAfter = 4 * time.Second

	// lately is how long a sign of lag counts. A peer that loses its backlog looks healthy until
	// the next one has built up.
	lately = 30 * time.Second
)

// Status is what a Run knows about its peer. Its times are real, whatever the list's clock, and
// zero for never.
type Status struct {
	Open    bool  // there is a connection, which need not work
	Fault   error // why there is no working connection, or nil; never nil unless Open
	Stalled bool  // a connection has stalled, and the peer has not been heard since

	// Waiting reports whether the connection owes a response, and has got none since this status
	// was made. Unlike the fields, it is up to date. It may be called only if Open.
	Waiting func() bool

	Worked    time.Time // when a connection last worked, or else the start of the Run
	Failed    time.Time // when a dial or a connection last failed
	Responded time.Time // when the peer last responded, or was found to have responded to all
	Lagged    time.Time // when it last failed to keep up, although it was alive
	Expected  time.Time // until then, a peer without a connection counts as reconnecting

	Misses bool // it has not been sent every write since shortly before it began to lag
}

// Silent reports whether the peer has been without a working connection for long enough to matter.
func (s Status) Silent(now time.Time) bool { return s.Fault != nil && now.Sub(s.Worked) >= silentAfter }

// Lagging reports whether the peer has lately failed to keep up.
func (s Status) Lagging(now time.Time) bool { return now.Sub(s.Lagged) < lately }
