package rules

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// subject is a list of either kind, as far as both promise the same.
type eitherList interface {
	kit.List[int]

	add(key int, done Callback[int], opts ...AddOption) error
	wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error)
	reachUpTo(upTo int) (ended int) // ends what is parked under keys up to upTo as EndReached, in one call
}

// hashedSubject is a list whose entries need peer 1, and under keys up to 1000 peer 9 as well.
type keyedList struct{ *WaitingList[int] }

func (l keyedList) quorumFor(key int) Quorum {
	if key <= 1000 {
		return All(1, 9)
	}
	return All(1)
}

func (l keyedList) add(key int, done Callback[int], opts ...AddOption) error {
	return l.Add(key, l.quorumFor(key), done, opts...)
}

func (l keyedList) wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error) {
	return l.Wait(ctx, key, l.quorumFor(key), nil, opts...)
}

func (l keyedList) reachUpTo(upTo int) int {
	var keys []int
	for p := range l.All() {
		if p.Key <= upTo {
			keys = append(keys, p.Key)
		}
	}
	slices.Sort(keys)
	l.AckBatch(keys, 9)
	return l.AckBatch(keys, 1)
}

// orderedSubject is a list whose mark is 10. Of its two peers, 1 holds everything up to 1000.
type indexedList struct{ *WatermarkList[int] }

func (w indexedList) add(index int, done Callback[int], opts ...AddOption) error {
	return w.Add(index, done, opts...)
}

func (w indexedList) wait(ctx context.Context, index int, opts ...AddOption) (Outcome[int], error) {
	return w.Wait(ctx, index, opts...)
}

func (w indexedList) reachUpTo(upTo int) int { return w.Advance(upTo) }

func newIndexedList(opts Options) eitherList {
	w := NewWatermarkList(10, opts)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return indexedList{w}
}

// stand is a subject on a clock, with a session.
type fixture struct {
	eitherList
	clock   *kit.HookedClock
	session *Session
}

// park parks under a key from 11 to 1000 what every way can end.
func (s *fixture) park(t testing.TB, key int, done Callback[int]) {
	t.Helper()
	require.NoError(t, s.add(key, done, InSession(s.session), Timeout(time.Hour)))
}

// audit checks the books and the structure of a list that nobody is using.
func (s *fixture) checkIdle(t *testing.T) {
	t.Helper()
	st := s.Stats()
	require.Equal(t, st.Added, uint64(st.Parked)+kit.TotalEnded(st), "Added is Parked and the ends: %+v", st)
	require.Equal(t, st.Parked, s.Len())
	require.Len(t, slices.Collect(s.All()), st.Parked)
	require.Zero(t, st.Running)
	require.Zero(t, st.Settling)
	kit.CheckInvariants(t, s.eitherList)
	kit.CheckInvariants(t, s.session)
}

// way is a call that ends all that is parked under keys up to 1000.
type bulkEnding struct {
	name string
	end  End
	run  func(s *fixture) (ended int) // -1 if the call does not tell
}

var waysOfBoth = []bulkEnding{
	{"FailAll", EndFailed, func(s *fixture) int { return s.FailAll(kit.ErrTest) }},
	{"deadline", EndTimedOut, func(s *fixture) int { s.clock.Advance(time.Hour); return -1 }},
	{"Session.End", EndSession, func(s *fixture) int { return s.session.End(kit.ErrTest) }},
	{"Close", EndClosed, func(s *fixture) int { _ = s.Close(); return -1 }},
	{"Shutdown", EndClosed, func(s *fixture) int { _ = s.Shutdown(canceledContext()); return -1 }},
}

// kind is one of the two kinds of list.
type listKind struct {
	name    string
	newList func(opts Options) eitherList
	ways    []bulkEnding // besides waysOfBoth
}

// stand makes a list on a clock of its own, unless the options have one. In a quick run it has few shards.
func (k listKind) newFixture(opts Options) *fixture {
	clock := kit.NewHookedClock()
	if opts.Clock == nil {
		opts.Clock = clock
	}
	opts.Shards = cmp.Or(opts.Shards, quick.FullOrShort(0, 4))
	return &fixture{k.newList(opts), clock, new(Session)}
}

var listKinds = []listKind{
	{"WaitingList", func(opts Options) eitherList { return keyedList{New[int](opts)} }, []bulkEnding{
		{"AckBatch", EndReached, func(s *fixture) int { return s.reachUpTo(1000) }},
		{"FailFunc", EndFailed, func(s *fixture) int {
			return s.eitherList.(keyedList).FailFunc(func(int) bool { return true }, kit.ErrTest)
		}},
		{"PeerDown", EndUnreachable, func(s *fixture) int {
			defer s.eitherList.(keyedList).PeerUp(9)
			return s.eitherList.(keyedList).PeerDown(9, kit.ErrTest)
		}},
	}},
	{"WatermarkList", newIndexedList, []bulkEnding{
		{"Advance", EndReached, func(s *fixture) int { return s.reachUpTo(1000) }},
		{"Ack", EndReached, func(s *fixture) int { s.eitherList.(indexedList).Ack(1000, 2); return -1 }},
		{"SetQuorum", EndReached, func(s *fixture) int {
			n, _ := s.eitherList.(indexedList).SetQuorum(All(1), nil)
			return n
		}},
		{"Truncate", EndTruncated, func(s *fixture) int {
			n, _ := s.eitherList.(indexedList).Truncate(11, kit.ErrTest)
			return n
		}},
	}},
}

// onBoth runs a test on a list of each kind.
func onBoth(t *testing.T, test func(t *testing.T, build func(Options) *fixture)) {
	for _, k := range listKinds {
		t.Run(k.name, func(t *testing.T) { test(t, k.newFixture) })
	}
}

// inEveryWay runs a test on a list of each kind for each way.
func forEachBulkEnding(t *testing.T, test func(t *testing.T, build func(Options) *fixture, w bulkEnding)) {
	for _, k := range listKinds {
		for _, w := range slices.Concat(waysOfBoth, k.ways) {
			t.Run(k.name+"/"+w.name, func(t *testing.T) { test(t, k.newFixture, w) })
		}
	}
}

// parker parks an entry that nobody answers.
type parker func(key int, done Callback[int], opts ...AddOption) error

// onBothLists runs a test on a list of each kind.
func onBothLists(t *testing.T, test func(t *testing.T, clock *FakeClock, list kit.List[int], park parker)) {
	t.Run("WaitingList", func(t *testing.T) {
		clock := NewFakeClock(kit.StartTime)
		list := New[int](Options{Clock: clock, Shards: quick.FullOrShort(128, 8)})
		test(t, clock, list, func(key int, done Callback[int], opts ...AddOption) error {
			return list.Add(key, kit.MajorityOf3, done, opts...)
		})
	})
	t.Run("WatermarkList", func(t *testing.T) {
		clock := NewFakeClock(kit.StartTime)
		list := NewWatermarkList(0, Options{Clock: clock})
		test(t, clock, list, list.Add)
	})
}
