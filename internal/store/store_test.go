package store

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// record is what the model knows about a value. The store's values point to them.
type record struct {
	key int
	due int64
	ref Ref
	id  ID
}

func moved(r **record, to Ref) { (*r).ref = to }

// collide gives many keys the same hash, at both ends of the table.
func collide(key int) uint32 { return uint32(key%97 - 48) }

func TestStore_AgreesWithASlice(t *testing.T) {
	for seed := range uint64(quick.FullOrShort(6, 2)) {
		rng, ordered := rand.New(rand.NewPCG(seed, 0)), seed%2 == 1
		s := Store[int, *record]{Pool: new(Pool[int, *record]), inserted: math.MaxUint32 - 50} // 32 bits of it wrap around
		position := func(key int) uint64 { return uint64(key * 7 % 31) }
		if ordered {
			s.OrderBy(position)
		}
		var model []*record // in order of insertion
		var now int64
		forget := func(r *record) {
			i := slices.Index(model, r)
			model = slices.Delete(model, i, i+1)
			_, found := s.FindID(r.id)
			require.Nil(t, found)
		}
		for step := range quick.FullOrShort(4000, 2000) {
			switch op := rng.IntN(100); {
			case len(model) == 0 || op < 80-step/500%2*60: // growing and shrinking in turn
				r := &record{key: step, due: now + 1 + rng.Int64N(1000)}
				ref, v := s.Insert(r.key, collide(r.key), r.due)
				*v, r.ref, r.id, model = r, ref, s.ID(ref), append(model, r)
			case op < 90:
				r := model[rng.IntN(len(model))]
				if ordered {
					first, _ := s.First()
					require.Equal(t, slices.MinFunc(model, func(a, b *record) int { return int(position(a.key) - position(b.key)) }).ref, first)
				} else {
					_, byKey := s.Find(r.key, collide(r.key))
					_, byID := s.FindID(r.id)
					require.True(t, *byKey == r && *byID == r)
				}
				s.Remove(r.ref)
				forget(r)
			case op < 96:
				r := model[rng.IntN(len(model))]
				r.due = now + 1 + rng.Int64N(1000)
				s.SetDue(r.ref, r.due)
			default:
				now += []int64{800, 0, 1, 2, 3, 5, 10, 20}[rng.IntN(8)]
				d := s.Detach(now, func(r **record) bool { return (*r).key%10 != 0 }, moved)
				for range d.Len {
					key, r := d.Next()
					require.True(t, key == (*r).key && key%10 != 0 && (*r).due <= now)
					forget(*r)
				}
				_, more := d.Next()
				require.Nil(t, more)
				next, done, want := int64(0), false, int64(Never)
				for !done {
					next, done = s.Sweep(now, 16, func(ref Ref) {
						r := *s.Value(ref)
						require.LessOrEqual(t, r.due, now)
						s.Remove(ref)
						forget(r)
					})
				}
				for _, r := range model {
					want = min(want, r.due)
				}
				require.Equal(t, want, next)
				require.Greater(t, next, now)
				require.NoError(t, s.Check(), "seed %d, step %d", seed, step)
			}
			if s.Sparse() {
				s.Compact(moved)
			}
			require.Equal(t, len(model), s.Len())
			require.LessOrEqual(t, int(s.capacity), 2*s.Len()+pageSize)
		}
	}
}

func TestOrder_OfEqualKeysHoweverManyInsertionsLieBetween(t *testing.T) {
	for _, between := range []uint64{1<<31 - 2, 1<<31 - 1, 1 << 31, 1 << 32, 1 << 40} {
		s := Store[uint64, int]{Pool: new(Pool[uint64, int])}
		s.OrderBy(func(key uint64) uint64 { return key })
		for i, key := range []uint64{9, 10, 5, 5, 5} {
			_, v := s.Insert(key, 0, Never)
			*v = i
			s.inserted += between
		}
		var got []int
		for ref, key := s.First(); key == 5; ref, key = s.First() {
			got = append(got, *s.Value(ref))
			s.Remove(ref)
		}
		require.Equal(t, []int{2, 3, 4}, got)
	}
}

func TestDetach_OnlyIfItRemovesMany(t *testing.T) {
	for due, want := range map[int64]int{100: 0, 500: 500, 1000: 1000} {
		s := Store[int64, int]{Pool: new(Pool[int64, int])}
		for key := range int64(1000) {
			s.Insert(key, uint32(key), key+1)
		}
		require.Equal(t, want, s.Detach(due, func(*int) bool { return true }, func(*int, Ref) {}).Len)
		require.NoError(t, s.Check())
		for key := range int64(1000) {
			_, v := s.Find(key, uint32(key))
			require.Equal(t, key >= int64(want), v != nil, key)
		}
	}
}

func TestResize_LosesNoValueAndMovesFewAtOnce(t *testing.T) {
	peak := quick.FullOrShort(5000, 2500)
	rng := rand.New(rand.NewPCG(1, 2))
	s := Store[int, int]{Pool: new(Pool[int, int])}
	hash := func(key int) uint32 { return uint32(key/2) * 2654435761 }
	var keys []int
	migrating := map[bool]int{}
	for step, growing := 0, true; growing || len(keys) > 0; step++ {
		if len(keys) == 0 || growing == (rng.IntN(4) > 0) {
			s.Insert(step, hash(step), Never)
			keys = append(keys, step)
		} else {
			i := rng.IntN(len(keys))
			ref, _ := s.Find(keys[i], hash(keys[i]))
			s.Remove(ref)
			moves := 0
			s.Compact(func(*int, Ref) { moves++ })
			require.LessOrEqual(t, moves, pageSize)
			_, gone := s.Find(keys[i], hash(keys[i]))
			require.Nil(t, gone)
			keys = slices.Delete(keys, i, i+1)
		}
		if growing = growing && len(keys) < peak; s.oldTable != nil {
			migrating[growing]++
			s.Shuffle(func(*int, Ref) {})
			require.NoError(t, s.Check())
			for _, key := range keys {
				ref, v := s.Find(key, hash(key))
				require.True(t, v != nil && s.slot(ref).key == key)
			}
		}
	}
	require.Greater(t, min(migrating[true], migrating[false]), 3, "steps with two tables")
	require.Len(t, s.table, smallTable)
}

func TestCompact_KeepsNoOldTableAfterAMassRemoval(t *testing.T) {
	s := Store[uint32, int]{Pool: new(Pool[uint32, int])}
	for key := range uint32(quick.FullOrShort(20_000, 5000)) {
		s.Insert(key, key*2654435761, Never)
	}
	for ref := range s.All() {
		if ref%10 != 0 {
			s.Remove(ref)
		}
	}
	s.Compact(func(*int, Ref) {})
	require.NoError(t, s.Check())
	require.Less(t, len(s.table)+len(s.oldTable), 8*s.Len())
}

// A search for the minimum, as in Oldest, is slowest if each value is lower than all before it.
func TestAll_DoesNotYieldSortedValuesInTheWorstOrderForAMinimumSearch(t *testing.T) {
	const n = 100_000
	s := Store[uint32, int]{Pool: new(Pool[uint32, int])}
	for key := range uint32(n) {
		_, v := s.Insert(key, key*2654435761, Never)
		*v = -int(key)
	}
	least, minima := 1, 0
	for _, v := range s.All() {
		if *v < least {
			least, minima = *v, minima+1
		}
	}
	require.Equal(t, 1-n, least)
	require.Less(t, minima, n/10)
}
