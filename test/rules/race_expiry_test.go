package rules

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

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

// A sweep has entries to end. What is parked after it has looked, and before it arms the timer for the rest, must
// not be forgotten: nobody else will arm the timer.
func TestAddBesideASweepThatEndsOthersHasItsDeadline(t *testing.T) {
	onBothLists(t, func(t *testing.T, clock *FakeClock, list List[int], park parker) {
		var expired atomic.Int32
		note := func(Outcome[int]) { expired.Add(1) }
		var err error
		first, second := closely(
			func() { err = park(100, note, Timeout(time.Millisecond)) }, func() { clock.Advance(time.Millisecond) })
		Collide(Rounds(40_000), func() {
			expired.Store(0)
			for key := range 8 {
				require.NoError(t, park(1+key, note, Timeout(time.Millisecond)))
			}
		}, func() {
			require.NoError(t, err)
			clock.Advance(time.Millisecond)
			require.EqualValues(t, 9, expired.Load(), "a deadline without a timer")
			require.Zero(t, clock.Armed())
		}, first, second)
		Audit(t, list)
	})
}

// Both find that the timer has to be armed earlier. The later deadline must not have the last word.
func TestTwoAddsAtOnceArmTheTimerForTheEarlier(t *testing.T) {
	onBothLists(t, func(t *testing.T, clock *FakeClock, list List[int], park parker) {
		var errs [2]error
		var soon atomic.Int32
		first, second := closely(
			func() {
				errs[0] = park(1, func(Outcome[int]) { soon.Add(1) }, Timeout(time.Millisecond))
			},
			func() { errs[1] = park(2, Ignore[int], Timeout(time.Second)) })
		Collide(Rounds(40_000), func() { soon.Store(0) }, func() {
			require.Equal(t, [2]error{}, errs)
			clock.Advance(time.Millisecond)
			require.EqualValues(t, 1, soon.Load(), "the earlier one waits for the later one's timer")
			clock.Advance(time.Second)
			require.Zero(t, clock.Armed())
		}, first, second)
		Audit(t, list)
	})
}

// While an entry is parked another goroutine advances the clock. Wherever that falls, the entry expires at its
// deadline, and not when the clock moves the next time.
func TestDeadlineIsExactWhileTheClockIsAdvanced(t *testing.T) {
	onBothLists(t, func(t *testing.T, clock *FakeClock, list List[int], park parker) {
		var since, at time.Time
		var err error
		first, second := closely(
			func() {
				err = park(1, func(out Outcome[int]) { since, at = out.Since, clock.Now() }, Timeout(time.Second))
			},
			func() { clock.Advance(time.Millisecond) })
		Collide(Rounds(40_000), func() {}, func() {
			require.NoError(t, err)
			clock.Advance(time.Second)
			require.Equal(t, since.Add(time.Second), at)
		}, first, second)
		Audit(t, list)
	})
}

// The clock has moved since the list was made. Its first readings, by two at once, agree on how far. The race
// detector sees if they do not.
func TestFirstReadingsOfAClockAgree(t *testing.T) {
	var list *WaitingList[int]
	add := func(key int) func() {
		return func() { _ = list.Add(key, OfThree, Ignore[int], Timeout(time.Hour)) }
	}
	first, second := closely(add(1), add(2))
	Collide(Rounds(40_000), func() {
		clock := NewHandClock()
		ahead := new(atomic.Int64) // each reading finds it a second later
		clock.Bend = func(now time.Time) time.Time { return now.Add(time.Duration(ahead.Add(1)) * time.Second) }
		list = New[int](Options{ManualSweep: true, Clock: clock, Shards: Sized(128, 8)})
	}, func() {
		one, _ := list.Get(1)
		two, _ := list.Get(2)
		// New has made the first reading. The second reader may be held at what the first has read.
		early, late := one.Since.Sub(FakeStart), two.Since.Sub(FakeStart)
		if late < early {
			early, late = late, early
		}
		require.Contains(t, []time.Duration{2 * time.Second, 3 * time.Second}, early)
		require.Equal(t, 3*time.Second, late)
		require.Equal(t, one.Since.Add(time.Hour), one.Deadline)
	}, first, second)
}

