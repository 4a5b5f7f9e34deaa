// The tests in this file inspect the internals of a list or a FakeClock. Tests that need only the
// public API are in test/rules.

package waitlist_test

import (
	"cmp"
	"context"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// An ownerLog is a seam.Owner that records the calls of its methods.
type ownerLog []string

func (o *ownerLog) PeerDown(uint64, error) bool { *o = append(*o, "down"); return false }
func (o *ownerLog) Ended(end uint8, _ error)    { *o = append(*o, End(end).String()) }
func (o *ownerLog) Settled()                    { *o = append(*o, "settled") }

// Package fanout parks entries through internal/seam, and is their owner. The list records the
// responses to such an entry, but the owner decides whether they meet the quorum.
func TestWaitingList_LeavesTheQuorumDecisionOfAFanoutCallToFanout(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	list := New[uint64](Options{Clock: clock, Capacity: 1, PeerName: NewRoster[string]().Label})
	engine, quorum := seam.Own(list, nil), AtLeast(1, 1, 2, 3)
	rule, err := seam.Rule(&quorum)
	require.NoError(t, err)
	var first, second ownerLog
	_, err = engine.Park(1, rule, []uint64{0b100}, &first)
	require.NoError(t, err)

	engine.Record(1, 1, nil)
	parked, ok := list.Get(1)
	require.True(t, ok, "an ack must not end an entry that has an owner")
	assert.Equal(t, []PeerID{2}, slices.Collect(parked.Tally.Missing()))
	list.PeerDown(1, io.EOF) // the owner is notified even though peer 1 has responded
	list.PeerDown(2, io.EOF)
	_, err = engine.Park(2, rule, nil, &second)
	assert.Same(t, ErrFull, err)

	assert.True(t, engine.End(1, uint8(EndReached), 1, nil, false))
	assert.False(t, engine.End(1, uint8(EndCanceled), 0, nil, false))
	assert.Equal(t, ownerLog{"down", "down", EndReached.String()}, first)
	_, err = engine.Park(2, rule, nil, &second)
	require.NoError(t, err, "a settling entry that has an owner must not use capacity")

	clock.Advance(engine.Timeout())
	assert.Equal(t, ownerLog{"settled"}, first[3:])
	assert.Equal(t, ownerLog{EndTimedOut.String(), "settled"}, second)
}

func TestFakeClock_KeepsItsInvariantsIfTimerFunctionsPanicOrExit(t *testing.T) {
	for combination := range 3 * 3 * 3 {
		clock := NewFakeClock(kit.StartTime)
		late, stopped := clock.AfterFunc(time.Second, func() {}), clock.AfterFunc(time.Hour, func() {})
		for i, termination := range []kit.Termination{kit.Termination(combination % 3), kit.Termination(combination / 3 % 3), kit.Termination(combination / 9)} {
			clock.AfterFunc(time.Duration(2-i)*time.Second, func() {
				late.Reset(time.Hour)
				stopped.Stop()
				clock.AfterFunc(time.Second, func() {})
				assert.NoError(t, CheckClock(clock), "the invariants must hold while a timer's function runs")
				termination.Perform()
			})
		}
		late.Reset(time.Second)
		require.NoError(t, CheckClock(clock))
		kit.TerminationOf(func() { clock.Advance(time.Minute) })
		require.NoError(t, CheckClock(clock))
	}
}

func TestFakeClock_StopsAtTheMaximumTime(t *testing.T) {
	for _, start := range []time.Time{kit.StartTime, {}, EndOfTime.Add(-time.Hour), time.Now()} {
		clock := NewFakeClock(start)
		var fired []time.Duration
		clock.AfterFunc(math.MaxInt64, func() { fired = append(fired, clock.Now().Sub(start)) })
		last := start
		for range 3 {
			clock.Advance(math.MaxInt64)
			assert.False(t, clock.Now().Before(last), "the clock went backward from %v to %v", last, clock.Now())
			last = clock.Now()
			require.NoError(t, CheckClock(clock))
		}
		if start.Before(EndOfTime.Add(-math.MaxInt64)) {
			assert.Equal(t, []time.Duration{math.MaxInt64}, fired)
		} else {
			assert.Empty(t, fired, "a timer that is due after the maximum time must not fire")
			assert.True(t, clock.Now().Equal(EndOfTime))
		}
	}
}

func TestFakeClock_RepeatingTimerStopsFiringAtTheMaximumTime(t *testing.T) {
	clock := NewFakeClock(EndOfTime.Add(-3 * time.Second))
	fired := 0
	var again Timer
	again = clock.AfterFunc(time.Second, func() { fired++; again.Reset(time.Second) })
	clock.Advance(time.Hour)
	clock.Advance(time.Hour)
	assert.Equal(t, 2, fired)
	assert.Equal(t, 1, clock.Armed())
	assert.True(t, again.Stop())
}

func TestFakeClock_FiresManyTimersInOrder(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	random := rand.New(rand.NewPCG(1, 2))
	n := quick.FullOrShort(10_000, 500)
	var fired []time.Time
	for range n {
		clock.AfterFunc(time.Duration(random.Int64N(1e9)), func() { fired = append(fired, clock.Now()) })
	}
	require.NoError(t, CheckClock(clock))
	clock.Advance(time.Second)
	assert.Len(t, fired, n)
	assert.True(t, slices.IsSortedFunc(fired, time.Time.Compare))
}

// Each time a timer is armed, either it fires once, or one Stop or Reset reports that it was still
// pending.
func TestFakeClock_LosesNoTimerUnderConcurrency(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	var armed, fired, stopped, running atomic.Int64
	var users sync.WaitGroup
	for user := range uint64(4) {
		users.Go(func() {
			random := rand.New(rand.NewPCG(user, 1))
			var timers []Timer
			for range 500 {
				switch random.IntN(4) {
				case 0:
					timers = append(timers, clock.AfterFunc(time.Duration(random.IntN(50)), func() {
						assert.Equal(t, int64(1), running.Add(1), "two timer functions ran concurrently")
						fired.Add(1)
						running.Add(-1)
					}))
					armed.Add(1)
				case 1:
					clock.Advance(time.Duration(random.IntN(20)))
				default:
					if len(timers) == 0 {
						continue
					}
					timer := timers[random.IntN(len(timers))]
					wasPending := false
					if random.IntN(2) == 0 {
						wasPending = timer.Stop()
					} else {
						wasPending = timer.Reset(time.Duration(random.IntN(50)))
						armed.Add(1)
					}
					if wasPending {
						stopped.Add(1)
					}
				}
			}
		})
	}
	users.Wait()
	require.NoError(t, CheckClock(clock))
	clock.Advance(time.Second)
	assert.Zero(t, clock.Armed())
	assert.Equal(t, armed.Load(), fired.Load()+stopped.Load())
}

// Two goroutines advance the clock while a third inspects it. Each timer must fire once, at its due
// time, and the clock must move by the sum of the two durations.
func TestFakeClock_ConcurrentAdvancesAddUp(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	var now time.Duration
	var fired [3]time.Duration // the time at which each timer fired
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	inspect := func() {
		if d, armed := clock.Next(); armed && d < 0 {
			t.Error("Next is negative")
		}
		if n := clock.Armed(); n > 3 {
			t.Error("Armed must be at most 3, but is", n)
		}
		if clock.WaitArmed(canceled, 4) == nil {
			t.Error("WaitArmed reported four timers, but at most three are armed")
		}
	}
	kit.Race(kit.Rounds(20_000), func() {
		for i := range fired {
			fired[i] = 0
			clock.AfterFunc(time.Duration(i+1), func() { fired[i] += clock.Now().Sub(kit.StartTime) })
		}
	}, func() {
		require.Equal(t, [3]time.Duration{now + 1, now + 2, now + 3}, fired)
		now += 3
		require.Equal(t, kit.StartTime.Add(now), clock.Now())
		require.Zero(t, clock.Armed())
		require.NoError(t, CheckClock(clock))
	},
		func() { clock.Advance(1) },
		func() { clock.Advance(2) },
		inspect,
	)
}

// A loop that calls Next and Advance must terminate, even if some timers can never fire.
func TestFakeClock_NextReportsOnlyTimersThatCanFire(t *testing.T) {
	for _, test := range []struct {
		start time.Time
		fired []time.Duration
	}{
		{kit.StartTime, []time.Duration{time.Second, math.MaxInt64}},
		{EndOfTime.Add(-math.MaxInt64), []time.Duration{time.Second}},
		{EndOfTime.Add(-time.Second), nil},
	} {
		clock := NewFakeClock(test.start)
		var fired []time.Duration
		record := func() { fired = append(fired, clock.Now().Sub(test.start)) }
		clock.AfterFunc(time.Second, record)
		clock.AfterFunc(math.MaxInt64, record)
		for d, armed := clock.Next(); armed; d, armed = clock.Next() {
			before := len(fired)
			clock.Advance(d)
			require.Len(t, fired, before+1, "Advance must fire the timer that Next reported")
		}
		assert.Equal(t, test.fired, fired, "from %v", test.start)
		d, _ := clock.Next()
		assert.Zero(t, d)
		assert.Equal(t, 2-len(fired), clock.Armed(), "timers that can never fire must stay armed")
	}
}

func TestFakeClock_WaitArmedDoesNotBlockWithEnoughTimersOrACanceledContext(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, n := range []int{0, -1, math.MinInt} {
		assert.NoError(t, clock.WaitArmed(canceled, n), "%d", n)
	}
	assert.ErrorIs(t, clock.WaitArmed(canceled, 1), context.Canceled)
	for n := range 3 {
		clock.AfterFunc(time.Hour, func() {})
		assert.NoError(t, clock.WaitArmed(canceled, n+1), "WaitArmed must succeed if enough timers are armed")
		assert.ErrorIs(t, clock.WaitArmed(canceled, n+2), context.Canceled, "WaitArmed must fail if one timer is missing")
	}
	assert.NoError(t, clock.WaitArmed(t.Context(), 3), "WaitArmed must not wait for a live context to end")
	assert.ErrorIs(t, clock.WaitArmed(canceled, math.MaxInt), context.Canceled)
	assert.Zero(t, ArmedWaits(clock), "a canceled WaitArmed must be unregistered")
}

// startWaitArmed calls WaitArmed on a new goroutine. The function returned reports whether that
// call has finished, and the function err waits for its result.
func startWaitArmed(ctx context.Context, clock *FakeClock, n int) (returned func() bool, err func() error) {
	var finished atomic.Bool
	result := make(chan error, 1)
	go func() {
		result <- clock.WaitArmed(ctx, n)
		finished.Store(true)
	}()
	return finished.Load, func() error { return <-result }
}

func TestFakeClock_WaitArmedBlocksUntilEnoughTimersAreArmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := NewFakeClock(kit.StartTime)
		two, _ := startWaitArmed(t.Context(), clock, 2)
		three, _ := startWaitArmed(t.Context(), clock, 3)
		alsoTwo, _ := startWaitArmed(t.Context(), clock, 2)
		want := func(armed int, wantTwo, wantThree bool) {
			t.Helper()
			synctest.Wait() // would not return if WaitArmed polled
			assert.Equal(t, armed, clock.Armed(), "wrong number of armed timers")
			assert.Equal(t, [3]bool{wantTwo, wantThree, wantTwo}, [3]bool{two(), three(), alsoTwo()})
			require.NoError(t, CheckClock(clock))
		}
		want(0, false, false)
		first := clock.AfterFunc(time.Second, func() {})
		want(1, false, false)
		first.Reset(time.Minute)
		want(1, false, false) // a timer that is reset still counts once
		clock.AfterFunc(time.Second, func() {})
		want(2, true, false)
		clock.Advance(time.Second)
		want(1, true, false)
		clock.AfterFunc(time.Second, func() {})
		want(2, true, false) // three timers have been armed, but one has already fired
		clock.AfterFunc(time.Second, func() {})
		want(3, true, true)
		assert.Zero(t, ArmedWaits(clock))
	})
}

