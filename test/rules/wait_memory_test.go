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

// The entry stays, since it settles or others wait for it.
func TestWait_LetsGoOfWhatItHasReturned(t *testing.T) {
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

// A Wait uses the memory of one that is over. These must not meet in it.
func TestWait_HasNothingToDoWithAnEarlierOne(t *testing.T) {
	for range 10 { // memory is not always used again
		l := New[int](Options{Timeout: time.Hour})
		_, err := l.Wait(t.Context(), 1, Majority(1), func() error { l.AckWith(1, 1, "payload"); return nil })
		require.NoError(t, err)
		out, err := l.Wait(t.Context(), 2, Majority(1), func() error { l.Ack(2, 1); return nil })
		require.NoError(t, err)
		require.Empty(t, maps.Collect(out.Tally.Responses()))

		// A reminder of the first returns while the second is parked, and asks for another.
		s := kit.NewKeyedFixture(Options{})
		running, release, over := make(chan struct{}), make(chan struct{}), make(chan struct{})
		_, err = s.Wait(t.Context(), "first", Majority(1), func() error {
			go func() { defer close(over); s.Clock.Advance(time.Second) }()
			<-running
			s.Ack("first", 1)
			return nil
		}, Remind(time.Second, func(Tally) time.Duration { close(running); <-release; return time.Second }))
		require.NoError(t, err)
		_, err = s.Wait(t.Context(), "second", Majority(1), func() error {
			close(release)
			<-over
			s.Ack("second", 1)
			return nil
		})
		require.NoError(t, err)
	}
}

// End has taken the first Wait out of the session, and reads the clock. By then that Wait is over, and another parked.
func TestWait_IsSparedByASessionThatHeldAnEarlierOne(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for range 10 {
			var ending atomic.Bool
			var l *fixture
			parked := func() {
				for l.Len() == 0 {
					runtime.Gosched()
				}
			}
			clock := kit.NewHookedClock()
			clock.OnNow = func(now time.Time) time.Time {
				if ending.CompareAndSwap(true, false) {
					l.reachUpTo(11)
					parked()
				}
				return now
			}
			l = build(Options{Clock: clock, ManualSweep: true}) // or the Wait too reads the clock, to arm its backstop
			ends := make(chan End, 2)
			go func() {
				out, _ := l.wait(ctx, 11, InSession(l.session))
				ends <- out.End
				out, _ = l.wait(ctx, 12)
				ends <- out.End
			}()
			parked()
			ending.Store(true)
			require.Zero(t, l.session.End(kit.ErrTest))
			l.reachUpTo(12)
			require.Equal(t, EndReached, <-ends)
			require.Equal(t, EndReached, <-ends)
		}
	})
}

// An ack has claimed the Wait when its ctx ends. It must not return, and leave its memory to others, before it is woken.
func TestWait_ThatIsClaimedStaysUntilItIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		clock, acking := kit.NewHookedClock(), false
		clock.OnNow = func(now time.Time) time.Time {
			if acking { // OnEnd needs the time, between the claim and the waking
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

// An ack has claimed the Wait when its send fails. It must not recycle its memory before the ack has woken it.
func TestWait_WhoseSendFailsAfterTheClaimStaysUntilItIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, claimed, returned := kit.NewHookedClock(), make(chan struct{}), make(chan struct{})
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		go func() {
			defer close(returned)
			_, err := l.Wait(t.Context(), 1, All(1), func() error { <-claimed; return kit.ErrTest })
			assert.NoError(t, err)
		}()
		synctest.Wait()
		clock.OnNow = func(now time.Time) time.Time { // between the claim and the waking
			close(claimed)
			synctest.Wait()
			assert.False(t, kit.IsClosed(returned))
			return now
		}
		l.Ack(1, 1)
		<-returned
	})
}

// What a Wait brings along is used again by others, inside and outside of bubbles. The runtime ends a process that
// uses a bubble's channel outside it, and in a bubble time stands still for a goroutine that blocks on another's.
func TestWait_MemoryCrossesTheBorderOfABubble(t *testing.T) {
	blocks := func(t *testing.T, l *WaitingList[int]) {
		out, err := l.Wait(t.Context(), 1, External(), func() error {
			go func() {
				for range 100 { // mostly the Wait has blocked by then
					runtime.Gosched()
				}
				l.Complete(1, nil)
			}()
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, EndCompleted, out.End)
	}
	own := func(t *testing.T) {
		l := New[int](Options{Timeout: time.Hour})
		blocks(t, l)
		require.NoError(t, l.Close())
	}
	shared := New[int](Options{Clock: NewFakeClock(time.Time{})})
	for i := range quick.FullOrShort(10, 2) {
		marks := NewWatermarkList[int](0, Options{})
		made := New[int](Options{}) // outside, and used in one bubble
		clocked := New[int](Options{Clock: struct{ Clock }{SystemClock()}})
		for _, wait := range []func(*testing.T){
			own,
			func(t *testing.T) { blocks(t, shared) },
			func(t *testing.T) { blocks(t, made) },
			func(t *testing.T) { blocks(t, clocked) },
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
					marks.Advance(1)
				}()
				_, err := marks.Wait(t.Context(), 1)
				require.NoError(t, err)
			},
		} {
			if i%2 == 1 { // nothing is left: the bubble makes what is used outside
				runtime.GC()
				runtime.GC()
			}
			synctest.Test(t, wait)
			own(t) // uses what the bubble has left, and leaves a channel for the next
		}
	}
	require.NoError(t, shared.Close())
}
