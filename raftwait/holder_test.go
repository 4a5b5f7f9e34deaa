package raftwait_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/raftwait"
)

const probeInterval = timeout / 16

// jam has many callers leave their writes, and returns the first probe of the jam that begins.
// advance lets time pass on the host's clock.
func (f *fixture) jam(advance func(time.Duration)) (probe *call) {
	f.t.Helper()
	last := f.write()
	for range 31 {
		f.miss()
	}
	advance(timeout * 3 / 4) // so that no held write counts as far more patient
	last.cancel()
	last.requireEnded(context.Canceled)
	probe = f.write()
	require.Len(f.t, probe.ids, 1, "the first probe must not wait")
	return probe
}

// miss has a caller leave its write at once.
func (f *fixture) miss() *fixture {
	c := f.write()
	c.cancel()
	c.requireEnded(context.Canceled)
	return f
}

func (f *fixture) holdWrites(n int) (writes []*call) {
	for range n {
		writes = append(writes, f.write().requireHeld())
	}
	return writes
}

func (c *call) requireHeld() *call {
	c.t.Helper()
	c.requireParked()
	require.Empty(c.t, c.ids, "submit has been called")
	return c
}

func TestPropose_HoldsTheWritesOfALogThatHasMissedUntilRaftAppliesOne(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		probe := f.jam(pass)
		oldest, middle, newest := f.write().requireHeld(), f.write().requireHeld(), f.write().requireHeld()
		assert.NotZero(t, f.open("other").write().id(), "a log without a miss must not be held")
		assert.NotZero(t, f.read().id(), "a read must not be held")

		f.Complete(probe.id(), "")
		middle.id()
		oldest.requireHeld()
		f.Complete(newest.id(), "newest")
		newest.requireEnded(nil)
		assert.Equal(t, "newest", newest.result)
		oldest.id()
		assert.NotZero(t, f.write().id(), "the jam must have ended")
		assert.Empty(t, f.problems())
	})
}

func TestPropose_IsNoLongerHeldOnceItsLogHasNoQueue(t *testing.T) {
	for name, recovers := range map[string]func(f *fixture, probe *call){
		"a new leader":              func(f *fixture, _ *call) { f.Observe(raftwait.State{Term: 2, Leader: 2}) },
		"its newest write succeeds": func(f *fixture, probe *call) { f.Complete(probe.id(), "") },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
				probe, other := f.jam(pass), f.open("other").miss()
				other.holdWrites(3)
				recovers(f, probe)
				assert.NotZero(t, f.write().id())
				other.write().requireHeld()
			})
		})
	}
}

func TestPropose_ReleasesTwoWritesOnlyWhileRaftsQueueIsShort(t *testing.T) {
	const slow = 200 * time.Millisecond
	for name, scene := range map[string]struct {
		usualLatency, heldFor, latency time.Duration
		releases                       int
	}{
		"a long queue":          {latency: slow, releases: 1},
		"a distant log":         {usualLatency: slow, latency: slow, releases: 2},
		"a write that was held": {heldFor: slow, releases: 2},
	} {
		t.Run(name, func(t *testing.T) {
			// With this timeout, the scene is over before a probe is due.
			withFixture(t, raftwait.Options{Timeout: time.Minute}, func(t *testing.T, f *fixture) {
				first := f.write()
				pass(max(scene.usualLatency, 1))
				f.Complete(first.id(), "")
				f.jam(pass)
				held := f.holdWrites(4)
				pass(scene.heldFor)
				near := f.open("near")
				near.Complete(near.write().id(), "") // sets the jam's lowest latency, and releases one
				pass(scene.latency)
				f.Complete(held[3].id(), "")
				held[3-scene.releases].id()
				held[2-scene.releases].requireHeld()
			})
		})
	}
}

func TestPropose_ReleasesAFarMorePatientCallerFirst(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		probe := f.jam(pass)
		oldest, middle, newest := f.write(), f.write(), f.write()
		for range 1000 { // the patience falls slowly
			f.open("other").miss()
		}
		pass(time.Millisecond)
		f.Complete(probe.id(), "")
		oldest.id()
		newest.id()
		middle.requireHeld()
	})
}

func TestPropose_ProbesAnotherLogThanLastTime(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		other := f.open("other")
		leaves := other.write()
		f.jam(pass)
		leaves.cancel()
		leaves.requireEnded(context.Canceled)
		oldest, older, newest := f.write(), other.write(), f.write()
		pass(probeInterval)
		older.id()
		oldest.requireHeld()
		newest.requireHeld()
	})
}

