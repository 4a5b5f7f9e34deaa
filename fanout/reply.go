package fanout

import "slices"

// Reply is what the RPC to one peer returned, or the reason why there is no response from that
// peer.
type Reply[P comparable, T any] struct {
	Peer  P
	Value T
	Err   error
	Used  bool // the call succeeded, and this reply is part of its quorum
}

// replies returns the caller's replies in order of arrival. The flight has ended.
func (f *flight[P, T]) replies() []Reply[P, T] {
	if f.counted == 0 {
		return nil
	}
	replies := make([]Reply[P, T], f.counted)
	for i := range f.peers {
		switch p := &f.peers[i]; p.status {
		case succeeded, failed:
			replies[p.arrival] = Reply[P, T]{p.name, p.value, p.failure, p.used}
		case unavailable: // its RPC may yet write the value
			replies[p.arrival] = Reply[P, T]{Peer: p.name, Err: p.failure, Used: p.used}
		}
	}
	if f.err != nil {
		return replies
	}
	return slices.DeleteFunc(replies, func(r Reply[P, T]) bool { return !r.Used })
}

// allReplies returns the replies for Settled. The flight has ended, and all RPCs have returned.
func (f *flight[P, T]) allReplies() []Reply[P, T] {
	if !f.sent() {
		return nil
	}
	all := make([]Reply[P, T], 0, len(f.peers))
	for i := range f.peers {
		if p := &f.peers[i]; p.rpc == returned || p.status == unavailable {
			all = append(all, Reply[P, T]{p.name, p.value, p.finalErr(), p.used})
		}
	}
	return all
}

// peerErrorsLocked returns the peers that have failed, and those that were called and have not
// responded.
func (f *flight[P, T]) peerErrorsLocked() (errs []peerError) {
	for i := range f.peers {
		if p := &f.peers[i]; p.failure != nil || p.unheard() {
			errs = append(errs, peerError{p.name, p.failure})
		}
	}
	return errs
}
