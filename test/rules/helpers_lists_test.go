package rules

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// subject is a list of either kind, as far as both promise the same.
type subject interface {
	List[int]

	add(key int, done Callback[int], opts ...AddOption) error
	wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error)
	reach(upTo int) (ended int) // ends what is parked under keys up to upTo as EndReached, in one call
}

// hashedSubject is a list whose entries need peer 1, and under keys up to 1000 peer 9 as well.
type hashedSubject struct{ *WaitingList[int] }

func (l hashedSubject) rule(key int) Quorum {
	if key <= 1000 {
		return All(1, 9)
	}
	return All(1)
}

func (l hashedSubject) add(key int, done Callback[int], opts ...AddOption) error {
	return l.Add(key, l.rule(key), done, opts...)
}

func (l hashedSubject) wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error) {
	return l.Wait(ctx, key, l.rule(key), nil, opts...)
}

func (l hashedSubject) reach(upTo int) int {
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
type orderedSubject struct{ *WatermarkList[int] }

func (w orderedSubject) add(index int, done Callback[int], opts ...AddOption) error {
	return w.Add(index, done, opts...)
}

func (w orderedSubject) wait(ctx context.Context, index int, opts ...AddOption) (Outcome[int], error) {
	return w.Wait(ctx, index, opts...)
}

func (w orderedSubject) reach(upTo int) int { return w.Advance(upTo) }

func newOrderedSubject(opts Options) subject {
	w := NewWatermarkList(10, opts)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return orderedSubject{w}
}

// stand is a subject on a clock, with a session.
type stand struct {
	subject
	clock   *HandClock
	session *Session
}

// park parks under a key from 11 to 1000 what every way can end.
func (s *stand) park(t testing.TB, key int, done Callback[int]) {
	t.Helper()
	require.NoError(t, s.add(key, done, InSession(s.session), Timeout(time.Hour)))
}

// audit checks the books and the structure of a list that nobody is using.
func (s *stand) audit(t *testing.T) {
	t.Helper()
	st := s.Stats()
	require.Equal(t, st.Added, uint64(st.Parked)+SumOfEnds(st), "Added is Parked and the ends: %+v", st)
	require.Equal(t, st.Parked, s.Len())
	require.Len(t, slices.Collect(s.All()), st.Parked)
	require.Zero(t, st.Running)
	require.Zero(t, st.Settling)
	CheckInvariants(t, s.subject)
	CheckInvariants(t, s.session)
}

// way is a call that ends all that is parked under keys up to 1000.
type way struct {
	name string
	end  End
	run  func(s *stand) (ended int) // -1 if the call does not tell
}

var waysOfBoth = []way{
	{"FailAll", EndFailed, func(s *stand) int { return s.FailAll(ErrTest) }},
	{"deadline", EndTimedOut, func(s *stand) int { s.clock.Advance(time.Hour); return -1 }},
	{"Session.End", EndSession, func(s *stand) int { return s.session.End(ErrTest) }},
	{"Close", EndClosed, func(s *stand) int { _ = s.Close(); return -1 }},
	{"Shutdown", EndClosed, func(s *stand) int { _ = s.Shutdown(over()); return -1 }},
}

// kind is one of the two kinds of list.
type kind struct {
	name string
	make func(opts Options) subject
	ways []way // besides waysOfBoth
}

// stand makes a list on a clock of its own, unless the options have one. In a quick run it has few shards.
func (k kind) stand(opts Options) *stand {
	clock := NewHandClock()
	if opts.Clock == nil {
		opts.Clock = clock
	}
	opts.Shards = cmp.Or(opts.Shards, Sized(0, 4))
	return &stand{k.make(opts), clock, new(Session)}
}

var kinds = []kind{
	{"WaitingList", func(opts Options) subject { return hashedSubject{New[int](opts)} }, []way{
		{"AckBatch", EndReached, func(s *stand) int { return s.reach(1000) }},
		{"FailFunc", EndFailed, func(s *stand) int {
			return s.subject.(hashedSubject).FailFunc(func(int) bool { return true }, ErrTest)
		}},
		{"PeerDown", EndUnreachable, func(s *stand) int {
			defer s.subject.(hashedSubject).PeerUp(9)
			return s.subject.(hashedSubject).PeerDown(9, ErrTest)
		}},
	}},
	{"WatermarkList", newOrderedSubject, []way{
		{"Advance", EndReached, func(s *stand) int { return s.reach(1000) }},
		{"Ack", EndReached, func(s *stand) int { s.subject.(orderedSubject).Ack(1000, 2); return -1 }},
		{"SetQuorum", EndReached, func(s *stand) int {
			n, _ := s.subject.(orderedSubject).SetQuorum(All(1), nil)
			return n
		}},
		{"Truncate", EndTruncated, func(s *stand) int {
			n, _ := s.subject.(orderedSubject).Truncate(11, ErrTest)
			return n
		}},
	}},
}

// onBoth runs a test on a list of each kind.
func onBoth(t *testing.T, test func(t *testing.T, build func(Options) *stand)) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) { test(t, k.stand) })
	}
}

// inEveryWay runs a test on a list of each kind for each way.
func inEveryWay(t *testing.T, test func(t *testing.T, build func(Options) *stand, w way)) {
	for _, k := range kinds {
		for _, w := range slices.Concat(waysOfBoth, k.ways) {
			t.Run(k.name+"/"+w.name, func(t *testing.T) { test(t, k.stand, w) })
		}
	}
}

// parker parks an entry that nobody answers.
type parker func(key int, done Callback[int], opts ...AddOption) error

// onBothLists runs a test on a list of each kind.
func onBothLists(t *testing.T, test func(t *testing.T, clock *FakeClock, list List[int], park parker)) {
	t.Run("WaitingList", func(t *testing.T) {
		clock := NewFakeClock(FakeStart)
		list := New[int](Options{Clock: clock, Shards: Sized(128, 8)})
		test(t, clock, list, func(key int, done Callback[int], opts ...AddOption) error {
			return list.Add(key, OfThree, done, opts...)
		})
	})
	t.Run("WatermarkList", func(t *testing.T) {
		clock := NewFakeClock(FakeStart)
		list := NewWatermarkList(0, Options{Clock: clock})
		test(t, clock, list, list.Add)
	})
}