func TestFakeClock_WaitArmedReturnsWhenItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := NewFakeClock(kit.StartTime)
		returned, _ := startWaitArmed(t.Context(), clock, 1)
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := startWaitArmed(ctx, clock, 1)
			defer func() { assert.ErrorIs(t, err(), context.DeadlineExceeded) }()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		assert.Equal(t, 1, ArmedWaits(clock), "the calls whose contexts expired must be unregistered")
		assert.False(t, returned())
		clock.AfterFunc(time.Second, func() {})
		synctest.Wait()
		assert.True(t, returned())
	})
}

// An armingContext arms a timer whenever its Done method is called.
type armingContext struct {
	context.Context
	clock *FakeClock
}

func (c armingContext) Done() <-chan struct{} {
	c.clock.AfterFunc(time.Second, func() {})
	return c.Context.Done()
}

// WaitArmed finds both that the timer is armed and that its context has ended. A select chooses
// between ready cases at random, so the test repeats.
func TestFakeClock_WaitArmedSucceedsIfATimerIsArmedAsItsContextEnds(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		clock := NewFakeClock(kit.StartTime)
		require.NoError(t, clock.WaitArmed(armingContext{canceled, clock}, 1))
		require.Zero(t, ArmedWaits(clock))
	}
}

func TestOptions_ShardsAreRoundedUpToAPowerOfTwo(t *testing.T) {
	for given, want := range map[int]int{0: 128, 1: 1, 2: 2, 3: 4, 4: 4, 5: 8, 127: 128, 128: 128, 129: 256, math.MaxInt: MaxShards} {
		if quick.UnderRace() && want == MaxShards {
			continue // too many locks for the race detector
		}
		l := New[int](Options{Timeout: time.Hour, Shards: given})
		require.Equal(t, want, NumShards(l), "%d", given)
		used := map[any]bool{}
		for key := range min(quick.FullOrShort(64, 16)*want, 1<<14) {
			used[ShardOf(l, key)] = true
		}
		require.Greater(t, 2*len(used), min(want, 1<<14), "the keys must be spread over the shards")
		require.NoError(t, l.Add(1, Majority(1), kit.Ignore))
		require.Equal(t, AckDecided, l.Ack(1, 1))
		kit.CheckCounters(t, l)
		require.NoError(t, l.Close())
	}
}

