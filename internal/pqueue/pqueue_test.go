package pqueue

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// model is a queue together with a plain slice, by slot, that must say the same. It uses the
// queue as a shard does.
type model struct {
	Queue
	slots    []position
	next     uint64 // rank of the next slot
	unranked bool   // equals have no order, as deadlines
	looks    int    // calls of Position
}

func (m *model) Position(slot uint32) (at, rank uint64) {
	m.looks++
	p := m.slots[slot]
	if m.unranked {
		p.rank = 0
	}
	return p.at, p.rank
}

func (m *model) add(at uint64) {
	m.next++
	m.slots = append(m.slots, position{at, m.next})
	if len(m.slots) > len(m.links) {
		m.Resize(2 * len(m.slots))
	}
	m.Insert(m, uint32(len(m.slots)-1), at)
}

// end takes a slot out. The last takes its place.
func (m *model) end(slot int) {
	last := len(m.slots) - 1
	m.Remove(m, uint32(slot))
	if slot != last {
		m.Rename(uint32(last), uint32(slot))
	}
	m.slots[slot] = m.slots[last]
	m.slots = m.slots[:last]
	if 4*last < len(m.links) {
		m.Resize(last)
	}
}

func (m *model) slotsFrom(at uint64) (slots []uint32) {
	m.From(m, at, func(slot uint32) { slots = append(slots, slot) })
	return slots
}

func (m *model) earliest() (slot int) {
	for i, p := range m.slots {
		if p.before(m.slots[slot]) {
			slot = i
		}
	}
	return slot
}

// check compares what the queue says with a full scan.
func (m *model) check(from uint64) error {
	n := len(m.slots)
	if err := m.Check(m, uint32(n)); err != nil {
		return err
	}
	if n > 0 {
		slot, want := int(m.First(m)), m.earliest()
		if m.slots[slot].at != m.slots[want].at || !m.unranked && slot != want {
			return fmt.Errorf("first is slot %d at %d, want slot %d at %d", slot, m.slots[slot].at, want, m.slots[want].at)
		}
	}
	// From empties part of the heap, so call it on a copy, and let the model's heap keep growing.
	clone := *m
	clone.heap, clone.links = slices.Clone(m.heap), slices.Clone(m.links)
	got := clone.slotsFrom(from)
	if err := clone.Check(m, uint32(n)); err != nil {
		return fmt.Errorf("after From: %w", err)
	}
	for i := 1; i < len(got); i++ {
		if before(m, got[i], got[i-1]) {
			return fmt.Errorf("from %d: slots %v are out of order", from, got)
		}
	}
	slices.Sort(got)
	var want []uint32
	for i, p := range m.slots {
		if p.at >= from {
			want = append(want, uint32(i))
		}
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("from %d: slots %v, want %v", from, got, want)
	}
	return nil
}

// play does what bytes say: mostly insertions at rising positions, equal ones, outliers far ahead
// and unordered among them, and removals of the first, the last and any.
func play(data []byte) error {
	roll := func(sides int) int {
		if len(data) == 0 {
			return 0
		}
		b := int(data[0])
		data = data[1:]
		return b % sides
	}
	m := &model{
		next:     []uint64{0, math.MaxUint32 - 3, math.MaxInt32 - 3, math.MaxInt64 - 3}[roll(4)],
		unranked: roll(2) == 0,
	}
	now := uint64(1000)
	for len(data) > 0 {
		n := len(m.slots)
		switch action := roll(16); {
		case n == 0 || action < 6:
			now += uint64(roll(3))
			m.add(now)
		case action == 6:
			m.add(now + []uint64{100, 3, math.MaxInt64, math.MaxUint64 - 2000}[roll(4)])
		case action <= 8:
			m.add(now - uint64(roll(200)))
		case action == 9:
			m.add(m.slots[roll(n)].at)
		case action <= 12:
			m.end(m.earliest())
		case action == 13:
			m.end(n - 1)
		default:
			m.end(roll(n))
		}
		if err := m.check(now - uint64(roll(20))); err != nil {
			return err
		}
	}
	return m.drain()
}

// drain takes out the first until nothing is left.
func (m *model) drain() error {
	last := position{}
	for len(m.slots) > 0 {
		slot := m.First(m)
		here := m.slots[slot]
		if here.at < last.at || !m.unranked && here.before(last) {
			return fmt.Errorf("out of order: %v after %v", here, last)
		}
		last = here
		m.end(int(slot))
		if err := m.check(here.at); err != nil {
			return err
		}
	}
	return nil
}

func randomBytes(rng *rand.Rand) []byte {
	data := make([]byte, 20+rng.IntN(500))
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

func TestQueue_KeepsTheOrderOfASortedSlice(t *testing.T) {
	seed := uint64(1)
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range quick.FullOrShort(300, 10) {
		data := randomBytes(rng)
		require.NoError(t, play(data), "%v", data)
	}
}

func FuzzQueue(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 5 {
		f.Add(randomBytes(rng))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		require.NoError(t, play(data[:min(len(data), 500)]))
	})
}

func TestEqualPositions_ComeInOrderOfRankInListAndHeap(t *testing.T) {
	for _, next := range []uint64{0, math.MaxUint32 - 20, math.MaxInt32 - 20} {
		m := &model{next: next}
		for range 10 {
			m.add(7)  // in the list
			m.add(90) // slots out of order follow
			m.add(91)
			m.add(7)
		}
		require.NotEmpty(t, m.heap)
		require.NotZero(t, m.head)
		require.NoError(t, m.check(8))
		require.NoError(t, m.drain())
	}
}

