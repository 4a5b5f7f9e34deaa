package pqueue

import (
	"fmt"
	"slices"
)

// Check returns an error if an invariant of the queue does not hold. The queue should hold exactly
// the slots below n that are not in free. Check visits every slot, and is for tests.
func (a *Queue) Check(src Source, n uint32, free ...uint32) error {
	seen := make([]bool, n)
	for _, slot := range free {
		seen[slot] = true
	}
	see := func(slot uint32) error {
		if slot >= n || seen[slot] {
			return fmt.Errorf("slot %d of %d is not in use, or met twice", slot, n)
		}
		seen[slot] = true
		return nil
	}
	if err := a.checkList(src, see); err != nil {
		return fmt.Errorf("list: %w", err)
	}
	if err := a.checkHeap(src, see); err != nil {
		return fmt.Errorf("heap: %w", err)
	}
	if missing := slices.Index(seen, false); missing >= 0 {
		return fmt.Errorf("slot %d of %d is nowhere", missing, n)
	}
	return nil
}

func (a *Queue) checkList(src Source, see func(uint32) error) error {
	last := uint32(0)
	for next := a.head; next != 0; next = a.link(next - 1).next {
		slot := next - 1
		if err := see(slot); err != nil {
			return err
		}
		at, _ := src.Position(slot)
		switch l := a.link(slot); {
		case l.prev != last:
			return fmt.Errorf("prev of slot %d is %d, want %d", slot, l.prev, last)
		case at > a.bound:
			return fmt.Errorf("slot %d lies at %d, beyond %d", slot, at, a.bound)
		case last != 0 && before(src, slot, last-1):
			return fmt.Errorf("slot %d is before slot %d", slot, last-1)
		}
		last = next
	}
	if a.tail != last {
		return fmt.Errorf("tail is %d, want %d", a.tail, last)
	}
	return nil
}

func (a *Queue) checkHeap(src Source, see func(uint32) error) error {
	for i, slot := range a.heap {
		if err := see(slot); err != nil {
			return err
		}
		if l := *a.link(slot); l != (link{prev: uint32(i), next: heaped}) {
			return fmt.Errorf("slot %d is at %d, but says %+v", slot, i, l)
		}
		if i%2 == 1 && before(src, slot, a.heap[i-1]) {
			return fmt.Errorf("slot %d is before the least of its pair", slot)
		}
		if i < 2 {
			continue
		}
		least := (i/2 - 1) / 4 * 2
		if before(src, slot, a.heap[least]) || before(src, a.heap[least+1], slot) {
			return fmt.Errorf("slot %d at %d is not between the two of the pair above", slot, i)
		}
	}
	return nil
}