func TestKeys_ConsecutiveIDsSpreadOverTheShards(t *testing.T) {
	for range quick.FullOrShort(2000, 20) {
		l := New[uint64](Options{Timeout: time.Hour})
		used := map[any]bool{}
		for id := range uint64(256) {
			used[ShardOf(l, id)] = true
		}
		require.Greater(t, len(used), DefaultShards/2)
	}
}

func TestCallback_ConcurrentCallbacksMayAckEachOthersRequests(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	same, other := 1, 1
	for ShardOf(l, same) != ShardOf(l, 0) {
		same++
	}
	for ShardOf(l, other) == ShardOf(l, 0) {
		other++
	}
	for name, keys := range map[string][2]int{
		"same shard":       {0, same},
		"different shards": {0, other},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := keys[0], keys[1]
			var calls atomic.Int32
			both := Majority(1, 2)
			kit.Race(kit.Rounds(20_000), func() {
				calls.Store(0)
				// Each request ends either by the acks of peers 1 and 2, or by the ack of peer 3,
				// which the other request's callback makes.
				quorum := AtLeastOf(1, both, All(3))
				require.NoError(t, l.Add(a, quorum, func(Outcome[int]) { l.Ack(b, 3); calls.Add(1) }))
				require.NoError(t, l.Add(b, quorum, func(Outcome[int]) { l.Ack(a, 3); calls.Add(1) }))
			}, func() {
				require.EqualValues(t, 2, calls.Load())
				require.Zero(t, l.Len())
			},
				func() { l.Ack(a, 1); l.Ack(a, 2) },
				func() { l.Ack(b, 1); l.Ack(b, 2) },
			)
		})
	}
}

