package raftwait_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

// sharingDelay is the longest that a read waits for its question.
const sharingDelay = 5 * time.Millisecond

// questionsOf returns how many questions the asks of these reads have got, and id has not taken.
func questionsOf(reads ...*call) (n int) {
	synctest.Wait()
	for _, c := range reads {
		n += len(c.ids)
	}
	return n
}

// busy is the fewest other logs whose questions make a host busy.
const busy = 9

// askOnOthers has n other logs wait for a response, and returns a function that responds to them.
func (f *fixture) askOnOthers(n int) (respond func()) {
	logs := map[*fixture]uint64{}
	for range n {
		other := f.open("other")
		logs[other] = other.read().id()
	}
	return func() {
		for other, id := range logs {
			other.ReadIndex(id, 10)
		}
	}
}

func TestRead_JoinsTheQuestionThatFollowsTheResponse(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		first, second, third := f.read(), f.read(), f.read()
		id := first.id()
		f.ReadIndex(id+1, 10) // this question has not been asked
		assert.Zero(t, questionsOf(first, second, third))

		f.ReadIndex(id, 10)
		f.ReadIndex(id, 10)
		first.requireEnded(nil)
		second.requireParked()
		f.ReadIndex(third.id(), 10)
		second.requireEnded(nil)
		third.requireEnded(nil)
		pass(timeout)
		assert.Zero(t, questionsOf(first, second, third))
		assert.Equal(t, id+2, f.read().id(), "a log without a question in flight must ask at once")
	})
}

func TestRead_WaitsOnlyBrieflyForAnEarlierQuestion(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	withFixture(t, raftwait.Options{Clock: clock}, func(t *testing.T, f *fixture) {
		lost := f.read()
		clock.Advance(time.Millisecond)
		second := f.read()
		clock.Advance(sharingDelay - time.Millisecond)
		id := second.id()
		clock.Advance(sharingDelay)
		third := f.read()
		assert.Equal(t, id+1, third.id())

		f.ReadIndex(id, 10)
		lost.requireEnded(nil)
		second.requireEnded(nil)
		third.requireParked()
	})
	clock.Advance(timeout / 16)
	assert.Zero(t, clock.Armed(), "a timer keeps running after the host has been closed")
}

func TestRead_UsesTheAskOfACallerThatStillWaits(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		oldest, waiting, newest := f.read(), f.read(), f.read()
		oldest.id()
		oldest.cancel()
		newest.cancel()
		pass(sharingDelay)
		waiting.id()
		assert.Zero(t, questionsOf(oldest, newest))

		waiting.cancel()
		pass(timeout / 16)
		assert.Equal(t, 1, questionsOf(oldest, waiting, newest), "the reads still have their places")
	})
}

func TestRead_RepeatsALateQuestion(t *testing.T) {
	for name, scene := range map[string]struct {
		timeout time.Duration
		others  int
		reads   int
		repeats []time.Duration // the time from each question to the next
	}{
		"a quiet host":            {timeout, busy - 1, 1, []time.Duration{timeout / 16, timeout / 16, timeout / 16}},
		"a long timeout":          {time.Minute, 0, 1, []time.Duration{time.Second / 2, time.Second / 2}},
		"no timeout":              {waitlist.Forever, 0, 1, []time.Duration{time.Second / 2}},
		"a busy host":             {timeout, busy, 1, []time.Duration{timeout / 2}},
		"no timeout, a busy host": {waitlist.Forever, busy, 1, []time.Duration{30 * time.Second, 30 * time.Second}},
		"a busy host, and reads":  {timeout, busy, 3, []time.Duration{sharingDelay, timeout / 16, timeout/2 - timeout/16 - sharingDelay}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{Timeout: scene.timeout}, func(t *testing.T, f *fixture) {
				f.askOnOthers(scene.others)
				var reads []*call
				for range scene.reads {
					reads = append(reads, f.read())
				}
				for i, after := range scene.repeats {
					pass(after - 1)
					require.Equal(t, i+1, questionsOf(reads...))
					pass(1)
					require.Equal(t, i+2, questionsOf(reads...))
				}
			})
		})
	}
}

func TestRead_RepeatsEarlyOnceTheHostIsQuiet(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		respond := f.askOnOthers(busy)
		c := f.read()
		pass(timeout / 16)
		respond()
		pass(timeout / 16)
		assert.Equal(t, 2, questionsOf(c))
	})
}

