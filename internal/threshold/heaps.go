package threshold

import (
	"math/bits"
	"slices"
)

// heaps keeps the index of each node of a tree while the members' indexes rise. Each node has a
// heap of the children that are above the node's index. When a child rises, its place in the heap
// of each parent changes. When a node advances, the children that it has reached leave its heap.
type heaps struct {
	members int
	marks   []mark  // by node of the rule, the root last
	uses    []use   // by child: of the members, then of the nodes
	first   []int32 // the uses of child i are uses[first[i]:first[i+1]]

	// One bit for each node that has to advance: enough of its children are above its index.
	// Invariant: empty between calls.
	due []uint64
}

// mark is the index of a node: the largest that enough of its children have reached.
type mark struct {
	index uint64
	need  uint64
	above uint64  // votes of the children in ahead; less than need between calls
	ahead []ahead // children above index, a heap with the least on top
}

type ahead struct {
	index uint64
	use   int32
}

// use is a child's place in one of its parents.
type use struct {
	node  int32
	place int32 // in the node's heap, if the child is above its index
	votes uint64
}

func newHeaps(r *Rule, held []uint64) *heaps {
	h := &heaps{
		members: len(r.Members),
		marks:   make([]mark, len(r.nodes)),
		due:     make([]uint64, words(len(r.nodes))),
	}
	h.link(r)
	for i, to := range held {
		h.raise(i, 0, to)
	}
	h.settle()
	return h
}

func (h *heaps) committed() uint64 { return h.marks[len(h.marks)-1].index }

// raise updates the heaps of a child's parents after the child has risen. The caller then calls
// settle.
func (h *heaps) raise(child int, was, to uint64) {
	for u := h.first[child]; u < h.first[child+1]; u++ {
		use := &h.uses[u]
		n := &h.marks[use.node]
		switch {
		case to <= n.index:
		case was > n.index:
			n.ahead[use.place].index = to
			h.down(n.ahead, int(use.place))
		default:
			n.ahead = append(n.ahead, ahead{})
			h.up(n.ahead, len(n.ahead)-1, ahead{index: to, use: u})
			n.above += use.votes
			if n.above >= n.need {
				h.due[use.node/wordBits] |= 1 << (use.node % wordBits)
			}
		}
	}
}

// settle advances all nodes that have to, and then those whose children have risen by that. A
// node's parents come after it, so each node advances once.
func (h *heaps) settle() {
	for w := range h.due {
		for h.due[w] != 0 {
			i := w*wordBits + bits.TrailingZeros64(h.due[w])
			h.due[w] &= h.due[w] - 1
			was, n := h.marks[i].index, &h.marks[i]
			h.advance(n)
			h.raise(h.members+i, was, n.index)
		}
	}
}

// advance raises a node's index to the largest that enough of its children have reached. Children
// that are no longer above the index leave the heap.
func (h *heaps) advance(n *mark) {
	for len(n.ahead) > 0 && (n.above >= n.need || n.ahead[0].index == n.index) {
		top, last := n.ahead[0], len(n.ahead)-1
		n.index = top.index
		n.above -= h.uses[top.use].votes
		n.ahead[0] = n.ahead[last]
		n.ahead = n.ahead[:last]
		if last > 0 {
			h.down(n.ahead, 0)
		}
	}
}

// up puts a child into the hole at a place of the heap, or above it.
func (h *heaps) up(heap []ahead, i int, child ahead) {
	for i > 0 {
		parent := (i - 1) / 2
		if heap[parent].index <= child.index {
			break
		}
		h.put(heap, i, heap[parent])
		i = parent
	}
	h.put(heap, i, child)
}

// down moves the child at a place of the heap, whose index may be too large there, to where it
// belongs.
func (h *heaps) down(heap []ahead, i int) {
	child := heap[i]
	for {
		least := 2*i + 1
		if least >= len(heap) {
			break
		}
		if right := least + 1; right < len(heap) && heap[right].index < heap[least].index {
			least = right
		}
		if heap[least].index >= child.index {
			break
		}
		h.put(heap, i, heap[least])
		i = least
	}
	h.put(heap, i, child)
}

func (h *heaps) put(heap []ahead, i int, child ahead) {
	heap[i] = child
	h.uses[child.use].place = int32(i)
}

// link notes where each child is used.
func (h *heaps) link(r *Rule) {
	h.first = make([]int32, len(r.Members)+len(r.nodes)+1)
	r.eachUse(func(_, child int, _ uint64) { h.first[child+1]++ })
	for i := range len(h.first) - 1 {
		h.first[i+1] += h.first[i]
	}
	h.uses = make([]use, h.first[len(h.first)-1])
	next := slices.Clone(h.first)
	r.eachUse(func(node, child int, votes uint64) {
		h.uses[next[child]] = use{node: int32(node), votes: votes}
		next[child]++
	})
	for i, n := range r.nodes {
		h.marks[i].need = n.need
	}
}