func TestCapacity_IsNotLeakedByARejectionOrAFailedSend(t *testing.T) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	var ended Session
	ended.End(nil)
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Capacity: 3, Clock: clock})
	require.NoError(t, l.Add(0, kit.MajorityOf3, kit.Ignore))
	runOnGoroutine := func(f func()) {
		done := make(chan struct{})
		go func() { defer close(done); f() }()
		<-done
	}
	rejections := map[string]func(){
		"duplicate":                  func() { require.ErrorIs(t, l.Add(0, kit.MajorityOf3, kit.Ignore), ErrDuplicateKey) },
		"invalid":                    func() { require.ErrorIs(t, l.Add(9, Quorum{}, kit.Ignore), ErrInvalidQuorum) },
		"nil callback":               func() { require.ErrorIs(t, l.Add(9, kit.MajorityOf3, nil), ErrNilCallback) },
		"no time left":               func() { require.ErrorIs(t, l.Add(9, kit.MajorityOf3, kit.Ignore, Timeout(0)), ErrTimeout) },
		"session ended":              func() { require.ErrorIs(t, l.Add(9, kit.MajorityOf3, kit.Ignore, InSession(&ended)), ErrSessionEnded) },
		"duplicate with 100 members": func() { require.ErrorIs(t, l.Add(0, All(kit.PeerRange(0, 100)...), kit.Ignore), ErrDuplicateKey) },
		"canceled context": func() {
			_, err := l.Wait(canceled, 9, kit.MajorityOf3, nil)
			require.ErrorIs(t, err, context.Canceled)
		},
	}
	failedSends := map[string]func(){
		"failing send": func() {
			_, err := l.Wait(context.Background(), 9, kit.MajorityOf3, func() error { return kit.ErrTest })
			require.ErrorIs(t, err, kit.ErrTest)
		},
		"panicking send": func() {
			require.PanicsWithValue(t, "send", func() {
				_, _ = l.Wait(context.Background(), 9, kit.MajorityOf3, func() error { panic("send") })
			})
		},
		"exiting send": func() {
			runOnGoroutine(func() {
				_, _ = l.Wait(context.Background(), 9, kit.MajorityOf3, func() error { runtime.Goexit(); return nil })
			})
		},
	}
	for name, reject := range rejections {
		before := l.Stats()
		reject()
		after := l.Stats()
		before.Refused++
		require.Equal(t, before, after, name)
		kit.RequireFreeCapacity(t, l, 2)
	}
	for name, failSend := range failedSends {
		before := l.Stats()
		failSend()
		after := l.Stats()
		before.Added++
		before.SendFailed++
		require.Equal(t, before, after, name)
		kit.RequireFreeCapacity(t, l, 2)
	}
	require.NoError(t, l.Close())
	require.ErrorIs(t, l.Add(9, kit.MajorityOf3, kit.Ignore), ErrClosed)
	require.Zero(t, CapacityInUse(l))
	kit.CheckCounters(t, l)
}

