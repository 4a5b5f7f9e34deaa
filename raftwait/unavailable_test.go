package raftwait_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

// pagesAfter is the age of an entry at which WaitlistRequestsFindLogUnavailable fires.
const pagesAfter = 2 * time.Minute

// repeat calls step for five minutes, with a pause after each call.
func repeat(pause time.Duration, step func()) {
	for start := time.Now(); time.Since(start) < 5*time.Minute; pass(pause) {
		step()
	}
}

// leaveAfter returns a step in which the caller of a write leaves, and the write then succeeds.
func (f *fixture) leaveAfter(wait time.Duration) func() {
	return func() {
		c := f.write()
		pass(wait)
		c.cancel()
		c.requireEnded(context.Canceled)
		f.Complete(c.id(), "")
	}
}

func TestUnavailable_ListsALogForAsLongAsItsProblemsLast(t *testing.T) {
	for name, scene := range map[string]struct {
		opts   raftwait.Options
		play   func(*fixture)
		reason string // of a log that has been listed long enough to page
	}{
		"a lost leader": {reason: "no leader", play: func(f *fixture) {
			f.Observe(raftwait.State{Term: 1})
			pass(time.Hour)
		}},
		"a node that has not been added": {play: func(f *fixture) {
			f.Log = f.host.Open("new", 0, 0)
			f.Observe(raftwait.State{Term: 3})
			f.wait(1)
			pass(time.Hour)
		}},
		"a request before the node is added": {reason: "no leader", play: func(f *fixture) {
			f.Log = f.host.Open("shard 7", 0, 0)
			f.read()
			pass(time.Hour)
		}},
		"a caller that has waited for the first leader": {reason: "no leader", play: func(f *fixture) {
			f.Log = f.host.Open("shard 7", 0, 0)
			f.waitLeader()
			pass(time.Hour)
		}},
		"a restart that replays the log": {reason: "no leader", play: func(f *fixture) {
			f.Log = f.host.Open("shard 7", 0, 0)
			f.Observe(raftwait.State{Term: 5, Commit: 900})
			f.Applied(5, 900)
			pass(time.Hour)
		}},
		"a restart without a leader or a request": {reason: "no leader", play: func(f *fixture) {
			f.Log = f.host.Open("shard 7", 1, 10)
			f.Observe(raftwait.State{Commit: 10}) // with PreVote, a group's term can stay 0
			pass(time.Hour)
		}},
		"a follower whose apply hangs, and that gets only Waits": {reason: "waits for committed entries fail", play: func(f *fixture) {
			f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 11})
			repeat(10*time.Second, func() { f.wait(11) })
		}},
		"Waits that time out while the follower catches up": {play: func(f *fixture) {
			f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 1000})
			applied := uint64(10)
			repeat(10*time.Second, func() {
				applied++
				f.Applied(1, applied)
				f.wait(1000)
			})
		}},
		"Waits for an index that never commits": {play: func(f *fixture) {
			repeat(time.Second, func() { f.wait(1000) })
		}},
		"an apply that hangs after a single write": {reason: "committed entries are not applied", play: func(f *fixture) {
			f.write().cancel()
			f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 11})
			pass(time.Hour)
		}},
		"a learner that waits for its snapshot": {play: func(f *fixture) {
			f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 1000})
			pass(time.Hour)
		}},
		"an apply that takes longer than the timeout": {reason: "shard 7", play: func(f *fixture) {
			index := uint64(10)
			repeat(time.Second, func() {
				id := f.write().id()
				index++
				f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: index})
				pass(timeout * 3 / 2)
				f.Complete(id, "")
				f.Applied(1, index)
			})
		}},
		"a quiet log whose disks hang": {reason: "writes fail", play: func(f *fixture) {
			repeat(20*time.Second, func() { f.write() })
		}},
		"one lost write": {play: func(f *fixture) {
			f.write()
			pass(pagesAfter + timeout)
		}},
		"writes that Raft drops, beside reads that succeed": {reason: "writes fail", play: func(f *fixture) {
			repeat(25*time.Second, func() {
				f.Drop(f.write().id(), errRefused)
				f.ReadIndex(f.read().id(), 10)
			})
		}},
		"every other write fails": {play: func(f *fixture) {
			repeat(time.Second, func() {
				f.Complete(f.write().id(), "")
				f.Drop(f.write().id(), errRefused)
			})
		}},
		"reads that fail, with a long timeout": {opts: raftwait.Options{Timeout: time.Minute}, reason: "reads fail", play: func(f *fixture) {
			repeat(time.Minute+time.Second, func() { f.read() })
		}},
		"hedged writes whose submit blocks": {play: func(f *fixture) {
			repeat(time.Second, func() { f.submitWith(blockOnContext).cancel() })
		}},
		"hedged requests": {play: func(f *fixture) { repeat(time.Second, f.leaveAfter(timeout/100)) }},
		"a log that is slower than its callers": {reason: "writes fail", play: func(f *fixture) {
			repeat(time.Second, f.leaveAfter(timeout/10))
		}},
		"a host without room": {opts: raftwait.Options{MaxWrites: 1}, play: func(f *fixture) {
			busy := f.open("busy")
			repeat(time.Second, func() {
				id := busy.write().id()
				f.write().requireRejected(waitlist.ErrFull)
				busy.Complete(id, "")
			})
		}},
		"a stalled log without room": {opts: raftwait.Options{MaxWrites: 1}, reason: "writes fail", play: func(f *fixture) {
			f.write()
			pass(timeout)
			busy := f.open("busy")
			repeat(time.Second, func() {
				id := busy.write().id()
				f.write().requireRejected(waitlist.ErrFull)
				busy.Complete(id, "")
			})
		}},
		"constant transfers": {play: func(f *fixture) {
			term := uint64(1)
			repeat(time.Second, func() {
				term++
				f.Observe(raftwait.State{Term: term})
				pass(time.Second)
				f.Observe(raftwait.State{Term: term, Leader: 2})
			})
		}},
		"a follower that gets writes only during transfers": {play: func(f *fixture) {
			term := uint64(1)
			repeat(20*time.Second, func() {
				term++
				f.Observe(raftwait.State{Term: term})
				f.write().requireRejected(raftwait.ErrNoLeader)
				f.Observe(raftwait.State{Term: term, Leader: 2})
				f.Applied(term, 10+term)
			})
		}},
		"leaders that come and go, and commit nothing": {reason: "no leader", play: func(f *fixture) {
			term := uint64(1)
			repeat(time.Second, func() {
				term++
				f.Observe(raftwait.State{Term: term})
				f.write().requireRejected(raftwait.ErrNoLeader)
				pass(10 * time.Second)
				f.Observe(raftwait.State{Term: term, Leader: 2})
			})
		}},
		"callers whose deadlines have already passed": {play: func(f *fixture) {
			expired, cancel := context.WithTimeout(f.t.Context(), 0)
			defer cancel()
			repeat(time.Second, func() { _, _ = f.Propose(expired, blockOnContext) })
		}},
		"elections that alternate with stalled terms": {reason: "shard 7", play: func(f *fixture) {
			term := uint64(1)
			repeat(20*time.Second, func() {
				term++
				f.Observe(raftwait.State{Term: term})
				pass(10 * time.Second)
				f.read()
				f.Observe(raftwait.State{Term: term, Leader: 1})
				f.read()
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, scene.opts, func(t *testing.T, f *fixture) {
				scene.play(f)
				var paging []string
				for parked := range f.unavailable.All() {
					if time.Since(parked.Since) > pagesAfter {
						paging = f.problems()
					}
				}
				if scene.reason == "" {
					assert.Empty(t, paging)
					return
				}
				require.Len(t, paging, 1)
				assert.True(t, strings.HasPrefix(paging[0], "shard 7: "), paging[0])
				assert.Contains(t, paging[0], scene.reason)
			})
		})
	}
}

func TestUnavailable_SaysSoUntilItDropsALogWhoseFailureIsForgotten(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		f.Drop(f.write().id(), errRefused)
		pass(time.Second) // so that the next failure is forgotten between two checks
		f.Drop(f.write().id(), errRefused)
		pass(31 * time.Second)
		assert.Equal(t, []string{"shard 7: no recent failure (term 1, leader 1, commit 10, applied 10)"}, f.problems())
		pass(5 * time.Second)
		assert.Empty(t, f.problems())
	})
}

func TestUnavailable_DropsALogAsSoonAsItRecovers(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		f.write()
		f.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 11})
		pass(time.Hour)
		assert.Equal(t, []string{"shard 7: committed entries are not applied (term 1, leader 1, commit 11, applied 10)"}, f.problems())
		f.Applied(1, 11)
		assert.Empty(t, f.problems())

		f.Drop(f.write().id(), errRefused)
		assert.Len(t, f.problems(), 1)
		f.Complete(f.write().id(), "")
		assert.Empty(t, f.problems())
	})
}
