package multiraft

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/raftwait"
)

// inEachRole runs a scene for a leader, a follower and a candidate, idle and under load. The scene
// begins once that replica is in a save that takes saveTime. Its later saves take as long.
func inEachRole(t *testing.T, saveTime time.Duration, scene func(c *cluster, g *group, slow *replica)) {
	for _, role := range []raft.StateType{raft.StateLeader, raft.StateFollower, raft.StateCandidate} {
		for _, loaded := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v, loaded=%t", role, loaded), func(t *testing.T) {
				withGroup(t, func(c *cluster, g *group, leader, slow *replica) {
					if role == raft.StateLeader {
						slow = leader
					}
					c.setSaveTime(slow, saveTime)
					if role == raft.StateCandidate {
						c.cut(slow, true) // or the others' votes would elect it during its save
						require.NoError(c, slow.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), To: &slow.id}))
					} else {
						c.begin(leader.put)
					}
					time.Sleep(tick / 2)
					c.cut(slow, false)
					require.Equal(c, role, slow.status().RaftState)
					if loaded {
						defer c.load(g)()
					}
					scene(c, g, slow)
				})
			})
		}
	}
}

func (c *cluster) setSaveTimes(d time.Duration) {
	for host := range hosts {
		c.saveTime[host].Store(int64(d))
	}
}

func (c *cluster) setSaveTime(r *replica, d time.Duration) {
	c.saveTime[r.process.number].Store(int64(d))
}

// load gives each replica a write and a read in each election timeout.
func (c *cluster) load(g *group) (stop func()) {
	return sim.Every(c.electionTimeout()/6, func(n int) {
		if r := c.replicas(g)[n/2%3]; n%2 == 0 {
			_ = r.put(c.Ctx)
		} else {
			_ = r.fetch(c.Ctx)
		}
	})
}

func (r *replica) backlog() (n int) {
	r.WithRaft(func(node *raft.RawNode) { n = sim.RaftBacklog(node) })
	return n
}

func TestShard_WithASaveThatHangsStopsGrowingPagesAndRecovers(t *testing.T) {
	hang := time.Duration(quick.FullOrShort(300, 140)) * time.Second
	inEachRole(t, hang, func(c *cluster, g *group, hung *replica) {
		began := time.Now()
		time.Sleep(10*c.electionTimeout() + tick)
		c.setSaveTime(hung, 0)
		backlog := hung.backlog()
		for time.Since(began) < hang-2*time.Second {
			hung.WithRaft(func(node *raft.RawNode) {
				node.ReportUnreachable(10 + (hung.id+1)%3)
				node.ReportSnapshot(10+(hung.id+1)%3, raft.SnapshotFailure)
			})
			time.Sleep(time.Second)
		}
		assert.Equal(c, backlog, hung.backlog(), "Raft's queues have grown")
		assert.Equal(c, 1, c.unavailableFor(2*time.Minute))
		assert.ErrorIs(c, hung.fetch(c.Ctx), raftwait.ErrNoLeader)
		assert.ErrorIs(c, hung.put(c.Ctx), NotLeaderError{c.leader(g).id})
		assert.True(c, hung.HandOver())

		time.Sleep(hang - time.Since(began) + c.electionTimeout())
		c.eventually("each replica serves", func() bool { return c.serves(g) })
		c.eventually("no replica is unavailable", func() bool { return c.unavailableFor(0) == 0 })
	})
}

func TestShard_WithASaveThatHangsNamesEachNewLeader(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, hung, follower *replica) {
		c.setSaveTime(hung, 3*time.Minute)
		time.Sleep(20 * c.electionTimeout())
		require.Equal(c, hung.id, follower.Leader(), "an idle leader does not touch its disk")
		assert.ErrorIs(c, hung.put(c.Ctx), waitlist.ErrTimeout)
		c.eventually("the others have a new leader", func() bool {
			return !slices.Contains([]uint64{0, hung.id}, follower.Leader())
		})
		time.Sleep(tick)
		assert.ErrorIs(c, hung.put(c.Ctx), NotLeaderError{follower.Leader()})

		time.Sleep(10 * c.electionTimeout()) // From now on, Raft gets no messages.
		second := c.leader(g)
		third := c.replica(g, 3-hung.process.number-second.process.number)
		second.WithRaft(func(node *raft.RawNode) { node.TransferLeader(third.id) })
		time.Sleep(2 * tick)
		assert.ErrorIs(c, hung.put(c.Ctx), NotLeaderError{third.id})
	})
}

