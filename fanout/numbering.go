package fanout

// usualPeers is the size of a cluster for which memory is set aside.
const usualPeers = 100

// numbering gives keys the numbers 0, 1, 2 and so on, in order of first mention. The zero value is ready to use.
type numbering[K comparable] struct {
	n     int32
	few   [8]K        // searched, which beats hashing
	index map[K]int32 // replaces few when that is full
}

// of returns the number of a key, and whether it had one.
func (nb *numbering[K]) of(key K) (number int32, known bool) {
	if nb.index != nil {
		if number, known = nb.index[key]; known {
			return number, true
		}
	} else {
		for i, other := range nb.few[:nb.n] {
			if other == key {
				return int32(i), true
			}
		}
	}
	nb.add(key)
	return nb.n - 1, false
}

func (nb *numbering[K]) add(key K) {
	if nb.index == nil && int(nb.n) == len(nb.few) {
		nb.index = make(map[K]int32, usualPeers)
		for i, other := range nb.few {
			nb.index[other] = int32(i)
		}
	}
	if nb.index != nil {
		nb.index[key] = nb.n
	} else {
		nb.few[nb.n] = key
	}
	nb.n++
}

// reset forgets all keys, and keeps the memory.
func (nb *numbering[K]) reset() {
	nb.n = 0
	clear(nb.index)
}
