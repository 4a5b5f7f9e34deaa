package recipes

import "cmp"

// row stands for your data.
//
// Slow replicas, hints, repairs and other callers share a row. If you give it a slice, a map or a
// pointer, that memory must not change, even after the request has ended. Copy a reused buffer
// before you put it in a row.
type row struct {
	key, value string
	version    uint64 // 0 if there is no such key
}

// newerThan orders the rows of one key. Concurrent writes can choose the same version. Their content
// then decides, so that all replicas and readers agree on the winner.
func (r row) newerThan(other row) bool {
	return cmp.Or(cmp.Compare(r.version, other.version), cmp.Compare(r.value, other.value)) > 0
}
