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
