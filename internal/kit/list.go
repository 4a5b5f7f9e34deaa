package kit

import (
	"context"
	"iter"

	"github.com/waitlist-go/waitlist"
)

// List has the methods that both lists share.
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

// Poison overwrites a list's free memory if the build tag waitlistproof is set, so that a stale reference fails.
func PoisonFreeMemory(list any) {
	if p, ok := list.(interface{ Poison() }); ok {
		p.Poison()
	}
}
