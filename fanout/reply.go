package fanout

import (
	"encoding/json"
	"slices"

	"github.com/waitlist-go/waitlist/internal/safetext"
)

// Reply is what the RPC to one peer returned, or the reason why there is no response from that
// peer.
type Reply[P comparable, T any] struct {
	Peer  P
	Value T
	Err   error
	Used  bool // the call succeeded, and this reply is part of its quorum
}

// replies returns the caller's replies in order of arrival. The flight has concluded.
func (f *flight[P, T]) replies() []Reply[P, T] {
	if f.counted == 0 {
		return nil
	}
	replies := make([]Reply[P, T], f.counted)
	for i := range f.legs {
		switch l := &f.legs[i]; l.status {
		case succeeded, failed:
			replies[l.arrival] = Reply[P, T]{l.name, l.value, l.failure, l.used}
		case unavailable: // its RPC may yet write the value
			replies[l.arrival] = Reply[P, T]{Peer: l.name, Err: l.failure, Used: l.used}
		}
	}
	if f.err != nil {
		return replies
	}
	return slices.DeleteFunc(replies, func(r Reply[P, T]) bool { return !r.Used })
}

// allReplies returns the replies for Settled. The flight has concluded, and all RPCs have returned.
func (f *flight[P, T]) allReplies() []Reply[P, T] {
	if !f.sent() {
		return nil
	}
	all := make([]Reply[P, T], 0, len(f.legs))
	for i := range f.legs {
		if l := &f.legs[i]; l.rpc == returned || l.status == unavailable {
			all = append(all, Reply[P, T]{l.name, l.value, l.finalErr(), l.used})
		}
	}
	return all
}

// peerErrorsLocked returns the peers that have failed, and those that were called and have not
// responded.
func (f *flight[P, T]) peerErrorsLocked() (errs []peerError) {
	for i := range f.legs {
		if l := &f.legs[i]; l.failure != nil || l.awaited() {
			errs = append(errs, peerError{l.name, l.failure})
		}
	}
	return errs
}

// MarshalJSON encodes the reply as a JSON object whose keys are the field names. Err is encoded as
// its text, or as null if it is nil.
func (r Reply[P, T]) MarshalJSON() ([]byte, error) {
	return json.Marshal(&struct {
		Peer  P
		Value T
		Err   *string
		Used  bool
	}{r.Peer, r.Value, safetext.OfError(r.Err), r.Used})
}
