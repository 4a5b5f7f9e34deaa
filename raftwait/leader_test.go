package raftwait_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

func (f *fixture) waitLeader() *call {
	return f.start(func(ctx context.Context, c *call) error {
		leader, err := f.WaitLeader(ctx)
		c.result = fmt.Sprint(leader)
		return err
	})
}

func TestWaitLeader_ReturnsOnceALeaderIsKnownAndTakesNoPlace(t *testing.T) {
	withFixture(t, raftwait.Options{MaxWrites: 1, MaxReads: 1}, func(t *testing.T, f *fixture) {
		known := f.waitLeader()
		known.requireEnded(nil)
		assert.Equal(t, "1", known.result)

		for term := uint64(2); term < 6; term += 2 {
			f.Observe(raftwait.State{Term: term})
			calls := []*call{f.waitLeader(), f.waitLeader()}
			f.Observe(raftwait.State{Term: term + 1}) // a split vote
			calls[0].requireParked()
			assert.Zero(t, f.writes.Len()+f.reads.Len())

			f.Observe(raftwait.State{Term: term + 1, Leader: 3})
			for _, c := range calls {
				c.requireEnded(nil)
				assert.Equal(t, "3", c.result)
			}
		}
	})
}

func TestWaitLeader_FailsWithErrNotParked(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	for name, scene := range map[string]struct {
		event func(*fixture, *call)
		want  []error
	}{
		"timeout":     {func(*fixture, *call) { clock.Advance(1) }, []error{raftwait.ErrNoLeader}},
		"cancel":      {func(_ *fixture, c *call) { c.cancel() }, []error{raftwait.ErrNoLeader, context.Canceled}},
		"log closed":  {func(f *fixture, _ *call) { f.Close() }, []error{waitlist.ErrClosed}},
		"host closed": {func(f *fixture, _ *call) { f.host.Close() }, []error{waitlist.ErrClosed}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{Clock: clock}, func(t *testing.T, f *fixture) {
				f.Observe(raftwait.State{Term: 2})
				c := f.waitLeader()
				clock.Advance(timeout - 1)
				c.requireParked()
				scene.event(f, c)
				for _, want := range scene.want {
					c.requireRejected(want)
				}
			})
			assert.Zero(t, clock.Armed(), "a timer has been left behind")
		})
	}
}
