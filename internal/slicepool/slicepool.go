// Package slicepool recycles the arrays of slices that grow and shrink. An array that is not reused
// is freed within two garbage collections.
package slicepool

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Pool holds arrays whose lengths are powers of two. It is safe for concurrent use. The zero value
// is ready to use.
type Pool[T any] struct {
	// By the logarithm of the length. Each holds pointers to first elements, since boxing a slice
	// would allocate.
	arrays [bits.UintSize]sync.Pool
}

// Get returns n zero elements. The capacity is the least power of two that holds them.
func (p *Pool[T]) Get(n int) []T {
	class := bits.Len(uint(max(n, 1) - 1))
	first, ok := p.arrays[class].Get().(*T)
	if !ok {
		return make([]T, n, 1<<class)
	}
	s := unsafe.Slice(first, 1<<class)
	clear(s) // not in Put, since a large array is seldom used again
	return s[:n]
}

// Put recycles the array of s, which nothing may use afterwards. It does not clear the elements.
func (p *Pool[T]) Put(s []T) {
	if cap(s) > 0 {
		p.arrays[bits.Len(uint(cap(s)))-1].Put(unsafe.SliceData(s))
	}
}

// Resize recycles s, and returns a copy that is cut, or padded with zeros, to n elements.
func (p *Pool[T]) Resize(s []T, n int) []T {
	resized := p.Get(n)
	copy(resized, s)
	p.Put(s)
	return resized
}
