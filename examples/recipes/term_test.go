package recipes

import (
	"cmp"
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestTerm_IsLinearizableWhileLeadersChangeAndLearnersJoin(t *testing.T) {
	simulate(t, func(w *world) {
		c := startCluster(w, leadByTerm)
		c.checkLinearizable()
		c.locked(func() { assert.Equal(w, config{1: 1, 2: 1, 3: 1, 4: 1, 5: 1}, configOf(c.committed)) })
	})
}

func leadByTerm(c *cluster, l *leader, committed, last uint64, members config) {
	t, err := beginTerm(l.number, committed, last, members, func(e entry) { c.enqueue(l, e) })
	assert.NoError(c, err)
	var replying atomic.Int64
	l.startRound = t.startRound
	l.acked = func(a ack) { c.commit(l, t.acked(a)) }
	l.stepDown = func() {
		t.stepDown()
		assert.Zero(c, replying.Load(), "a reply runs after the step down")
	}
	readAt := func(ctx context.Context, index uint64) (value string, err error) {
		r := c.replicas[three[c.intN(3)]]
		return readAfter(ctx, r.applied, index, func() string {
			c.locked(func() { value = r.value })
			return value
		})
	}
	l.read = func(ctx context.Context) (string, error) {
		var committed uint64
		c.locked(func() { committed = uint64(len(c.committed)) })
		index, err := t.readIndex(ctx)
		if err != nil {
			return "", err
		}
		assert.GreaterOrEqual(c, index, committed, "a stale index") // the replica that is read may be ahead, and hide it
		return readAt(ctx, index)
	}
	l.write = func(ctx context.Context, value string) error {
		result := make(chan error, 1)
		err := t.propose("0="+value, func(_ uint64, err error) {
			replying.Add(1)
			defer replying.Add(-1)
			time.Sleep(c.upTo(5 * time.Millisecond))
			result <- err
		})
		if err != nil {
			return err
		}
		outcome, err := take(ctx, result)
		return cmp.Or(err, outcome)
	}
	go addVoters(c, l, t)
}

// addVoters makes voters of two more peers, and checks that each holds what was committed before.
func addVoters(c *cluster, l *leader, t *term) {
	for ended := false; !ended && c.sleep(c.upTo(timeout/2)); {
		for _, name := range five[3:] {
			var committed uint64
			var voted bool
			c.locked(func() {
				ended, voted = l.ended, configOf(l.log)[roster.ID(name)] > 0
				for number, index := range c.committedIn {
					if number <= l.number {
						committed = max(committed, index)
					}
				}
			})
			_ = t.addLearner(roster.ID(name)) // it may be a member already
			if maxLag := uint64(c.intN(3)); !ended && !voted && t.promote(roster.ID(name), maxLag) == nil {
				c.locked(func() {
					assert.GreaterOrEqual(c, uint64(len(c.replicas[name].log))+maxLag, committed, "%s votes too early", name)
				})
			}
		}
	}
}

// newLeader returns term 2. Its log ended at 9, of which it knows 4 to be committed.
func newLeader(t *testing.T, members config, enqueue func(entry)) *term {
	leader, err := beginTerm(2, 4, 9, members, enqueue)
	require.NoError(t, err)
	t.Cleanup(leader.stepDown)
	return leader
}

var threeVoters = config{1: 1, 2: 1, 3: 1}

func ackAll(leader *term, index, round uint64, peers ...waitlist.PeerID) (committed uint64) {
	for _, peer := range peers {
		committed = leader.acked(ack{peer, leader.number, index, round})
	}
	return committed
}

func TestTerm_NothingIsEnqueuedOnceTheStepDownHasReturned(t *testing.T) {
	var leader *term
	var steppedDown atomic.Bool
	leader = newLeader(t, threeVoters, func(e entry) {
		if e.command == "" {
			return
		}
		go func() {
			leader.stepDown()
			steppedDown.Store(true)
		}()
		for range 1000 { // the proposal loses the CPU after its Add
			runtime.Gosched()
		}
		assert.False(t, steppedDown.Load())
	})
	require.ErrorIs(t, await(func(done func(error)) {
		require.NoError(t, leader.propose("x", func(_ uint64, err error) { done(err) }))
	}), errSteppedDown)
	require.ErrorIs(t, leader.propose("y", nil), errNotLeader)
}

func TestTerm_StepDownWaitsForAReplyThatAnAckHadClaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newLeader(t, threeVoters, func(entry) {})
		var replied atomic.Bool
		require.NoError(t, leader.propose("x", func(_ uint64, err error) {
			time.Sleep(time.Second)
			replied.Store(err == nil)
		}))
		ackAll(leader, 11, 0, 1, 2)
		leader.stepDown()
		require.True(t, replied.Load())
	})
}

