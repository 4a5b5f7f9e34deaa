package store

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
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
	for seed := range uint64(6) {
		rng, ordered := rand.New(rand.NewPCG(seed, 0)), seed%2 == 1
		s := Store[int, *record]{inserted: math.MaxUint32 - 50} // 32 bits of it wrap around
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
		for step := range 4000 {
			switch op := rng.IntN(100); {
			case len(model) == 0 || op < 80-step/500%2*60: // growing and shrinking in turn
				r := &record{key: step, due: now + 1 + rng.Int64N(1000)}
				ref, v := s.Insert(r.key, collide(r.key), r.due)
				*v, r.ref, r.id, model = r, ref, s.ID(ref), append(model, r)
			case op < 90:
				r := model[rng.IntN(len(model))]
				if ordered {
					first, _ := s.First(math.MaxUint64)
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
			require.LessOrEqual(t, int(s.capacity), 2*s.Len()+pageSize/2)
		}
	}
}

func TestOrder_OfEqualKeysHoweverManyInsertionsLieBetween(t *testing.T) {
	for _, between := range []uint64{1<<31 - 2, 1<<31 - 1, 1 << 31, 1 << 32, 1 << 40} {
		var s Store[uint64, int]
		s.OrderBy(func(key uint64) uint64 { return key })
		for i, key := range []uint64{9, 10, 5, 5, 5} {
			_, v := s.Insert(key, 0, Never)
			*v = i
			s.inserted += between
		}
		var got []int
		for ref, ok := s.First(5); ok; ref, ok = s.First(5) {
			got = append(got, *s.Value(ref))
			s.Remove(ref)
		}
		require.Equal(t, []int{2, 3, 4}, got)
	}
}

func TestDetach_OnlyIfItRemovesMany(t *testing.T) {
	for due, want := range map[int64]int{100: 0, 500: 500, 1000: 1000} {
		var s Store[int64, int]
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