// The leader is cut off, so it learns of no successor, and Raft takes it for the leader throughout.
func TestHandOver_QueuesNoMessagesWhileASaveHangs(t *testing.T) {
	withGroup(t, func(c *cluster, _ *group, hung, _ *replica) {
		c.setSaveTime(hung, time.Minute)
		c.cut(hung, true)
		c.begin(hung.put)
		hung.HandOver()
		backlog := hung.backlog()
		for range 100 {
			require.False(c, hung.HandOver())
			time.Sleep(tick)
		}
		assert.Equal(c, backlog, hung.backlog())
	})
}

func TestShard_WithSlowSavesKeepsItsLeader(t *testing.T) {
	const saveTime = 3 * electionTicks * tick
	inEachRole(t, saveTime, func(c *cluster, g *group, slow *replica) {
		c.eventually("a replica with a fast disk leads", func() bool {
			leader := c.leader(g)
			return slow.HandOver() && leader != nil && leader.id == slow.Leader() && leader.put(c.Ctx) == nil
		})
		for range 20 * electionTicks { // longer than a hang takes to be noticed
			require.NotZero(c, slow.Log.Leader(), "slow saves must not add up to a hang")
			time.Sleep(tick)
		}
	})
}

// A leader sends no heartbeat during a save, so some runs lose many writes to elections. Those are
// random, so the test counts over several runs.
func TestWrite_UsuallySucceedsIfEverySaveTakesTwoElectionTimeouts(t *testing.T) {
	// A write waits for the save that is running, and then for its own.
	config := clusterConfig{groups: 1, options: raftwait.Options{Timeout: 3 * timeout}}
	for load, interval := range map[string]time.Duration{"idle": 2 * timeout, "loaded": tick} {
		var offered, succeeded atomic.Int64
		for range 24 {
			withCluster(t, config, func(c *cluster) {
				c.setSaveTimes(2 * c.electionTimeout())
				defer sim.Every(interval, func(int) {
					offered.Add(1)
					if leader := c.leader(c.all[0]); leader != nil && leader.put(c.Ctx) == nil {
						succeeded.Add(1)
					}
				})()
				time.Sleep(30 * c.electionTimeout())
			})
		}
		t.Logf("%s: %d of %d writes have succeeded", load, succeeded.Load(), offered.Load())
		assert.Greater(t, 2*succeeded.Load(), offered.Load(), load)
	}
}

func TestShard_HangsOnlyAfterTheHostsTimeoutAndTenElectionTimeouts(t *testing.T) {
	const warning = `"shard 0": a save has hung, so replica 10 rejects requests until it returns`
	for name, scene := range map[string]struct {
		loneVoter      func(int) bool
		timeout, hangs time.Duration
	}{
		"a lone voter":    {everyGroup, time.Minute, time.Minute},
		"all voters":      {nil, time.Minute, time.Minute},
		"a short timeout": {everyGroup, time.Second, 10 * electionTicks * tick},
	} {
		t.Run(name, func(t *testing.T) {
			config := clusterConfig{groups: 1, loneVoter: scene.loneVoter, options: raftwait.Options{Timeout: scene.timeout}}
			withCluster(t, config, func(c *cluster) {
				for hangs := range 2 {
					c.eventually("the group serves", func() bool { return c.serves(c.all[0]) })
					leader := c.leader(c.all[0])
					c.setSaveTimes(scene.hangs * 13 / 10)
					c.begin(leader.put)
					time.Sleep(scene.hangs * 9 / 10)
					assert.Equal(c, leader.id, leader.Log.Leader())
					time.Sleep(scene.hangs * 2 / 10)
					assert.Zero(c, leader.Log.Leader())
					c.setSaveTimes(0)
					time.Sleep(scene.hangs)
					assert.Equal(c, hangs+1, c.counted()[warning], "each hang must be logged once")
				}
			})
		})
	}
}

