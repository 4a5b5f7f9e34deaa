package waitlist_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestWaiters_FollowTheirEntryWhenTheShardIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 500
		l := New[int](Options{Shards: 1})
		for key := range last + 1 {
			require.NoError(t, l.Add(key, OfThree, Ignore))
		}
		var outs Outcomes[int]
		var session Session
		require.NoError(t, l.Join(last, outs.Note, InSession(&session)))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			out, _ := l.Wait(ctx, last, OfThree, nil, OrJoin())
			outs.Note(out)
		}()
		synctest.Wait()
		require.Equal(t, last, l.FailFunc(func(key int) bool { return key < last }, nil))

		cancel()
		synctest.Wait()
		require.Equal(t, 1, session.End(nil))
		require.Equal(t, []int{last, last}, outs.Keys())
		require.Equal(t, 1, l.FailAll(nil))
		Audit(t, l)
	})
}

// detachedContext reports a deadline and never ends.
type detachedContext struct {
	context.Context
	deadline time.Time
}

func (c detachedContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestWait_WithADetachedContextEndsHoweverLongItsEntryLasts(t *testing.T) {
	for name, c := range map[string]struct {
		opts                 []AddOption
		joins, extend, stays bool
	}{
		"alone":             {},
		"a long Timeout":    {opts: []AddOption{Timeout(Forever)}},
		"a later reminder":  {opts: []AddOption{Remind(time.Hour, func(Tally) time.Duration { return 0 })}},
		"extended":          {extend: true},
		"Timeout, extended": {opts: []AddOption{Timeout(time.Second)}, extend: true},
		"joined":            {opts: []AddOption{OrJoin()}, joins: true, stays: true},
		"Retain":            {opts: []AddOption{Retain(time.Hour), Timeout(time.Hour)}, stays: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			for _, parent := range []context.Context{context.Background(), t.Context()} {
				l, start := New[int](Options{Timeout: 2 * time.Second}), time.Now()
				if c.joins {
					require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Hour)))
				}
				out, err := l.Wait(detachedContext{parent, start.Add(time.Second)}, 1, OfThree, func() error {
					require.True(t, !c.extend || l.Extend(1, time.Hour))
					return nil
				}, c.opts...)
				require.ErrorIs(t, err, ErrTimeout, name)
				require.Equal(t, EndTimedOut, out.End, name)
				require.Equal(t, 3*time.Second, time.Since(start), name)
				require.Equal(t, c.stays, l.Has(1), name)
				Audit(t, l)
				require.NoError(t, l.Close())
			}
		})
	}
}

func TestWait_WithAnInvalidQuorumIsNotParked(t *testing.T) {
	_, err := New[int](Options{}).Wait(t.Context(), 1, Majority(), nil)
	require.ErrorIs(t, err, ErrNotParked)
	require.ErrorIs(t, err, ErrInvalidQuorum)
}

// An ack has claimed the Wait when its send fails. It must not recycle its memory before the ack has woken it.
func TestWait_WhoseSendFailsAfterTheClaimStaysUntilItIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, claimed, returned := NewHandClock(), make(chan struct{}), make(chan struct{})
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		go func() {
			defer close(returned)
			_, err := l.Wait(t.Context(), 1, All(1), func() error { <-claimed; return ErrTest })
			assert.NoError(t, err)
		}()
		synctest.Wait()
		clock.Bend = func(now time.Time) time.Time { // between the claim and the waking
			close(claimed)
			synctest.Wait()
			assert.False(t, IsClosed(returned))
			return now
		}
		l.Ack(1, 1)
		<-returned
	})
}
