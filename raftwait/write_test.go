package raftwait_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

// submitWith starts a write with its own submit.
func (f *fixture) submitWith(submit func(context.Context, uint64) error) *call {
	return f.start(func(ctx context.Context, c *call) (err error) {
		c.result, err = f.Propose(ctx, submit)
		return err
	})
}

func blockOnContext(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestPropose_ReturnsTheResultOfItsOwnCommand(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		first, second := f.write(), f.write()
		id := second.id()
		for _, unknown := range []uint64{0, id + 2} {
			f.Complete(unknown, "another node's")
			f.Drop(unknown, errRefused)
		}
		sameGroup := f.open("another replica")
		sameGroup.write()
		sameGroup.Complete(id, "too early")
		sameGroup.Drop(id, errRefused)
		f.Applied(1, 20) // an index alone confirms no write
		second.requireParked()

		f.Complete(id, "second")
		f.Complete(id, "repeated")
		second.requireEnded(nil)
		assert.Equal(t, "second", second.result)
		first.requireParked()
	})
}

func TestPropose_ReturnsANilInterface(t *testing.T) {
	host := raftwait.NewHost[error](raftwait.Options{})
	defer host.Close()
	log := host.Open("log", 1, 0)
	log.Observe(raftwait.State{Term: 1, Leader: 1})
	result, err := log.Propose(t.Context(), func(_ context.Context, id uint64) error { log.Complete(id, nil); return nil })
	assert.NoError(t, err)
	assert.Nil(t, result)
}

func TestPropose_EndsTheContextOfABlockedSubmit(t *testing.T) {
	for name, scene := range map[string]struct {
		event func(*fixture, *call)
		want  error
	}{
		"timeout":     {func(*fixture, *call) { pass(timeout) }, waitlist.ErrTimeout},
		"cancel":      {func(_ *fixture, c *call) { c.cancel() }, context.Canceled},
		"lost leader": {func(f *fixture, _ *call) { f.Observe(raftwait.State{Term: 1}) }, raftwait.ErrLeaderChanged},
		"log closed":  {func(f *fixture, _ *call) { f.Close() }, waitlist.ErrClosed},
		"host closed": {func(f *fixture, _ *call) { f.host.Close() }, waitlist.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
				c := f.submitWith(blockOnContext)
				c.requireParked()
				scene.event(f, c)
				c.requireEnded(scene.want)
				assert.Zero(t, f.writes.Len())
			})
		})
	}
}

func TestPropose_ContextOfSubmitActsLikeAChildOfTheCallers(t *testing.T) {
	type key struct{}
	for _, watchedInTime := range []bool{false, true} {
		withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
			parent, cancel := context.WithTimeout(context.WithValue(t.Context(), key{}, "trace"), time.Hour)
			defer cancel()
			var kept context.Context
			_, err := f.Propose(parent, func(ctx context.Context, id uint64) error {
				kept = ctx
				if watchedInTime {
					var stop context.CancelFunc
					kept, stop = context.WithCancel(ctx)
					t.Cleanup(stop)
					assert.NoError(t, kept.Err())
				}
				f.Complete(id, "")
				return nil
			})
			require.NoError(t, err)

			<-kept.Done()
			assert.Equal(t, context.Canceled, kept.Err())
			assert.Equal(t, context.Canceled, context.Cause(kept))
			assert.Equal(t, "trace", kept.Value(key{}))
			deadline, _ := kept.Deadline()
			assert.Equal(t, time.Hour, time.Until(deadline))
		})
	}
}

func TestPropose_ContextOfSubmitKeepsItsFirstCause(t *testing.T) {
	for _, want := range []error{errRefused, context.Canceled} {
		withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
			parent, cancel := context.WithCancelCause(t.Context())
			var kept context.Context
			_, err := f.Propose(parent, func(ctx context.Context, id uint64) error {
				kept = ctx
				if want == errRefused {
					cancel(errRefused)
					assert.Equal(t, want, context.Cause(ctx))
				}
				f.Complete(id, "")
				return nil
			})
			require.NoError(t, err)
			assert.Equal(t, want, context.Cause(kept))
			cancel(errors.New("too late"))
			assert.Equal(t, want, context.Cause(kept))
		})
	}
}