func TestWrite_OutlastsAStallOfAllDisksThatIsShorterThanTheTimeout(t *testing.T) {
	withCluster(t, clusterConfig{groups: 1, options: raftwait.Options{Timeout: time.Minute}}, func(c *cluster) {
		c.setSaveTimes(55 * time.Second)
		result := c.begin(c.leader(c.all[0]).put)
		time.Sleep(tick / 2) // Each replica begins a save.
		c.setSaveTimes(0)
		assert.NoError(c, <-result)
	})
}

// The disks store 200 entries a second, and get 100. The retries would then offer them 300.
func TestShard_RecoversFromAStallUnderCallersThatRetry(t *testing.T) {
	// The election timeout outlasts the stall by far, since a new leader would begin with a short
	// queue.
	config := clusterConfig{
		groups: 1, tick: time.Second, entryTime: 5 * time.Millisecond, wantsSnapshot: never, defaultSizes: true,
		options: raftwait.Options{Timeout: 10 * time.Second},
	}
	withCluster(t, config, func(c *cluster) {
		var failedLate atomic.Int64
		leader := c.leader(c.all[0])
		// The stall begins with nothing committed to apply. Otherwise the log would reject writes
		// behind those entries, and its queue would stay short.
		stallEnds := c.Now() + 2*time.Second
		c.setSaveTimes(2 * time.Second)
		stop := sim.Every(10*time.Millisecond, func(int) {
			began := c.Now()
			for range 3 {
				ctx, cancel := context.WithTimeout(c.Ctx, time.Second)
				err := leader.put(ctx)
				cancel()
				if err == nil {
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
			if began > stallEnds+5*time.Second { // without holding, they fail until the end
				failedLate.Add(1)
			}
		})
		time.Sleep(50 * time.Millisecond) // Each replica begins a save.
		c.setSaveTimes(0)
		time.Sleep(10 * time.Second)
		stop()
		assert.Zero(c, failedLate.Load(), "callers that have failed, although they began 5 s after the stall")
	})
}

func TestTick_DoesNotStartElectionsFasterThanTheyCanBeSaved(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, _ *replica) {
		c.setSaveTimes(3 * c.electionTimeout())
		c.kill(leader.process.number)
		c.eventually("a survivor leads", func() bool { return c.leader(g) != nil })
	})
}

// Only its ticks make a leader without a quorum step down.
func TestTick_GoesOnWhileEachSaveAdmitsMoreWrites(t *testing.T) {
	withGroup(t, func(c *cluster, _ *group, leader, _ *replica) {
		c.setSaveTime(leader, tick)
		c.cut(leader, true)
		defer sim.Every(tick/2, func(int) { _ = leader.put(c.Ctx) })()
		time.Sleep(3 * c.electionTimeout())
		assert.Zero(c, leader.status().Lead)
	})
}

// The follower gets a confirmed write and a late MsgTimeoutNow during one save, so that its next
// Ready has both the entry and a MsgVote.
func TestShard_AsksForNoVoteWithAnEntryThatACrashCanLose(t *testing.T) {
	const saveTime = tick
	for _, crashes := range []bool{false, true} {
		withGroup(t, func(c *cluster, g *group, leader, candidate *replica) {
			campaign := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), To: &candidate.id}
			c.setSaveTime(candidate, saveTime)
			for range 2 { // The first write begins a save, and the second waits for the next Ready.
				require.NoError(c, leader.put(c.Ctx))
				time.Sleep(saveTime / 8)
			}
			c.cut(candidate, true) // The network delays its MsgVote.
			require.NoError(c, candidate.Step(campaign))
			time.Sleep(saveTime) // It is now saving the second write.
			c.setSaveTime(candidate, 0)

			first := candidate
			if crashes {
				candidate = c.restart(candidate)
				require.NoError(c, candidate.Step(campaign)) // in the same term, which it had not saved
			}
			time.Sleep(saveTime)
			c.cut(candidate, false)
			if vote := first.lastVote.Load(); vote != nil {
				require.NoError(c, c.replica(g, hostOf(vote.GetTo())).Step(vote))
			}
			time.Sleep(tick)
			assert.Equal(c, !crashes, candidate.Leader() == candidate.id, "it must lead only if it has the write")
		})
	}
}
