package rules

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

type payloadError struct{ kept *[1 << 20]byte }

func (e payloadError) Error() string { return fmt.Sprintf("%d bytes", len(e.kept)) }

// The entry outlives the Wait, because it is settling or another request has joined it. The entry
// must not keep the Value or the Err of the Wait's outcome in memory.
func TestWait_OutcomeCanBeGarbageCollectedWhileTheEntryRemains(t *testing.T) {
	type payload = [1 << 20]byte
	for name, wait := range map[string]func(l *WaitingList[int], p *payload){
		"settling": func(l *WaitingList[int], p *payload) {
			_, _ = l.Wait(t.Context(), 1, kit.MajorityOf3, func() error { l.Complete(1, p); return nil }, OnSettled(time.Hour, func(Tally) {}))
		},
		"joined": func(l *WaitingList[int], p *payload) {
			ctx, cancel := context.WithCancelCause(t.Context())
			_, _ = l.Wait(ctx, 1, kit.MajorityOf3, func() error {
				cancel(payloadError{p})
				return l.Join(1, kit.Ignore)
			})
		},
	} {
		l := New[int](Options{Timeout: time.Hour})
		var held weak.Pointer[payload]
		func() {
			p := new(payload)
			held = weak.Make(p)
			wait(l, p)
		}()
		runtime.GC()
		require.True(t, held.Value() == nil, name)
		require.True(t, l.Stats().Parked+l.Stats().Settling == 1, name)
		require.NoError(t, l.Close())
	}
}

// A Wait reuses the pooled memory of an earlier Wait that has returned.
func TestWait_InheritsNoPayloadOrReminderFromAnEarlierWait(t *testing.T) {
	for range 10 { // repeat, because the pool does not always return the same memory
		l := New[int](Options{Timeout: time.Hour})
		_, err := l.Wait(t.Context(), 1, Majority(1), func() error { l.AckWith(1, 1, "payload"); return nil })
		require.NoError(t, err)
		out, err := l.Wait(t.Context(), 2, Majority(1), func() error { l.Ack(2, 1); return nil })
		require.NoError(t, err)
		require.Empty(t, maps.Collect(out.Tally.Responses()))

		// The first Wait's Remind callback returns while the second Wait is parked, and asks to be
		// called again.
		f := kit.NewKeyedFixture(Options{})
		running, release, advanced := make(chan struct{}), make(chan struct{}), make(chan struct{})
		_, err = f.Wait(t.Context(), "first", Majority(1), func() error {
			go func() { defer close(advanced); f.Clock.Advance(time.Second) }()
			<-running
			f.Ack("first", 1)
			return nil
		}, Remind(time.Second, func(Tally) time.Duration { close(running); <-release; return time.Second }))
		require.NoError(t, err)
		_, err = f.Wait(t.Context(), "second", Majority(1), func() error {
			close(release)
			<-advanced
			f.Ack("second", 1)
			return nil
		})
		require.NoError(t, err)
	}
}

// Session.End removes the first Wait from the session, and then reads the clock. During that
// reading the first Wait succeeds, and a second Wait, which is in no session, reuses its memory.
func TestWait_IsNotEndedByTheSessionOfAnEarlierWait(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for range 10 {
			var ending atomic.Bool
			var f *fixture
			awaitParked := func() {
				for f.Len() == 0 {
					runtime.Gosched()
				}
			}
			clock := kit.NewHookedClock()
			clock.OnNow = func(now time.Time) time.Time {
				if ending.CompareAndSwap(true, false) {
					f.reachUpTo(11)
					awaitParked()
				}
				return now
			}
			// Without ManualSweep, the Wait could trigger the hook as it arms the list's timer.
			f = build(Options{Clock: clock, ManualSweep: true})
			ends := make(chan End, 2)
			go func() {
				out, _ := f.wait(ctx, 11, InSession(f.session))
				ends <- out.End
				out, _ = f.wait(ctx, 12)
				ends <- out.End
			}()
			awaitParked()
			ending.Store(true)
			require.Zero(t, f.session.End(kit.ErrTest))
			f.reachUpTo(12)
			require.Equal(t, EndReached, <-ends)
			require.Equal(t, EndReached, <-ends)
		}
	})
}