func TestTerm_StaleAcksCommitNothing(t *testing.T) {
	leader := newLeader(t, threeVoters, func(entry) {})
	require.EqualValues(t, 4, ackAll(leader, 9, 0, 1, 2), "an earlier term's entry")
	require.EqualValues(t, 4, ackAll(leader, 11, 0, 1, 2), "beyond the log")
	leader.acked(ack{peer: 2, term: 1, index: 10})
	require.EqualValues(t, 4, ackAll(leader, 10, 0, 1), "an earlier term's ack")
	require.EqualValues(t, 10, ackAll(leader, 10, 0, 2))
}

func TestReadIndex_OfANewLeaderCoversWhatEarlierTermsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newLeader(t, threeVoters, func(entry) {})
		early := leader.startRound()
		var index atomic.Uint64
		go func() {
			got, err := leader.readIndex(t.Context())
			assert.NoError(t, err)
			index.Store(got)
		}()
		synctest.Wait()
		ackAll(leader, 4, early, 1, 2)
		synctest.Wait()
		require.Zero(t, index.Load(), "confirmed by a round that started before the read")
		ackAll(leader, 4, leader.startRound(), 1, 2)
		synctest.Wait()
		require.EqualValues(t, 10, index.Load())
	})
}

func TestPromote_LearnerThatLacksCommittedEntriesGetsNoVote(t *testing.T) {
	leader := newLeader(t, config{1: 1, 2: 1, 3: 1, 4: 0, 5: 0}, func(entry) {})
	require.ErrorIs(t, leader.promote(4, 100), errNotCaughtUp, "it is empty")
	ackAll(leader, 4, 0, 4)
	require.ErrorIs(t, leader.promote(4, 0), errNotCaughtUp, "the new leader's watermark is too low")
	require.EqualValues(t, 4, ackAll(leader, 10, 0, 1, 4, 5), "learners have committed")
	require.ErrorIs(t, leader.promote(4, 0), errChangePending)
	ackAll(leader, 10, 0, 2)
	require.ErrorIs(t, leader.promote(6, 0), errNotCaughtUp, "a stranger")
	require.NoError(t, leader.promote(4, 0))
	require.ErrorIs(t, leader.promote(5, 0), errChangePending, "two changes at once")
	require.EqualValues(t, 10, ackAll(leader, 11, 0, 1, 2), "two of four are no majority")
	require.EqualValues(t, 11, ackAll(leader, 11, 0, 4))
}

func TestReadIndex_FollowsTheConfigAndEndsWithTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newLeader(t, threeVoters, func(entry) {})
		results := make(chan error, 1)
		read := func() (round uint64) {
			go func() {
				_, err := leader.readIndex(t.Context())
				results <- err
			}()
			synctest.Wait()
			return leader.startRound()
		}
		pending := func() bool {
			synctest.Wait()
			return len(results) == 0
		}
		ackAll(leader, 10, 0, 1, 2)
		require.NoError(t, leader.addLearner(4))
		ackAll(leader, 11, 0, 1, 2, 4)

		round := read()
		ackAll(leader, 11, round, 1)
		ackAll(leader, 11, round, 4)
		require.True(t, pending(), "confirmed by a learner")
		require.NoError(t, leader.promote(4, 0))
		require.True(t, pending(), "confirmed by two of four")
		ackAll(leader, 11, round, 2)
		require.NoError(t, <-results)

		round = read()
		leader.stepDown()
		ackAll(leader, 11, round, 1, 2, 3, 4)
		require.ErrorIs(t, <-results, waitlist.ErrClosed)
		read()
		require.ErrorIs(t, <-results, waitlist.ErrClosed)
	})
}

// Under steady load, a learner that is farther away than the majority never holds every committed entry.
func TestPromote_LearnerThatTrailsASteadyLoadGetsItsVote(t *testing.T) {
	leader := newLeader(t, config{1: 1, 2: 1, 3: 1, 4: 0}, func(entry) {})
	const last, maxLag = 20, 3
	for range last - 10 {
		require.NoError(t, leader.propose("x", func(uint64, error) {}))
	}
	ackAll(leader, last, 0, 1, 2)
	ackAll(leader, last-maxLag-1, 0, 4)
	require.ErrorIs(t, leader.promote(4, maxLag), errNotCaughtUp)
	ackAll(leader, last-maxLag, 0, 4)
	require.NoError(t, leader.promote(4, maxLag))
}
