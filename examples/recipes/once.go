package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/waitlist-go/waitlist"
)

var errReusedID = errors.New("request id was used for another write")

// writeOnce runs one attempt at a time for a request id, however often the client retries, and none for a minute after
// a success. A retry gets the result of the attempt in flight, or that success. If its row differs from the attempt's,
// it gets errReusedID instead. In a multi-tenant server, make the tenant part of the id.
//
// attempt is any write with a timeout of its own. It continues if its client leaves. Only the attempt may end the entry,
// so once must be a list of its own: pass it no responses, and do not call FailAll on it. Its Capacity must hold
// a minute of successes, so it cannot protect the peers from overload. The attempt must do that.
//
// attempt can still run after writeOnce has returned, so what attempt reads must not change. Copy a
// reused buffer before the call, not inside attempt.
//
// Peers must still deduplicate, because a retry is sent again after a failure, after that minute, after a restart, or
// by another node.
func writeOnce(ctx context.Context, once *waitlist.WaitingList[uint64], id uint64, r row, attempt func(row) error) error {
	out, err := once.Wait(ctx, id, waitlist.External(), func() error {
		go func() {
			if err := attempt(r); err != nil {
				once.Fail(id, failedAttempt{err, r})
			} else {
				once.Complete(id, r) // for large requests, retain a SHA-256 instead
			}
		}()
		return nil
	}, waitlist.OrJoin(), waitlist.Retain(time.Minute), waitlist.Timeout(waitlist.Forever))

	attempted := r
	var failed failedAttempt
	if errors.As(err, &failed) {
		attempted, err = failed.row, failed.error
	} else if err == nil {
		attempted = out.Value.(row)
	}
	if attempted != r {
		return errReusedID
	}
	return err
}

type failedAttempt struct {
	error
	row row
}
