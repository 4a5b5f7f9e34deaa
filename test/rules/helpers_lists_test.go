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

// An eitherList is a WaitingList or a WatermarkList, for tests of what both promise.
type eitherList interface {
	kit.List[int]

	add(key int, done Callback[int], opts ...AddOption) error
	wait(ctx context.Context, key int, opts ...AddOption) (Outcome[int], error)
	// reachUpTo ends the requests with keys up to and including last as EndReached. A single call
	// of the library ends them all.
	reachUpTo(last int) (ended int)
}

// A keyedList adapts a WaitingList to eitherList.
type keyedList struct{ *WaitingList[int] }

func newKeyedList(opts Options) eitherList { return keyedList{New[int](opts)} }

// quorumFor returns the quorum of a key. Only keys up to 1000 need peer 9, so PeerDown(9) leaves
// requests with higher keys parked.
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

func (l keyedList) reachUpTo(last int) int {
	var keys []int
	for p := range l.All() {
		if p.Key <= last {
			keys = append(keys, p.Key)
		}
	}
	slices.Sort(keys)
	l.AckBatch(keys, 9)
	return l.AckBatch(keys, 1)
}

// An indexedList adapts a WatermarkList to eitherList.
type indexedList struct{ *WatermarkList[int] }

func (w indexedList) add(index int, done Callback[int], opts ...AddOption) error {
	return w.Add(index, done, opts...)
}

func (w indexedList) wait(ctx context.Context, index int, opts ...AddOption) (Outcome[int], error) {
	return w.Wait(ctx, index, opts...)
}

func (w indexedList) reachUpTo(last int) int { return w.Advance(last) }

// newIndexedList returns a list whose watermark is 10, and whose quorum needs peers 1 and 2. Peer 1
// has already acked index 1000, so an ack from peer 2 advances the watermark.
func newIndexedList(opts Options) eitherList {
	w := NewWatermarkList(10, opts)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return indexedList{w}
}

// A fixture is a list of either kind, with its clock and a session for its requests.
type fixture struct {
	eitherList
	clock   *kit.HookedClock
	session *Session
}

// park adds a request that any of the bulkEndings can end. key must be between 11 and 1000.
func (f *fixture) park(t testing.TB, key int, done Callback[int]) {
	t.Helper()
	require.NoError(t, f.add(key, done, InSession(f.session), Timeout(time.Hour)))
}

// checkIdle checks that the list and the session are consistent, that no callback is running, and
// that no entry is settling. No other goroutine may be using the list.
func (f *fixture) checkIdle(t *testing.T) {
	t.Helper()
	kit.CheckCounters(t, f.eitherList)
	kit.CheckInvariants(t, f.session)
	st := f.Stats()
	require.Len(t, slices.Collect(f.All()), st.Parked, "All must yield every parked request")
	require.Zero(t, st.Running, "no callback may still be running")
	require.Zero(t, st.Settling, "no entry may still be settling")
}

// A listKind stands for WaitingList or for WatermarkList.
type listKind struct {
	name    string
	newList func(opts Options) eitherList
}

var (
	keyedKind   = &listKind{"WaitingList", newKeyedList}
	indexedKind = &listKind{"WatermarkList", newIndexedList}
	listKinds   = []*listKind{keyedKind, indexedKind}
)

// newFixture returns a fixture with an empty list of this kind. The list uses the fixture's clock,
// unless opts.Clock is set. In a quick run the list has few shards by default.
func (k *listKind) newFixture(opts Options) *fixture {
	clock := kit.NewHookedClock()
	if opts.Clock == nil {
		opts.Clock = clock
	}
	opts.Shards = cmp.Or(opts.Shards, quick.FullOrShort(0, 4))
	return &fixture{k.newList(opts), clock, new(Session)}
}

// A bulkEnding is one call that ends all the requests that fixture.park has added.
type bulkEnding struct {
	name string
	only *listKind // the kind of list that has this call, or nil if both have it
	end  End
	run  func(f *fixture) (ended int) // returns noCount if the call does not report a count
}

const noCount = -1

// bulkEndings lists the ways to end many requests. For a single request, see kit.Endings.
var bulkEndings = []bulkEnding{
	{"FailAll", nil, EndFailed, func(f *fixture) int { return f.FailAll(kit.ErrTest) }},
	{"deadline", nil, EndTimedOut, func(f *fixture) int { f.clock.Advance(time.Hour); return noCount }},
	{"Session.End", nil, EndSession, func(f *fixture) int { return f.session.End(kit.ErrTest) }},
	{"Close", nil, EndClosed, func(f *fixture) int { _ = f.Close(); return noCount }},
	{"Shutdown", nil, EndClosed, func(f *fixture) int { _ = f.Shutdown(canceledContext()); return noCount }},

	{"AckBatch", keyedKind, EndReached, func(f *fixture) int { return f.reachUpTo(1000) }},
	{"FailFunc", keyedKind, EndFailed, func(f *fixture) int {
		return f.eitherList.(keyedList).FailFunc(func(int) bool { return true }, kit.ErrTest)
	}},
	{"PeerDown", keyedKind, EndUnreachable, func(f *fixture) int {
		list := f.eitherList.(keyedList)
		defer list.PeerUp(9)
		return list.PeerDown(9, kit.ErrTest)
	}},

	{"Advance", indexedKind, EndReached, func(f *fixture) int { return f.reachUpTo(1000) }},
	{"Ack", indexedKind, EndReached, func(f *fixture) int {
		f.eitherList.(indexedList).Ack(1000, 2)
		return noCount
	}},
	{"SetQuorum", indexedKind, EndReached, func(f *fixture) int {
		n, _ := f.eitherList.(indexedList).SetQuorum(All(1), nil)
		return n
	}},
	{"Truncate", indexedKind, EndTruncated, func(f *fixture) int {
		n, _ := f.eitherList.(indexedList).Truncate(11, kit.ErrTest)
		return n
	}},
}

// endings returns the bulkEndings that apply to this kind of list.
func (k *listKind) endings() (endings []bulkEnding) {
	for _, ending := range bulkEndings {
		if ending.only == nil || ending.only == k {
			endings = append(endings, ending)
		}
	}
	return endings
}

// onBoth runs test as a subtest for each kind of list. build returns a new fixture of that kind.
func onBoth(t *testing.T, test func(t *testing.T, build func(Options) *fixture)) {
	for _, kind := range listKinds {
		t.Run(kind.name, func(t *testing.T) { test(t, kind.newFixture) })
	}
}

// forEachBulkEnding is like onBoth, but runs a subtest for each bulkEnding of each kind of list.
func forEachBulkEnding(t *testing.T, test func(t *testing.T, build func(Options) *fixture, ending bulkEnding)) {
	for _, kind := range listKinds {
		for _, ending := range kind.endings() {
			t.Run(kind.name+"/"+ending.name, func(t *testing.T) { test(t, kind.newFixture, ending) })
		}
	}
}