// The first of two at one position may be a straggler, and others may have come and gone in
// between, more than 32 bits can count.
func TestEqualPositions_ComeInOrderHoweverManyRanksLieBetween(t *testing.T) {
	for _, age := range []uint64{1<<31 - 10, 1 << 31, 1<<31 + 10, 1<<32 - 10, 1 << 32, 1 << 40} {
		m := new(model)
		m.add(1)
		m.add(1000)
		m.add(1001)
		m.add(500) // a straggler
		m.next += age
		for range 3 {
			m.add(500)
			m.next += 4
		}
		m.end(0) // now the slots are in another order
		for range 8 {
			m.add(2000)
		}
		var ranks []uint64
		for len(m.slots) > 6 {
			slot := m.First(m)
			if m.slots[slot].at == 500 {
				ranks = append(ranks, m.slots[slot].rank)
			}
			require.EqualValues(t, m.earliest(), slot, "age %d", age)
			m.end(int(slot))
			require.NoError(t, m.check(0))
		}
		require.Equal(t, []uint64{4, age + 5, age + 10, age + 15}, ranks)
	}
}

// One long timeout among short ones must not push every short one into the heap.
func TestOutlier_IsTheOneThatGoesIntoTheHeap(t *testing.T) {
	n := quick.FullOrShort(500, 200)
	m := new(model)
	for i := range uint64(n) {
		m.looks = 0
		m.add(10 + i)
		if i > 8 && i%100 != 51 {
			require.Zero(t, m.looks, "position %d is in order", i)
		}
		if i%100 == 50 {
			m.add(3600 + i)
		}
		require.NoError(t, m.check(0))
	}
	assert.Len(t, m.heap, n/100)
	assert.NoError(t, m.check(500))
}

// One subtree holds much later positions than its siblings. Removing any one item must leave a
// valid heap, even though its replacement may come from another subtree.
func TestHeap_StaysValidAfterRemovingAnyItem(t *testing.T) {
	const n = 200
	for leaver := 0; leaver < n; leaver += quick.FullOrShort(1, 7) {
		m := new(model)
		for i := range uint64(n) {
			at := uint64(0)
			for pair := i / 2; pair > 0; pair = (pair - 1) / 4 {
				at += 10
				if pair == 1 { // the subtree of pair 1 has the late positions
					at += 100
				}
			}
			if i%2 == 1 {
				at = 1000 - at
			}
			m.slots = append(m.slots, position{at, i})
			m.heap, m.links = append(m.heap, uint32(i)), append(m.links, link{})
			m.set(uint32(i), uint32(i))
		}
		require.NoError(t, m.Check(m, n))
		m.end(leaver)
		require.NoError(t, m.Check(m, n-1), "without %d", leaver)
	}
}

func TestMemory_IsGivenBackAfterAPeak(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 9))
	m := new(model)
	for range 5000 {
		m.add(rng.Uint64N(1000))
	}
	require.Greater(t, cap(m.heap), 1000)
	for len(m.slots) > 0 {
		m.end(rng.IntN(len(m.slots)))
	}
	require.NoError(t, m.check(0))
	assert.Less(t, cap(m.heap), 64)
	assert.Equal(t, 1, cap(m.links), "the least that the pool has")
}

// unordered returns a model of n slots of which all but one are in the heap.
func unordered(n int) *model {
	rng := rand.New(rand.NewPCG(2, 3))
	m := new(model)
	m.add(uint64(n))
	m.add(uint64(n + 1))
	for _, at := range rng.Perm(n) {
		m.add(uint64(at))
	}
	m.looks = 0
	return m
}

func TestFrom_CostIsProportionalToItsResultEvenForUnorderedItems(t *testing.T) {
	n := quick.FullOrShort(100_000, 3000)
	m := unordered(n)
	m.add(uint64(10 * n)) // far ahead of all, and gone again
	m.end(n + 2)
	require.Greater(t, len(m.heap), n-10)
	for _, count := range []int{0, 1, 10, 1000} {
		from := uint64(n + 2 - count)
		m.looks = 0
		m.appendFrom(m, nil, 0, from)
		require.LessOrEqual(t, m.looks, 8*count+8, "positions looked at to find %d of %d", count, n)

		const perRemoval = 4 * 8 // four children on each of the heap's levels
		m.looks = 0
		require.Len(t, m.slotsFrom(from), count)
		require.LessOrEqual(t, m.looks, (8+perRemoval)*count+8, "positions looked at to sort %d of %d", count, n)
	}
}

func TestCost_OfStragglersIsLogarithmicAndOfOthersConstant(t *testing.T) {
	n := uint64(quick.FullOrShort(100_000, 3000))
	m := unordered(int(n)) // up to 17 halvings, or 8 levels
	most := func(limit int, f func()) {
		t.Helper()
		m.looks = 0
		f()
		require.LessOrEqual(t, m.looks, limit)
	}
	most(0, func() { m.add(2 * n) })
	most(0, func() { m.add(2 * n) })
	most(25, func() { m.add(0) })
	most(25, func() { m.add(n - 1) })
	for range 1000 {
		most(70, func() {
			slot := m.First(m)
			m.end(int(slot))
		})
		most(70, func() { m.end(len(m.slots) / 2) })
	}
	require.NoError(t, m.Check(m, uint32(len(m.slots))))
}
