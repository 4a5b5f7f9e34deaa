package store

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Keys that follow a pattern, as ids from a counter or of several nodes do, must not meet in a few shards, nor
// in a few cells.
func TestHash_SpreadsIntegersThatFollowAPattern(t *testing.T) {
	spread := func(name string, hash func(i int) uint64) {
		const keys = 1 << 15
		var shards, cells [128]int
		for i := range keys {
			h := hash(i)
			shards[h>>32%128]++
			cells[h%128]++
		}
		most := 2 * keys / 128
		assert.Less(t, slices.Max(shards[:]), most, "%s: keys in one shard", name)
		assert.Less(t, slices.Max(cells[:]), most, "%s: keys in one cell", name)
	}
	type id uint64
	for range quick.FullOrShort(20, 1) { // the seeds are random
		wide, narrow, named := Hasher[int64](), Hasher[int32](), Hasher[id]()
		for shift := 0; shift < 48; shift += quick.FullOrShort(1, 8) {
			spread(fmt.Sprintf("steps of 1<<%d", shift), func(i int) uint64 { return wide(int64(i) << shift) })
		}
		spread("int32", func(i int) uint64 { return narrow(int32(-i)) })
		spread("a named type, ids of four nodes", func(i int) uint64 { return named(id(i%4)<<60 | id(i/4)) })
	}
}

// What lies behind a key of four bytes is not part of it.
func TestHash_OfANarrowKeyReadsNoFurther(t *testing.T) {
	hash := Hasher[int32]()
	litter(0)
	before := hash(7)
	litter(math.MaxUint64)
	require.Equal(t, before, hash(7))
}

// litter leaves a pattern where the next call from the same function has its arguments and variables.
//
//go:noinline
func litter(pattern uint64) {
	var words [64]uint64
	for i := range words {
		words[i] = pattern
	}
	runtime.KeepAlive(&pattern)
	runtime.KeepAlive(&words)
}
