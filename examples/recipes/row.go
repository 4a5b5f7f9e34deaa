package recipes

import "cmp"

// row stands for your data.
type row struct {
	key, value string
	version    uint64 // 0 if there is no such key
}

// newerThan orders the rows of one key. Concurrent writes can choose the same version. Their content
// then decides, so that all replicas and readers agree on the winner.
func (r row) newerThan(other row) bool {
	return cmp.Or(cmp.Compare(r.version, other.version), cmp.Compare(r.value, other.value)) > 0
}
