package rules

import (
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestAck_EightThroughOneBarrierLoseNoWakeup(t *testing.T) {
	eight := []PeerID{0, 1, 2, 3, 4, 5, 6, math.MaxUint64}
	for name, rule := range map[string]struct {
		quorum Quorum
		peers  []PeerID
	}{
		"all of eight":      {All(eight...), eight},
		"majority of three": {OfThree, []PeerID{1, 2, 3}},
		"joint":             {AllOf(Majority(0, 1, 2, 3), Majority(3, 4, 5, 6)), eight},
		"weighted":          {Weighted(8, map[PeerID]uint64{0: 1, 1: 1, 2: 1, 3: 5}), eight[:4]},
	} {
		t.Run(name, func(t *testing.T) {
			l := New[uint64](Options{ManualSweep: true})
			var key uint64
			var calls, decided atomic.Int64
			var racers []func()
			for _, peer := range rule.peers {
				racers = append(racers, func() {
					if l.Ack(key, peer) == AckDecided {
						decided.Add(1)
					}
				})
			}
			n := int64(0)
			Collide(Rounds(50_000), func() {
				key++
				n++
				require.NoError(t, l.Add(key, rule.quorum, func(Outcome[uint64]) { calls.Add(1) }))
			}, func() {
				require.Zero(t, l.Len())
				require.Equal(t, n, calls.Load())
				require.Equal(t, n, decided.Load())
			}, racers...)
			Audit(t, l)
		})
	}
}

func TestAck_AfterTheEndDoesNothing(t *testing.T) {
	for _, ending := range Endings {
		if ending.End == EndClosed {
			continue // no bystanders on a closed list
		}
		t.Run(ending.Name, func(t *testing.T) {
			var outs Outcomes[string]
			s := NewStage(Options{})
			s.Park(t, "ended", outs.Note)
			ending.Run(s, "ended")
			require.Equal(t, ending.End, outs.One(t).End)
			require.NoError(t, s.Add("bystander", OfThree, outs.Note))
			before := s.Stats()

			for peer := range PeerID(5) {
				require.Equal(t, AckUnknown, s.Nack("ended", peer, ErrTest))
				require.Equal(t, AckUnknown, s.AckWith("ended", peer, "late"))
			}
			require.False(t, s.Complete("ended", 1))
			require.False(t, s.Fail("ended", nil))
			require.Zero(t, s.PeerDown(3, ErrTest))
			require.Zero(t, s.AckBatch([]string{"ended", "ended"}, 1))

			require.Empty(t, outs.Take())
			after := s.Stats()
			require.EqualValues(t, 12, after.AcksUnknown-before.AcksUnknown)
			require.Equal(t, SumOfEnds(before), SumOfEnds(after))
			require.Equal(t, AckCounted, s.Ack("bystander", 1))
			require.Equal(t, AckDecided, s.Ack("bystander", 2))
			require.Equal(t, EndReached, outs.One(t).End)
			Audit(t, s.WaitingList)
		})
	}
}

func TestAck_CountsOncePerPeer(t *testing.T) {
	var outs Outcomes[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, AtLeast(3, 1, 2, 3, 4, 5), outs.Note))
	require.Equal(t, AckCounted, l.Ack(1, 4))
	for range 4 {
		require.Equal(t, AckDuplicate, l.Ack(1, 4))
	}
	require.Equal(t, AckDuplicate, l.AckWith(1, 4, "second thoughts"))
	require.Equal(t, AckDuplicate, l.Nack(1, 4, ErrTest), "a nack after an ack is a duplicate and the ack stays")
	require.Zero(t, l.AckBatch([]int{1, 1}, 4))
	require.Zero(t, l.PeerDown(4, ErrTest), "it has answered")
	require.Equal(t, 1, l.Len())

	require.Equal(t, AckCounted, l.Nack(1, 5, ErrTest))
	require.Equal(t, AckDuplicate, l.Nack(1, 5, errors.New("another reason")))
	require.Equal(t, AckCounted, l.Ack(1, 5), "an ack after a nack counts")
	require.Equal(t, AckDuplicate, l.Ack(1, 5))
	require.Equal(t, AckDuplicate, l.Nack(1, 5, ErrTest))
	require.EqualValues(t, 11, l.Stats().AcksDuplicate)

	require.Empty(t, outs.Take())
	require.Equal(t, AckDecided, l.Ack(1, 1))
	out := outs.One(t)
	require.Equal(t, []PeerID{1, 4, 5}, slices.Collect(out.Tally.Acked()))
	require.Empty(t, maps.Collect(out.Tally.Responses()), "the payload of a duplicate is dropped")
}

