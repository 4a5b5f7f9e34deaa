package main

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
)

// A key and its row must fit in the 2 MiB of a request or a response. The limits apply to new
// writes: a directory may have values of up to 2,097,139 bytes, which fit with a short key.
const (
	maxKeyBytes   = 4 << 10
	maxValueBytes = 2_000_000
)

var (
	errBadKey   = fmt.Errorf("a key must have 1 to %d bytes", maxKeyBytes)
	errBadValue = fmt.Errorf("a value must have at most %d bytes", maxValueBytes)
)

func checkKey(key []byte) error {
	if len(key) == 0 || len(key) > maxKeyBytes {
		return errBadKey
	}
	return nil
}

// compareRows orders the rows of one key from oldest to newest. Nil means no row, and comes first.
//
// Concurrent writes can choose the same version. Their content then decides, so that all replicas
// and readers agree on the winner, in whichever order they see the rows.
func compareRows(a, b *kvpb.Row) int {
	if a == nil || b == nil {
		return compareBools(a != nil, b != nil)
	}
	return cmp.Or(
		cmp.Compare(a.Version, b.Version),
		compareBools(a.Deleted, b.Deleted),
		bytes.Compare(a.Value, b.Value),
	)
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