// When most entries of a shard expire together, the sweep moves the remaining entries to new
// memory. Those entries must keep their responses, sessions, reminders and deadlines.
func TestMassExpiry_LeavesTheRemainingRequestsIntact(t *testing.T) {
	const n = 4000 // a much smaller shard would end its entries one by one
	clock, observed, reminded, settled := NewFakeClock(kit.StartTime), 0, 0, 0
	l := New[int](Options{Clock: clock, Shards: 1, Capacity: n, Timeout: time.Hour, OnEnd: func(e Ended) {
		require.Equal(t, clock.Now().Sub(kit.StartTime), e.Waited)
		observed++
	}})
	var outs kit.Recorder[int]
	var session Session
	for key := range n {
		opts := []AddOption{Timeout(time.Second)}
		switch key % 11 {
		case 0:
			opts = nil
		case 1:
			opts = []AddOption{InSession(&session)}
		case 2:
			opts = []AddOption{Remind(time.Minute, func(Tally) time.Duration { reminded++; return 0 })}
		case 3:
			opts = append(opts, InSession(&session))
		case 4:
			opts = append(opts, OnSettled(time.Second, func(Tally) { settled++ }))
		}
		require.NoError(t, l.Add(key, kit.MajorityOf3, outs.Record, opts...))
		l.Ack(key, 1)
	}
	l.PeerDown(3, kit.ErrTest)
	each := n/11 + 1
	// The sweep runs inside FailFunc, whose snapshot must stay valid when the entries move.
	require.Equal(t, each, l.FailFunc(func(key int) bool {
		clock.Advance(kit.StartTime.Add(time.Second).Sub(clock.Now()))
		return key%11 == 0
	}, kit.ErrTest))
	require.EqualValues(t, 2*each, CapacityInUse(l))
	kit.CheckCounters(t, l)
	require.Equal(t, each, session.End(nil))
	clock.Advance(time.Hour)
	require.Equal(t, each, reminded)
	require.Equal(t, each, settled)
	require.Equal(t, n, observed)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(outs.Keys()))), n)
	for _, out := range outs.Take() {
		want := cmp.Or(map[int]End{0: EndFailed, 1: EndSession}[out.Key%11], EndTimedOut)
		require.Equal(t, want, out.End)
		require.Equal(t, want, out.Tally.End())
		require.Equal(t, "2 of {1 2 3}: acked [1], 3 refused (test reason)", out.Tally.String())
	}
	kit.CheckCounters(t, l)
}

