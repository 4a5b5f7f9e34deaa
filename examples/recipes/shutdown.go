package recipes

import (
	"context"
	"errors"
)

// list is a WaitingList, a WatermarkList, or the List of a fanout group.
type list interface {
	Shutdown(context.Context) error
	Done() <-chan struct{}
}

// shutdown returns when every request of the lists has ended and every callback has returned. It lets requests finish
// until ctx ends, and then aborts the rest. Stop accepting work first, but keep passing on the peers' responses.
//
// Give the lists in the order in which a request passes through them, since one that is shutting down rejects the second
// half of a request. That protects a request that enters the next list while it is parked, or from its callback. A
// handler that calls Wait on one list and then on another is in neither for a moment, so wait for such handlers first.
func shutdown(ctx context.Context, lists ...list) (err error) {
	for _, l := range lists {
		err = errors.Join(err, l.Shutdown(ctx))
		<-l.Done()
	}
	return err
}