// A clock steps back again and again, between the readings of two goroutines as well. For the list, time stands still.
func TestClockThatGoesBackStandsStillForTwoReaders(t *testing.T) {
	clock := NewHandClock()
	var readings atomic.Int64
	clock.Bend = func(now time.Time) time.Time {
		n := readings.Add(1)
		return now.Add(time.Duration(n - 2*(n%8))) // 8, 7, 6, ... 1, 16, 15
	}
	list := New[int](Options{ManualSweep: true, Clock: clock})
	var readers sync.WaitGroup
	for key := range 2 {
		readers.Go(func() {
			var last time.Time
			for range Rounds(2_000_000) {
				_ = list.Add(key, OfThree, Ignore[int])
				p, _ := list.Get(key)
				list.Fail(key, nil)
				if p.Since.Before(last) {
					t.Errorf("%v after %v", p.Since, last)
					return
				}
				last = p.Since
			}
		})
	}
	readers.Wait()
	Audit(t, list)
}

// What tells how things stand may be asked while they change.
func TestLookingOnWhileOthersWrite(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	list := NewWatermarkList(0, Options{Clock: clock})
	_, err := list.SetQuorum(OfThree, nil)
	require.NoError(t, err)
	var session Session
	index := 0
	var match, mark, held, armed int
	Collide(Rounds(20_000), func() { index++ }, func() {
		require.Contains(t, []int{index - 1, index}, match)
		require.Contains(t, []int{index - 1, index}, mark)
		require.Contains(t, []int{0, 1}, held)
		require.Contains(t, []int{0, 1, 2}, armed)
		require.Zero(t, session.Len())
	},
		func() {
			_ = list.Add(index, Ignore[int], InSession(&session))
			list.Ack(index, 1)
			list.Ack(index, 2)
			clock.AfterFunc(time.Hour, func() {}).Stop()
		},
		func() {
			match, _ = list.Match(1)
			mark, held, armed = list.Watermark(), session.Len(), clock.Armed()
		},
	)
	require.NoError(t, list.Close())
}

// What the calls of these three tests share without a lock, if one were forgotten, the race detector sees.
func TestTimerThatFiresTwiceAtOnce(t *testing.T) {
	clock := NewHandClock()
	list := New[int](Options{Clock: clock, Shards: 1})
	require.NoError(t, list.Add(1, OfThree, Ignore, Timeout(time.Hour)))
	first, second := closely(clock.Finish, clock.Finish)
	Collide(Rounds(10_000), func() {}, func() { require.Equal(t, 1, list.Len()) }, first, second)
	clock.Advance(time.Hour)
	require.Zero(t, list.Len())
}

func TestLastTwoOfAClosingListLetItBeDone(t *testing.T) {
	var list *WaitingList[int]
	var down chan error
	first, second := closely(func() { list.Ack(1, 1) }, func() { list.Ack(2, 1) })
	Collide(Rounds(10_000), func() {
		list, down = New[int](Options{ManualSweep: true, Shards: 1}), make(chan error, 1)
		for key := range 2 {
			require.NoError(t, list.Add(1+key, All(1), Ignore))
		}
		go func() { down <- list.Shutdown(t.Context()) }()
		for list.Add(3, OfThree, Ignore) == nil {
			list.Fail(3, nil)
			runtime.Gosched()
		}
	}, func() {
		require.NoError(t, <-down)
		require.True(t, IsClosed(list.Done()))
	}, first, second)
}

func TestAllBesideAnAddYieldsWhatWasThere(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	require.NoError(t, list.Add(1, OfThree, Ignore))
	Collide(Rounds(10_000), func() {}, func() {}, func() {
		for range 20 {
			n := 0
			for range list.All() {
				n++
			}
			assert.Contains(t, []int{1, 2}, n)
		}
	}, func() {
		for range 20 {
			assert.NoError(t, list.Add(2, OfThree, Ignore))
			assert.True(t, list.Fail(2, nil))
		}
	})
}