func TestAck_OfANonMemberCountsForNothing(t *testing.T) {
	rules := map[string]Quorum{
		"count":    OfThree,
		"weighted": Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1}),
		"joint":    AllOf(Majority(1, 2, 3), Majority(2, 3, 4)),
		"external": External(),
		"wide":     All(Span(1000, 130)...),
	}
	for name, rule := range rules {
		t.Run(name, func(t *testing.T) {
			l := New[int](Options{Timeout: time.Hour})
			defer l.Close()
			require.NoError(t, l.Add(1, rule, Ignore))
			for _, stranger := range []PeerID{0, 5, 64, 65, 999, 1130, math.MaxUint64} {
				require.Equal(t, AckNotMember, l.Ack(1, stranger))
				require.Equal(t, AckNotMember, l.AckWith(1, stranger, "payload"))
				require.Equal(t, AckNotMember, l.Nack(1, stranger, ErrTest))
				require.Zero(t, l.AckBatch([]int{1}, stranger))
				require.Zero(t, l.PeerDown(stranger, ErrTest))
			}
			st := l.Stats()
			require.EqualValues(t, 4*7, st.AcksNotMember, "PeerDown is told to nobody who does not know the peer")
			require.Zero(t, st.AcksDuplicate+st.AcksUnknown)
			p, _ := l.Get(1)
			require.Empty(t, slices.Collect(p.Tally.Acked()))
			require.Equal(t, rule.Members(), slices.Collect(p.Tally.Missing()))
			Audit(t, l)
		})
	}
}

func TestAck_CountsUnderTheRuleThatTheEntryWasAddedWith(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, Majority(1, 2, 3), Ignore))
	require.NoError(t, l.Add(2, Majority(1, 2, 4), Ignore))
	require.Equal(t, AckCounted, l.Ack(1, 3))
	require.Equal(t, AckNotMember, l.Ack(2, 3))
	require.Equal(t, AckNotMember, l.Ack(1, 4))
	require.Equal(t, AckCounted, l.Ack(2, 4))
}

func TestAck_WhatPrecedesItHappensBeforeTheCallback(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var first, second int // written without a lock: the race detector judges
	sum := 0
	Collide(Rounds(20_000), func() {
		require.NoError(t, l.Add(1, All(1, 2), func(Outcome[int]) { sum = first + second }))
	}, func() { require.Equal(t, first+second, sum) },
		func() { first++; l.Ack(1, 1) },
		func() { second++; l.Ack(1, 2) },
	)
}