func TestPropose_ThatEndsWhileItIsHeldMatchesErrNotParked(t *testing.T) {
	for name, scene := range map[string]struct {
		end  func(*fixture, *call)
		want error
	}{
		"its caller leaves":       {func(_ *fixture, c *call) { c.cancel() }, context.Canceled},
		"its leader is lost":      {func(f *fixture, _ *call) { f.Observe(raftwait.State{Term: 1}) }, raftwait.ErrLeaderChanged},
		"a later term is applied": {func(f *fixture, _ *call) { f.Applied(2, 11) }, raftwait.ErrLeaderChanged},
		"its log is closed":       {func(f *fixture, _ *call) { f.Close() }, waitlist.ErrClosed},
		"its host is closed":      {func(f *fixture, _ *call) { f.host.Close() }, waitlist.ErrClosed},
		"it times out": {func(f *fixture, _ *call) {
			for range 2 * timeout / probeInterval { // newer writes take the probes
				f.write()
			}
			pass(timeout)
		}, waitlist.ErrTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
				f.jam(pass)
				c := f.write().requireHeld()
				scene.end(f, c)
				c.requireRejected(scene.want)
				assert.ErrorContains(t, c.err, "the write was held")
			})
		})
	}
}

func TestPropose_FreesThePlaceOfAHeldWriteWhoseCallerLeaves(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		probe := f.jam(pass)
		parked := f.writes.Len()
		stays, leaves := f.write(), f.write()
		leaves.cancel()
		leaves.requireRejected(context.Canceled)
		assert.Equal(t, parked+1, f.writes.Len())
		assert.EqualValues(t, 1, f.writes.Stats().Failed)

		f.Complete(probe.id(), "")
		f.Complete(stays.id(), "")
		require.Len(t, f.problems(), 1)
		assert.Contains(t, f.problems()[0], "shard 7: writes are held")
		pass(time.Minute)
		assert.Empty(t, f.problems())
	})
}

func TestPropose_ReleasedWriteBelongsToTheTermOfItsSubmit(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		probe := f.jam(pass)
		c := f.write().requireHeld()
		f.Observe(raftwait.State{Term: 2, Leader: 1})
		pass(probeInterval)
		f.Applied(2, 11)
		probe.requireEnded(raftwait.ErrLeaderChanged)
		f.Complete(c.id(), "")
		c.requireEnded(nil)
	})
}

func TestPropose_ReleasesOneProbeEachIntervalUntilNoWriteIsHeld(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	withFixture(t, raftwait.Options{Clock: clock}, func(t *testing.T, f *fixture) {
		f.jam(clock.Advance)
		older, newer := f.write(), f.write()
		clock.Advance(probeInterval - 1)
		newer.requireHeld()
		clock.Advance(1)
		newer.id()
		older.requireHeld()
		clock.Advance(probeInterval)
		older.id()
		clock.Advance(probeInterval)
		assert.NotZero(t, f.write().id(), "the jam must have ended")
	})
}

// lateClock keeps the function of the latest timer, so that a test can fire that timer late.
type lateClock struct {
	*waitlist.FakeClock
	fire func()
}

func (c *lateClock) AfterFunc(d time.Duration, f func()) waitlist.Timer {
	if d == probeInterval {
		c.fire = f
	}
	return c.FakeClock.AfterFunc(d, f)
}

func TestPropose_IsNotReleasedByTheTimerOfAnEarlierJam(t *testing.T) {
	clock := &lateClock{FakeClock: waitlist.NewFakeClock(time.Unix(0, 0))}
	withFixture(t, raftwait.Options{Clock: clock}, func(t *testing.T, f *fixture) {
		f.Complete(f.jam(clock.Advance).id(), "")
		earlier := clock.fire
		f.jam(clock.Advance)
		c := f.write()
		earlier()
		c.requireHeld()
	})
}

func TestClose_StopsTheProbesOfAJam(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	withFixture(t, raftwait.Options{Clock: clock}, func(t *testing.T, f *fixture) {
		f.jam(clock.Advance)
		f.write().requireHeld()
		f.host.Close()
		assert.Zero(t, clock.Armed())
	})
}

// The disks stall again and again, while releases race with cancels, elections and timeouts.
func TestPropose_RacingEventsLeaveNoWriteHeld(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		seed, start, logs := kit.Seed(t), time.Now(), []*fixture{f, f.open("other")}
		var running sync.WaitGroup
		var endedHeld atomic.Int64
		for caller := range uint64(64) {
			running.Go(func() {
				rng := rand.New(rand.NewPCG(seed, caller))
				for range 40 {
					log, submitted := logs[rng.IntN(2)], false
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+rng.IntN(5))*timeout/4)
					_, err := log.Propose(ctx, func(_ context.Context, id uint64) error {
						submitted = true
						if stalled := time.Since(start)/(2*timeout)%2 == 0; !stalled {
							running.Go(func() { time.Sleep(probeInterval); log.Complete(id, "") })
						}
						return nil
					})
					cancel()
					assert.Equal(t, !submitted, errors.Is(err, waitlist.ErrNotParked), "%v", err)
					if !submitted {
						endedHeld.Add(1)
					}
					if rng.IntN(200) == 0 {
						log.Applied(2+uint64(time.Since(start)), 11)
					}
				}
			})
		}
		running.Wait()
		assert.Positive(t, endedHeld.Load(), "the scene must jam")
		pass(timeout + probeInterval)
		assert.Zero(t, f.writes.Len())
		kit.CheckCounters(t, f.writes)
		assert.NotZero(t, f.write().id(), "the jam must have ended")
	})
}
