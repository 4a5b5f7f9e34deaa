package cluster

// maxBackoff is how many intervals pass between two attempts at most.
const maxBackoff = 64

// A backoff says when to send again what a peer has not acked: after one interval
// without a new ack, then after two more, four more and so on. A peer that is only
// slow would otherwise get copies faster than it can read them.
type backoff struct {
	idle, wait int // in intervals
}

// due is called once an interval. moved reports whether there was a new ack, or
// nothing to ack.
func (b *backoff) due(moved bool) bool {
	if moved {
		*b = backoff{}
		return false
	}
	b.idle++
	if b.idle < b.wait {
		return false
	}
	b.idle, b.wait = 0, min(max(2*b.wait, 2), maxBackoff)
	return true
}