func TestAckBatch_RepeatedAndUnknownKeys(t *testing.T) {
	var outs Outcomes[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for i := range 10 {
		require.NoError(t, l.Add(i, OfThree, outs.Note))
		l.Ack(i, 1)
	}
	require.NoError(t, l.Add(50, All(1, 2), outs.Note))
	require.NoError(t, l.Add(51, All(8, 9), outs.Note))
	before := l.Stats()

	require.Equal(t, 3, l.AckBatch([]int{0, 1, 0, 50, 99, 2, 99, 0, 50, 51, 1}, 2))

	st := l.Stats()
	require.EqualValues(t, 4, st.AcksDuplicate-before.AcksDuplicate, "0 twice, 50 and 1")
	require.EqualValues(t, 2, st.AcksUnknown-before.AcksUnknown, "99 twice")
	require.EqualValues(t, 1, st.AcksNotMember-before.AcksNotMember, "51")
	require.Equal(t, []int{0, 1, 2}, slices.Sorted(slices.Values(outs.Keys())))
	for _, out := range outs.Take() {
		require.Equal(t, EndReached, out.End)
		peer, ok := out.Tally.Decider()
		require.True(t, ok)
		require.Equal(t, PeerID(2), peer)
	}
	require.Zero(t, l.AckBatch(nil, 2))
	require.Zero(t, l.AckBatch([]int{0}, 2), "late by now")
	require.EqualValues(t, 3, l.Stats().AcksUnknown)
}

// Another entry takes the place of the first while the batch is on its way from one occurrence of its key to the next.
func TestAckBatch_ARepeatedKeyAcksNoLaterEntry(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	keys := make([]int, 300) // 0, then keys that are unknown, then 0
	for i := range keys {
		keys[i] = i % (len(keys) - 1)
	}
	var before Stats
	Collide(Rounds(20_000), func() {
		require.NoError(t, l.Add(0, All(1, 2), Ignore))
		before = l.Stats()
	}, func() {
		now := l.Stats()
		late := now.AcksUnknown - before.AcksUnknown - uint64(len(keys)-2)
		require.NotZero(t, late+now.AcksDuplicate-before.AcksDuplicate, "both acks count")
		require.True(t, l.Fail(0, nil))
	}, func() { l.AckBatch(keys, 1) }, func() {
		l.Fail(0, nil)
		if err := l.Add(0, All(1, 2), Ignore); err != nil {
			t.Error(err)
		}
	})
}

func TestAckBatch_OfAnySize(t *testing.T) {
	for _, n := range []int{1, 2, 63, 64, 65, 127, 128, 129, Sized(1000, 200), Sized(5000, 300)} {
		l := New[int](Options{Timeout: time.Hour})
		called, keys := map[int]int{}, make([]int, 0, 3*n)
		for i := range n {
			require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) { called[out.Key]++ }))
			keys = append(keys, i, i, n+i) // each repeated, and an unknown one
		}
		rand.New(rand.NewPCG(Seed(t), 0)).Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		given := slices.Clone(keys)
		require.Equal(t, n, l.AckBatch(keys, 1))
		require.Equal(t, given, keys, "the slice is the caller's")
		require.Len(t, called, n)
		st := l.Stats()
		require.EqualValues(t, n, st.AcksDuplicate)
		require.EqualValues(t, n, st.AcksUnknown)
		Audit(t, l)
	}
}

func TestAckBatch_RepeatsAreFoundInLargeBatches(t *testing.T) {
	for _, n := range []int{1, 63, 64, 65, 128, 129, Sized(1000, 200), Sized(20_000, 600)} {
		l := New[int](Options{Timeout: time.Hour})
		var keys []int
		for i := range n {
			require.NoError(t, l.Add(i, Majority(1), Ignore))
			keys = append(keys, i)
		}
		keys = append(keys, keys...)
		keys = append(keys, -1, -1)
		require.Equal(t, n, l.AckBatch(keys, 1))
		st := l.Stats()
		require.EqualValues(t, n, st.AcksDuplicate)
		require.EqualValues(t, 2, st.AcksUnknown)
	}
}

// The first of two equal keys ends its request, which settles before AckBatch comes to the second.
func TestAckBatch_ARepeatedKeyIsADuplicateAlsoIfOthersSettleItMeanwhile(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	keys := make([]int, Sized(50_000, 1000))
	for i := range len(keys) - 1 {
		keys[i] = i
	}
	var before Stats
	Collide(3, func() {
		require.NoError(t, l.Add(0, AtLeast(1, 1, 2), Ignore, OnSettled(time.Hour, func(Tally) {})))
		before = l.Stats()
	}, func() {
		require.EqualValues(t, 1, l.Stats().AcksDuplicate-before.AcksDuplicate)
		require.Zero(t, l.Stats().Settling)
	}, func() { l.AckBatch(keys, 1) }, func() {
		for l.Has(0) {
			runtime.Gosched()
		}
		l.Ack(0, 2)
	})
	Audit(t, l)
}

func TestAckBatch_RepeatedKeyDoesNotAckTheEntryThatACallbackAdds(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) {
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { t.Error("acked by the same batch") }))
	}))
	require.Equal(t, 1, l.AckBatch([]int{1, 1, 1}, 1))
	require.Equal(t, 1, l.Len())
	Audit(t, l)
}
