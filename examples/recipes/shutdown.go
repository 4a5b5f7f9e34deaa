package recipes

import (
	"context"
	"errors"
	"sync"
)

// list is a WaitingList, a WatermarkList, or the List of a fanout group.
type list interface {
	Shutdown(context.Context) error
	Done() <-chan struct{}
}

// shutdown returns when every request of the lists has ended and every callback has returned. It lets requests finish
// until ctx ends, and then aborts the rest, in all lists at once. Stop accepting work first, but keep passing on the
// peers' responses.
//
// Give the lists in the order in which a request passes through them, since one that is shutting down rejects the second
// half of a request. That protects a request that enters the next list while it is parked, or from its callback. A
// handler that calls Wait on one list and then on another is in neither for a moment, so wait for such handlers first.
func shutdown(ctx context.Context, lists ...list) error {
	errs := make([]error, len(lists))
	var wg sync.WaitGroup
	for i, l := range lists {
		wg.Go(func() {
			errs[i] = l.Shutdown(ctx)
			<-l.Done()
		})
		select {
		case <-l.Done():
		case <-ctx.Done(): // a callback of this list may be waiting in a later one
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}
