package oracle

import (
	"context"
	"fmt"
	"iter"

	"github.com/waitlist-go/waitlist"
)

// List is what both lists have in common.
type List[K comparable] interface {
	FailAll(err error) (ended int)
	Sweep() (expired int)
	Len() int
	All() iter.Seq[waitlist.Parked[K]]
	Oldest(n int) []waitlist.Parked[K]
	Name() string
	Stats() waitlist.Stats
	Shutdown(ctx context.Context) error
	Close() error
	Done() <-chan struct{}
}

// inspect checks the inside of a list or a session, if the build tag waitlistproof is set. Nobody may use it
// meanwhile.
func inspect(inside any) error {
	if c, ok := inside.(interface{ CheckInvariants() error }); ok {
		if err := c.CheckInvariants(); err != nil {
			return fmt.Errorf("inside: %w", err)
		}
	}
	return nil
}

// spoil overwrites the free memory of a list, if the build tag waitlistproof is set. Whoever still uses that memory
// panics, or follows a link to nowhere.
func spoil(list any) {
	if p, ok := list.(interface{ Poison() }); ok {
		p.Poison()
	}
}
