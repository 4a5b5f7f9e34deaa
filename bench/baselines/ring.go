package baselines

// A link puts a fullEntry on a doubly linked ring. A ring's head is a link without an entry.
// The zero value is an empty ring, or a link that is on none.
type link struct {
	prev, next *link
	entry      *fullEntry
}

func (head *link) pushBack(l *link, e *fullEntry) {
	if head.next == nil {
		head.prev, head.next = head, head
	}
	*l = link{head.prev, head, e}
	l.prev.next, head.prev = l, l
}

// front returns the first entry, or nil.
func (head *link) front() *fullEntry {
	if head.next == nil {
		return nil
	}
	return head.next.entry
}

func (l *link) remove() {
	if l.next != nil {
		l.prev.next, l.next.prev = l.next, l.prev
		*l = link{}
	}
}
