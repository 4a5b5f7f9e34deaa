package store

// A Subset is a set of some of the keys in a slice, which its methods name by their index. Equal
// keys are one element. It is a chained hash table, in which a link is an index plus 1.
type Subset[K comparable] struct {
	keys  []K
	nodes []subsetNode // one for each key
}

type subsetNode struct {
	bucket uint32 // of the key with this index
	next   int32  // links to the key that follows this one in its bucket
	first  int32  // links to the first key in the bucket with this index
}

// SubsetSpace lets a Subset of a short slice live on the stack.
type SubsetSpace [128]subsetNode

// NewSubset hashes all the keys, and returns an empty subset of them. space must be zero.
func NewSubset[K comparable](keys []K, hash func(K) uint64, space *SubsetSpace) Subset[K] {
	nodes := space[:]
	if len(keys) > len(nodes) {
		nodes = make([]subsetNode, len(keys))
	}
	for i, key := range keys {
		nodes[i].bucket = uint32(hash(key)) % uint32(len(nodes))
	}
	return Subset[K]{keys, nodes}
}

// Has reports whether a key equal to keys[i] has been added.
func (s *Subset[K]) Has(i int) bool {
	for link := s.nodes[s.nodes[i].bucket].first; link != 0; link = s.nodes[link-1].next {
		if s.keys[link-1] == s.keys[i] {
			return true
		}
	}
	return false
}

// Add adds keys[i], which must not be in the subset.
func (s *Subset[K]) Add(i int) {
	bucket := &s.nodes[s.nodes[i].bucket]
	s.nodes[i].next, bucket.first = bucket.first, int32(i+1)
}
