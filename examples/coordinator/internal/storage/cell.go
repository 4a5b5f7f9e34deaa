//go:build unix

// Package storage keeps a replica's cells and a coordinator's hints in journals.
package storage

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"
)

const (
	MaxKey   = 1 << 10
	MaxValue = 1 << 20
	MaxBody  = 2 << 20 // a cell of the longest value, as JSON
)

// Cell is one version of a key. Replicas keep the newest, so writes, hints and repairs may be repeated or
// reordered. The zero Cell means that the key was never written.
type Cell struct {
	Value   []byte `json:"value,omitempty"`
	Deleted bool   `json:"deleted,omitempty"` // a tombstone
	Time    int64  `json:"time,omitempty"`    // microseconds since 1970, by the coordinator
}

// Newer reports whether c supersedes d. On equal timestamps a tombstone wins, then the greater value.
func (c Cell) Newer(d Cell) bool {
	if c.Time != d.Time {
		return c.Time > d.Time
	}
	if c.Deleted != d.Deleted {
		return c.Deleted
	}
	return bytes.Compare(c.Value, d.Value) > 0
}

// CheckKey validates a key. It must be UTF-8, since journals store it as a JSON string.
func CheckKey(key string) error {
	switch {
	case key == "":
		return errors.New("empty key")
	case len(key) > MaxKey:
		return fmt.Errorf("key is longer than %d bytes", MaxKey)
	case !utf8.ValidString(key):
		return errors.New("key is not UTF-8")
	}
	return nil
}
