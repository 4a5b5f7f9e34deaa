package scenario

import (
	"fmt"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
)

// Verify checks what the demo promises. It compares the client's replies with the
// stores, and does not ask the list.
func Verify(cl *Client, all []*cluster.Node, metrics *Metrics, settles bool) (violations []string) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	metrics.Lock()
	defer metrics.Unlock()
	b := audit{parked: cl.parked, repeated: cl.repeated}
	for _, n := range all {
		b.oldest = max(b.oldest, n.Store.Oldest())
	}
	for _, r := range cl.sent {
		b.add(r, all)
	}
	broken := func(n int, noun, what string) {
		if n > 0 {
			violations = append(violations, Counted(n, noun)+" "+what)
		}
	}
	broken(b.lost, "write", "got no answer")
	broken(b.repeated, "write", "got more than one answer")
	broken(b.minority, "write", "committed without a majority that holds it")
	broken(b.altered, "write", "on a node with another key or value")
	if b.lost == 0 && metrics.Calls != b.parked {
		violations = append(violations, Counted(metrics.Calls, "callback")+" for "+Counted(b.parked, "parked write"))
	}
	if settles && metrics.Settles != metrics.Calls {
		violations = append(violations, Counted(metrics.Settles, "write")+" settled of "+Thousands(metrics.Calls))
	}
	broken(cl.unexpected, "answer", "to no write")
	return violations
}

// audit counts the client's writes by what became of them.
type audit struct {
	parked, lost, repeated, minority, altered int

	oldest uint64 // what stores may have forgotten, up to this id
}

// add counts one write.
func (b *audit) add(r record, all []*cluster.Node) {
	switch {
	case r.replies == 0:
		b.lost++
		return
	case r.replies > 1:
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
	for _, n := range all {
		o, ok := n.Store.Get(r.stored)
		switch {
		case ok && o.Key == r.write.Key && o.Value == r.write.Value:
			holders++
		case ok:
			b.altered++
		}
	}
	if r.end == waitlist.EndReached && holders <= len(all)/2 {
		b.minority++
	}
}

// CompareStores checks that a peer's store is the leader's.
func CompareStores(lead, peer *cluster.Node) (violations []string) {
	missing, other := lead.Store.Compare(peer.Store)
	if missing > 0 {
		violations = append(violations, fmt.Sprintf("peer %d lives and lacks %s", peer.ID, Counted(missing, "write")))
	}
	if other > 0 {
		violations = append(violations, fmt.Sprintf("peer %d has %s that the leader has not", peer.ID, Counted(other, "write")))
	}
	return violations
}
