package store

import (
	"hash/maphash"
	"math/bits"
	"reflect"
	"unsafe"
)

// Hasher returns a hash function for keys. It has random seeds, so that a client who chooses keys
// cannot make them collide.
//
// Integers are hashed here, as wyhash does it: multiplied twice, each time with the two halves of
// the product folded into one. [maphash.Comparable] takes several calls, and each Add and Ack has
// to wait for the hash before it can lock a shard.
func Hasher[K comparable]() func(K) uint64 {
	seed := maphash.MakeSeed()
	x, y := maphash.Comparable(seed, 0), maphash.Comparable(seed, 1)
	switch key := reflect.TypeFor[K](); key.Kind() {
	case reflect.Int, reflect.Int32, reflect.Int64, reflect.Uint, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		if key.Size() == 4 {
			return func(key K) uint64 { return fold(fold(uint64(*(*uint32)(unsafe.Pointer(&key)))^x, y), y) }
		}
		return func(key K) uint64 { return fold(fold(*(*uint64)(unsafe.Pointer(&key))^x, y), y) }
	}
	return func(key K) uint64 { return maphash.Comparable(seed, key) }
}

// fold is generic so that it is inlined in the packages that instantiate Hasher.
func fold[T uint64](x, y T) T {
	high, low := bits.Mul64(uint64(x), uint64(y))
	return T(high ^ low)
}
