package main

import (
	"fmt"

	"github.com/waitlist-go/waitlist"
)

// verify checks what the demo promises. It compares the client's answers with the
// stores, and does not ask the list.
func verify(cl *client, cluster []*node, led *ledger, settles bool) (faults []string) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	led.Lock()
	defer led.Unlock()
	b := books{parked: cl.parked, repeated: cl.repeated}
	for _, n := range cluster {
		b.oldest = max(b.oldest, n.store.oldest())
	}
	for _, r := range cl.sent {
		b.enter(r, cluster)
	}
	for _, f := range []struct {
		n    int
		what string
	}{
		{b.lost, "got no answer"},
		{b.repeated, "got more than one answer"},
		{b.minority, "committed without a majority that holds it"},
		{b.altered, "on a node with another key or value"},
	} {
		if f.n > 0 {
			faults = append(faults, counted(f.n, "write")+" "+f.what)
		}
	}
	if b.lost == 0 && led.calls != b.parked {
		faults = append(faults, counted(led.calls, "callback")+" for "+counted(b.parked, "parked write"))
	}
	if settles && led.settles != led.calls {
		faults = append(faults, counted(led.settles, "write")+" settled of "+thousands(led.calls))
	}
	if cl.strange > 0 {
		faults = append(faults, counted(cl.strange, "answer")+" to no write")
	}
	return faults
}

// books are what verify counts of the client's writes.
type books struct {
	parked, lost, repeated, minority, altered int

	oldest uint64 // what stores may have forgotten, up to this id
}

// enter counts one write.
func (b *books) enter(r record, cluster []*node) {
	switch {
	case r.answers == 0:
		b.lost++
		return
	case r.answers > 1:
		b.repeated++
	}
	if r.stored == 0 {
		return
	}
	b.parked++
	if r.stored <= b.oldest {
		return
	}
	holders := 0
	for _, n := range cluster {
		o, ok := n.store.get(r.stored)
		switch {
		case ok && o.key == r.write.key && o.value == r.write.value:
			holders++
		case ok:
			b.altered++
		}
	}
	if r.end == waitlist.EndReached && holders <= len(cluster)/2 {
		b.minority++
	}
}

// compare checks that a peer's store is the leader's.
func compare(lead, peer *node) (faults []string) {
	missing, other := lead.store.compare(peer.store)
	if missing > 0 {
		faults = append(faults, fmt.Sprintf("peer %d lives and lacks %s", peer.id, counted(missing, "write")))
	}
	if other > 0 {
		faults = append(faults, fmt.Sprintf("peer %d has %s that the leader has not", peer.id, counted(other, "write")))
	}
	return faults
}