func TestAddOption_ZeroValueDoesNothing(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	require.NoError(t, l.Add(0, Majority(1), kit.Ignore, AddOption{}, Timeout(time.Second)))
	require.Zero(t, EntriesWithExtras(l), "neither the zero option nor Timeout may use additional memory")
	var s Session
	opts := make([]AddOption, 2)
	opts[0] = InSession(&s)
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore, opts...))
	require.Equal(t, 1, s.Len())
	require.Equal(t, 1, s.End(nil))
}

func TestPeerDown_AllocatesNothingForAnEntryItDoesNotEnd(t *testing.T) {
	for name, quorum := range map[string]Quorum{
		"majority": kit.MajorityOf3, "answered": Answered(All(1, 2, 3)), "joint": AllOf(kit.MajorityOf3, Majority(3, 4, 5)), "many members": Majority(kit.PeerRange(1, 65)...),
	} {
		l := New[int](Options{Timeout: time.Hour})
		for key := range quick.FullOrShort(10_000, 300) {
			require.NoError(t, l.Add(key, quorum, kit.Ignore))
			l.Ack(key, 1)
		}
		extras := EntriesWithExtras(l)
		allocations := testing.AllocsPerRun(3, func() {
			require.Zero(t, l.PeerDown(3, kit.ErrTest))
			l.PeerUp(3)
		})
		require.Less(t, allocations, 50.0, name)
		require.Equal(t, extras, EntriesWithExtras(l), "%s: PeerDown must not attach memory to the entries", name)
		require.NoError(t, l.Close())
	}
}

// PeerDown has marked peer 3 as down, but has not visited the entry yet, when peer 1 acks. The
// quorum is unreachable because of peer 3, so PeerDown must end the entry, and not the ack.
func TestPeerDown_ConcurrentAckDoesNotBecomeTheDecider(t *testing.T) {
	var session Session
	for name, ack := range map[string]func(l *WaitingList[int]) AckResult{
		"AckWith": func(l *WaitingList[int]) AckResult { return l.AckWith(1, 1, "stored") },
		"Ack":     func(l *WaitingList[int]) AckResult { return l.Ack(1, 1) },
	} {
		l := New[int](Options{Timeout: time.Hour})
		var outs kit.Recorder[int]
		require.NoError(t, l.Add(1, All(1, 2, 3), outs.Record, InSession(&session)))
		BeginPeerDown(l, 3, kit.ErrTest)
		require.Equal(t, AckCounted, ack(l), name)
		require.Equal(t, 1, l.PeerDown(3, kit.ErrTest), name)
		out := outs.TakeOne(t)
		by, _ := out.Tally.Decider()
		require.Equal(t, EndUnreachable, out.End, name)
		require.Equal(t, PeerID(3), by, name)
	}
}

// A slow Add can still arm the timer after the last request has ended, so Done must also wait until
// the timer is stopped.
func TestDone_IsNotClosedBeforeTheTimerIsStopped(t *testing.T) {
	l := New[int](Options{})
	DrainInSteps(l, func() { require.False(t, kit.IsClosed(l.Done())) })
	require.True(t, kit.IsClosed(l.Done()))
}

func TestFakeClock_ReleasesStoppedAndFiredTimers(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	stopped := clock.AfterFunc(time.Second, func() {})
	clock.AfterFunc(time.Second, func() {})
	require.Equal(t, 2, TimersInMemory(clock))
	stopped.Stop()
	clock.Advance(time.Second)
	assert.Zero(t, TimersInMemory(clock))
}
