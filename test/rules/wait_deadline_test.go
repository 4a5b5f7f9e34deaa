package rules

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// detachedCtx reports a deadline and never ends.
type detachedCtx struct {
	context.Context
	deadline time.Time
	done     chan struct{}
}

func (c detachedCtx) Deadline() (time.Time, bool) { return c.deadline, true }
func (c detachedCtx) Done() <-chan struct{}       { return c.done }

func TestWait_DetachedCtxDoesNotParkForever(t *testing.T) {
	const timeout, year = 2 * time.Second, 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		left         time.Duration // until the deadline
		fake         bool
		skew         time.Duration // of the fake clock
		fakeDeadline bool          // the deadline is in the fake clock's time
	}{
		"system clock":         {left: time.Second},
		"distant deadline":     {left: time.Hour},
		"past deadline":        {left: -time.Second},
		"fake clock":           {left: time.Second, fake: true},
		"fake clock ahead":     {left: time.Second, fake: true, skew: year},
		"fake clock behind":    {left: time.Second, fake: true, skew: -year},
		"fake deadline ahead":  {left: time.Second, fake: true, skew: year, fakeDeadline: true},
		"fake deadline behind": {left: time.Second, fake: true, skew: -year, fakeDeadline: true},
	} {
		for _, done := range []string{"nil", "open"} {
			if done == "open" && name == "fake clock behind" {
				continue // the list cannot tell this from an ordinary ctx with a year to go
			}
			for _, k := range kinds {
				t.Run(name+"/"+done+"/"+k.name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						opts, advance := Options{Timeout: timeout}, time.Sleep
						ctx := detachedCtx{Context: context.Background(), deadline: time.Now().Add(c.left)}
						if c.fake {
							clock := NewFakeClock(time.Now().Add(c.skew))
							opts.Clock, advance = clock, clock.Advance
						}
						if c.fakeDeadline {
							ctx.deadline = ctx.deadline.Add(c.skew)
						}
						if done == "open" {
							ctx.done = make(chan struct{})
						}
						l, got := k.make(opts), new(Outcomes[int])
						defer l.Close()
						go func() { out, _ := l.wait(ctx, 11); got.Note(out) }()
						synctest.Wait()
						advance(max(0, c.left))
						synctest.Wait()
						require.Empty(t, got.Take())
						advance(timeout + min(0, c.left))
						synctest.Wait()
						require.Equal(t, EndTimedOut, got.One(t).End)
					})
				})
			}
		}
	}
}

func TestWait_OrdinaryCtxEndsItAsCanceled(t *testing.T) {
	for _, k := range kinds {
		for _, timeout := range []time.Duration{1, 2 * time.Second, Forever} {
			for _, left := range []time.Duration{time.Second, time.Hour} {
				synctest.Test(t, func(t *testing.T) {
					l := k.make(Options{Timeout: timeout})
					defer l.Close()
					ctx, cancel := context.WithTimeout(t.Context(), left)
					defer cancel()
					out, err := l.wait(ctx, 11)
					require.Equal(t, EndCanceled, out.End, "%s: timeout %v, deadline in %v", k.name, timeout, left)
					require.ErrorIs(t, err, context.DeadlineExceeded)
					require.Equal(t, left, time.Since(out.Since))
				})
			}
		}
	}
}