func TestRead_RepeatsLaterAfterASlowResponseButNotAfterALostOne(t *testing.T) {
	for respondsTo, want := range map[string]int{"the first question": 1, "the repeat": 2} {
		withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
			c := f.read()
			pass(timeout / 16)
			id := c.id()
			if respondsTo == "the repeat" {
				id = c.id()
			}
			f.ReadIndex(id, 10)

			next := f.read()
			pass(timeout / 16)
			assert.Equal(t, want, questionsOf(next), respondsTo)
			pass(timeout / 16)
			assert.Equal(t, want+1, questionsOf(next), respondsTo)
		})
	}
}

func TestRead_AsksTheNextLeaderAtOnce(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		c := f.read()
		dropped := c.id()
		f.Observe(raftwait.State{Term: 2, Commit: 10})
		f.Observe(raftwait.State{Term: 2, Commit: 10}) // a tick during the election
		f.Observe(raftwait.State{Term: 2, Leader: 2, Commit: 10})
		id := c.id()
		assert.Greater(t, id, dropped)
		f.ReadIndex(id, 11)
		f.Applied(2, 11)
		c.requireEnded(nil)
	})
}

func TestReadIndexAndObserve_MayHoldALockThatAskTakes(t *testing.T) {
	for name, event := range map[string]func(f *fixture, id uint64){
		"ReadIndex": func(f *fixture, id uint64) { f.ReadIndex(id, 10) },
		"Observe":   func(f *fixture, _ uint64) { f.Observe(raftwait.State{Term: 2, Leader: 2}) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
				lock := make(chan struct{}, 1) // unlike a mutex, it lets synctest report a deadlock
				first := f.read()
				second := f.start(func(ctx context.Context, c *call) error {
					return f.Read(ctx, func(id uint64) { lock <- struct{}{}; c.ids <- id })
				})
				lock <- struct{}{}
				event(f, first.id())
				<-lock
				second.id()
			})
		})
	}
}

func TestRead_EndsIfItsFirstAskPanics(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		var joined *call
		assert.PanicsWithValue(t, "bug", func() {
			_ = f.Read(t.Context(), func(uint64) { joined = f.read(); panic("bug") })
		})
		assert.Equal(t, 1, f.reads.Len())
		pass(sharingDelay)
		f.ReadIndex(joined.id(), 10)
		joined.requireEnded(nil)
		pass(timeout) // a repeat of the first ask would end the process
	})
}

func TestRead_AsksFewQuestionsForManyReads(t *testing.T) {
	withModel(t, 0, func(t *testing.T, m *model) {
		m.requireShare(m.offer(m.open(1, 0), 1000/fastTrip.Seconds(), 1, fastTrip), 1)
		assert.LessOrEqual(t, m.questions, 4)
	})
}

// Each response has the commit index from the time of its question, which is the lowest that Raft
// may give. Responses are lost, repeated and reordered, and leaders change.
func TestRead_SeesEveryEntryThatHadCommittedBeforeIt(t *testing.T) {
	for _, slowest := range []time.Duration{time.Millisecond, 20 * time.Millisecond, timeout / 4} {
		t.Run(fmt.Sprint("responses within ", slowest), func(t *testing.T) {
			withModel(t, 0, func(t *testing.T, m *model) {
				log := m.open(1, 0)[0]
				var applied uint64
				locked := func(f func()) { m.mu.Lock(); defer m.mu.Unlock(); f() }
				upTo := func(d time.Duration) time.Duration { return 1 + time.Duration(m.rng.Int64N(int64(d))) }
				ask := func(id uint64) {
					m.mu.Lock()
					defer m.mu.Unlock()
					index := log.commit
					for range m.rng.IntN(3) {
						time.AfterFunc(upTo(slowest), func() { // the node applies only as much as it must
							locked(func() { applied = max(applied, index) })
							log.Applied(1, index)
							log.ReadIndex(id, index)
						})
					}
				}
				var reads sync.WaitGroup
				for range 500 {
					var committed uint64
					var pause time.Duration
					locked(func() { log.commit++; committed, pause = log.commit, upTo(slowest/4) })
					if committed%50 == 0 {
						log.Observe(raftwait.State{Term: 1, Leader: committed})
					}
					reads.Go(func() {
						assert.NoError(t, log.Read(t.Context(), ask))
						locked(func() { assert.GreaterOrEqual(t, applied, committed, "a stale read") })
					})
					time.Sleep(pause)
				}
				reads.Wait()
			})
		})
	}
}

func TestRead_RepeatsEarlyBesideManyWaits(t *testing.T) {
	withFixture(t, raftwait.Options{}, func(t *testing.T, f *fixture) {
		other := f.open("other")
		for range 2 * busy {
			other.wait(11)
		}
		c := f.read()
		pass(timeout / 16)
		assert.Equal(t, 2, questionsOf(c))
	})
}
