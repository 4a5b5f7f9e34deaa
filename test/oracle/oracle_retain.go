package oracle

import "slices"

// abandoned counts the parked entries that have no request.
func (o *oracle[K]) abandoned() (n int) {
	for _, e := range o.parked {
		if len(e.requests) == 0 {
			n++
		}
	}
	return n
}

// outcomeAt returns the entry whose outcome is retained under a key, or nil. It may still be settling.
func (o *oracle[K]) outcomeAt(key K) *entry[K] {
	if e := o.settlingAt(key); e != nil && e.outcome != nil {
		return e
	}
	return findIn(o.retained, key)
}

// retain keeps the outcome of an entry that has ended and settled, if it has one.
func (o *oracle[K]) retain(e *entry[K]) {
	if e.outcome != nil && !o.closed {
		e.expires.set = o.now()
		o.retained = append(o.retained, e)
	}
}

// retry gives a retained outcome to a request. The entry's OnSettled callback does not wait for it.
func (o *oracle[K]) retry(e *entry[K], r *request[K]) {
	o.counters.Added++
	o.counters.Joined++
	o.seen[seenRetry]++
	r.entry, r.since = &entry[K]{key: e.key, quorum: e.quorum, ended: true}, o.now()
	o.finish(r, e.how)
	o.ended[r].view = *e.outcome
}

// expireRetained drops the outcomes whose time has passed.
func (o *oracle[K]) expireRetained(inclusive bool) {
	before := len(o.retained)
	o.retained = slices.DeleteFunc(o.retained, func(e *entry[K]) bool { return e.expires.expired(o.now(), inclusive) })
	o.seen[seenExpiry] += before - len(o.retained)
}

// rejectNew begins a shutdown.
func (o *oracle[K]) rejectNew() { o.closed, o.retained = true, nil }