// The context ends after an Ack has claimed the request, but before that Ack has woken the Wait. If
// the Wait returned early, the Ack would write to memory that another Wait may be reusing.
func TestWait_CanceledDuringTheDecidingAckSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		clock, acking := kit.NewHookedClock(), false
		clock.OnNow = func(now time.Time) time.Time {
			if acking { // Ack reads the clock for OnEnd just before it wakes the Wait
				cancel()
				synctest.Wait()
			}
			return now
		}
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		var out Outcome[int]
		go func() { out, _ = l.Wait(ctx, 1, Majority(1), nil) }()
		synctest.Wait()
		acking = true
		require.Equal(t, AckDecided, l.Ack(1, 1))
		synctest.Wait()
		require.Equal(t, EndReached, out.End)
	})
}

// The send function fails after an Ack has claimed the request. The Wait must not return, and
// release its memory for reuse, until that Ack has woken it.
func TestWait_WhoseSendFailsDuringTheDecidingAckSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, claimed, returned := kit.NewHookedClock(), make(chan struct{}), make(chan struct{})
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		go func() {
			defer close(returned)
			_, err := l.Wait(t.Context(), 1, All(1), func() error { <-claimed; return kit.ErrTest })
			assert.NoError(t, err)
		}()
		synctest.Wait()
		// Ack reads the clock for OnEnd just before it wakes the Wait.
		clock.OnNow = func(now time.Time) time.Time {
			close(claimed)
			synctest.Wait()
			assert.False(t, kit.IsClosed(returned))
			return now
		}
		l.Ack(1, 1)
		<-returned
	})
}

// Waits reuse pooled memory, but a channel must not cross the boundary of a synctest bubble. Using
// a bubble's channel outside it crashes the process. Blocking on an outside channel stops the
// bubble's clock.
func TestWait_WorksAlternatelyInsideAndOutsideSynctestBubbles(t *testing.T) {
	waitOn := func(t *testing.T, l *WaitingList[int]) {
		out, err := l.Wait(t.Context(), 1, External(), func() error {
			go func() {
				for range 100 { // gives the Wait time to block
					runtime.Gosched()
				}
				l.Complete(1, nil)
			}()
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, EndCompleted, out.End)
	}
	waitOnNewList := func(t *testing.T) {
		l := New[int](Options{Timeout: time.Hour})
		waitOn(t, l)
		require.NoError(t, l.Close())
	}
	shared := New[int](Options{Clock: NewFakeClock(time.Time{})})
	for i := range quick.FullOrShort(10, 2) {
		watermarks := NewWatermarkList[int](0, Options{})
		createdOutside := New[int](Options{})
		withCustomClock := New[int](Options{Clock: struct{ Clock }{SystemClock()}})
		for _, wait := range []func(*testing.T){
			waitOnNewList,
			func(t *testing.T) { waitOn(t, shared) },
			func(t *testing.T) { waitOn(t, createdOutside) },
			func(t *testing.T) { waitOn(t, withCustomClock) },
			func(t *testing.T) {
				l := New[int](Options{})
				out, _ := l.Wait(t.Context(), 1, External(), nil, Timeout(time.Second))
				require.Equal(t, EndTimedOut, out.End)
				require.NoError(t, l.Close())
			},
			func(t *testing.T) {
				go func() {
					for range 100 {
						runtime.Gosched()
					}
					watermarks.Advance(1)
				}()
				_, err := watermarks.Wait(t.Context(), 1)
				require.NoError(t, err)
			},
		} {
			if i%2 == 1 { // empty the pool, so that the next Wait allocates inside the bubble
				runtime.GC()
				runtime.GC()
			}
			synctest.Test(t, wait)
			waitOnNewList(t) // reuses the bubble's memory, and pools a channel for the next bubble
		}
	}
	require.NoError(t, shared.Close())
}
