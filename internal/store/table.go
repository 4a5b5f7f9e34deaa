package store

// table is a hash table that uses open addressing with linear probing, and is at most half full. A
// cell has the hash in its upper 32 bits, and the Ref plus one in its lower 32 bits. An empty cell
// is 0. Go's map would hash each key a second time, store the key twice, and never shrink.
//
// A large table is resized in steps. During a resize, the values in the first Store.unmigrated
// pages are indexed by Store.oldTable. The cells of oldTable that refer to other pages are stale.
type table []uint64

const (
	migrationStep = 4  // pages that an insertion or removal migrates to a new table
	smallTable    = 64 // cells that are not worth shrinking
)

func cell(id ID, r Ref) uint64 { return uint64(id)>>32<<32 | uint64(r+1) }

// Find returns the value with a key, or nil.
func (s *Store[K, V]) Find(key K, hash uint32) (Ref, *V) {
	if s.len == 0 {
		return 0, nil
	}
	for i := int(hash); ; i++ { // the same as s.search, but without its indirect call
		c := s.table[i&(len(s.table)-1)]
		if c == 0 {
			break
		}
		if uint32(c>>32) == hash {
			if at := s.slot(Ref(c) - 1); at.key == key {
				return Ref(c) - 1, &at.value
			}
		}
	}
	if s.unmigrated == 0 {
		return 0, nil
	}
	return s.search(s.oldTable, s.unmigrated, hash, func(at *slot[K, V]) bool { return at.key == key })
}

// ID returns the ID of a value.
func (s *Store[K, V]) ID(r Ref) ID { return s.slot(r).id }

// FindID returns the value with an ID, or nil if it was removed or the store is ordered.
func (s *Store[K, V]) FindID(id ID) (Ref, *V) {
	hash, match := uint32(id>>32), func(at *slot[K, V]) bool { return at.id == id }
	if r, v := s.search(s.oldTable, s.unmigrated, hash, match); v != nil {
		return r, v
	}
	return s.search(s.table, uint32(len(s.pages)), hash, match)
}

// search returns a matching value from the first pages, or nil. t may be nil.
func (s *Store[K, V]) search(t table, pages, hash uint32, match func(*slot[K, V]) bool) (Ref, *V) {
	for i := int(hash); t != nil && t[i&(len(t)-1)] != 0; i++ {
		c := t[i&(len(t)-1)]
		if r := Ref(c) - 1; uint32(c>>32) == hash && uint32(r/pageSize) < pages && match(s.slot(r)) {
			return r, s.Value(r)
		}
	}
	return 0, nil
}

func (s *Store[K, V]) tableOf(r Ref) table {
	if uint32(r/pageSize) < s.unmigrated {
		return s.oldTable
	}
	return s.table
}

func (s *Store[K, V]) growTable() {
	if need := 2 * int(s.capacity); s.order == nil && need > len(s.table) {
		s.startTable(need)
	}
}

func (s *Store[K, V]) shrinkTable() {
	if need := 2 * int(s.capacity); need <= len(s.table)/4 && len(s.table) > smallTable {
		s.startTable(max(need, smallTable))
	}
}

// startTable begins the migration to a table of at least that many cells.
func (s *Store[K, V]) startTable(cells int) {
	s.migrate(len(s.pages))
	s.oldTable, s.unmigrated = s.table, uint32(len(s.pages))
	s.table = s.Pool.tables.Get(cells)
	s.table = s.table[:cap(s.table)]
	s.migrate(migrationStep)
}

// migrate adds the values of up to that many pages to the new table.
func (s *Store[K, V]) migrate(pages int) {
	for range min(pages, int(s.unmigrated)) {
		s.unmigrated--
		p := &s.pages[s.unmigrated]
		for j := range members(p.used()) {
			s.table.add(cell(p.slots[j].id, Ref(s.unmigrated*pageSize+j)))
		}
	}
	if s.unmigrated == 0 {
		s.Pool.tables.Put(s.oldTable)
		s.oldTable = nil
	}
}

func (t table) add(c uint64) {
	mask := uint32(len(t) - 1)
	i := uint32(c>>32) & mask
	for t[i] != 0 {
		i = (i + 1) & mask
	}
	t[i] = c
}

// remove shifts later cells back into the hole, so there are no tombstones (Knuth, The Art of
// Computer Programming vol. 3, 6.4, algorithm R).
func (t table) remove(c uint64) {
	mask := uint32(len(t) - 1)
	hole := uint32(c>>32) & mask
	for t[hole] != c {
		hole = (hole + 1) & mask
	}
	for i := (hole + 1) & mask; t[i] != 0; i = (i + 1) & mask {
		if home := uint32(t[i] >> 32); (i-home)&mask >= (i-hole)&mask {
			t[hole], hole = t[i], i
		}
	}
	t[hole] = 0
}
