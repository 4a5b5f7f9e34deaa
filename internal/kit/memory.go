package kit

import "runtime"

// HeapInUse returns how many bytes of the heap are reachable.
func HeapInUse() int64 {
	runtime.GC()
	runtime.GC() // the items of a sync.Pool survive the first collection
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// PoisonFreeMemory overwrites a list's free memory, so that a use of a stale reference fails. It
// does nothing unless the build tag waitlistproof is set.
func PoisonFreeMemory(list any) {
	if p, ok := list.(interface{ Poison() }); ok {
		p.Poison()
	}
}
