// Package baselines holds what a program would use instead of package waitlist: hand-written
// tables, and thin layers over etcd's wait, xsync and btree.
//
// Each is specialized as far as the benchmarks allow. Keys are uint64, a quorum is two of three
// peers, and all requests have the same timeout. Unless a type says otherwise, peers are
// numbered 1 to 3 and the caller never reuses a key. All types are safe for concurrent use.
package baselines

import (
	"math/bits"
	"time"
)

// Done is called once for each request. ok is false if the request timed out.
type Done func(key uint64, ok bool)

// Clock returns the time since an arbitrary start.
type Clock func() time.Duration

var start = time.Now()

// SystemClock reads only the monotonic clock, which is cheaper than time.Now.
func SystemClock() time.Duration { return time.Since(start) }

const (
	shardBits = 6
	numShards = 1 << shardBits
	maxFree   = 1024 // entries that a shard keeps for reuse
)

// padding keeps the locks of two shards on different cache lines.
type padding [64]byte

func shardOf(key uint64) uint64 { return key * 0x9e3779b97f4a7c15 >> (64 - shardBits) }

// isMajority reports whether a bit set holds two of the three peers.
func isMajority(peers uint32) bool { return bits.OnesCount32(peers) >= 2 }