func TestPropose_ErrorOfSubmitNeverMatchesErrNotParked(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		c := f.submitWith(func(context.Context, uint64) error { return errors.Join(errRefused, waitlist.ErrNotParked) })
		c.requireEnded(errRefused)
	})
}

func TestPropose_CauseOfTheContextNeverMatchesErrNotParked(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		ctx, cancel := context.WithCancelCause(t.Context())
		_, err := f.Propose(ctx, func(context.Context, uint64) error {
			cancel(fmt.Errorf("another request: %w", waitlist.ErrNotParked))
			return nil
		})
		assert.Equal(t, context.Canceled, err)
	})
}

func TestPropose_KeepsItsPlaceAfterItsCallerHasLeft(t *testing.T) {
	withFixture(t, raftwait.Options{MaxWrites: 1}, func(t *testing.T, f *fixture) {
		c := f.write()
		c.cancel()
		c.requireEnded(context.Canceled)
		f.write().requireRejected(waitlist.ErrFull)

		f.Complete(c.id(), "")
		assert.EqualValues(t, 1, f.writes.Stats().Completed, "the metrics count what Raft did")
		f.write().requireParked()
	})
}

func TestPropose_PanicOfSubmitLeavesTheWriteToItsTimeout(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		assert.Panics(t, func() { _, _ = f.Propose(t.Context(), func(context.Context, uint64) error { panic("bug") }) })
		assert.Equal(t, 1, f.writes.Len(), "the command may have reached Raft")
		pass(timeout)
		assert.Zero(t, f.writes.Len())
	})
}

func TestDrop_GivesErrNotParkedOnlyWithACause(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		c := f.write()
		id := c.id()
		f.Drop(id, nil)
		c.requireParked()
		f.Drop(id, errRefused)
		c.requireRejected(errRefused)

		// With raft.Node, submit both drops the write and returns the error.
		f.submitWith(func(_ context.Context, id uint64) error { f.Drop(id, errRefused); return errRefused }).requireRejected(errRefused)
	})
}

func TestApplied_EndsTheWritesOfEarlierTerms(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		kept, lost := f.write(), f.write()
		f.Observe(raftwait.State{Term: 2, Commit: 10}) // a transfer begins
		f.Observe(raftwait.State{Term: 2, Leader: 2, Commit: 12})
		later := f.write()

		f.Complete(kept.id(), "")
		f.Applied(1, 11)
		kept.requireEnded(nil)
		lost.requireParked()

		f.Applied(2, 12)
		lost.requireEnded(raftwait.ErrLeaderChanged)
		later.requireParked()
	})
}

func TestApplied_EndsAWriteThatBeganBeforeObserveSawTheAppliedTerm(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		f.Applied(2, 11)
		c := f.write()
		f.Applied(2, 12)
		c.requireParked()
		f.Applied(3, 13)
		c.requireEnded(raftwait.ErrLeaderChanged)
	})
}

func TestWaiting_IsTrueOnlyUntilAWriteOfThisLogEnds(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		c, lost := f.write(), f.write().id()
		id := c.id()
		assert.True(t, f.Waiting(id))
		assert.False(t, f.Waiting(id+2))
		assert.False(t, f.open("another replica").Waiting(id))

		c.cancel()
		c.requireEnded(context.Canceled)
		assert.True(t, f.Waiting(id), "only Complete frees the place of a write whose caller has left")
		f.Complete(id, "")
		assert.False(t, f.Waiting(id))
		pass(timeout)
		assert.False(t, f.Waiting(lost))
	})
}

func TestMaxWritesPerLog_LimitsOnlyTheWritesOfOneLog(t *testing.T) {
	withFixture(t, raftwait.Options{MaxWritesPerLog: 2}, func(t *testing.T, f *fixture) {
		first := f.write()
		f.write().requireParked()
		third := f.write()
		third.requireRejected(waitlist.ErrFull)
		assert.ErrorContains(t, third.err, "on this log")
		assert.Empty(t, f.problems())
		assert.Equal(t, 3, admitted(f.reads, 3, f.read))
		f.open("other").write().requireParked()

		f.Complete(first.id(), "")
		f.write().requireParked()
	})
}
