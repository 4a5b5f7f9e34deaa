package recipes

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/raftwait"
)

// inEachRole runs a scene for a leader, a follower and a candidate, idle and under load. The scene
// begins once that member is in a sync that takes syncTime. Its later syncs take as long.
func inEachRole(t *testing.T, syncTime time.Duration, scene func(c *raftCluster, slow *raftProcess)) {
	for _, role := range []raft.StateType{raft.StateLeader, raft.StateFollower, raft.StateCandidate} {
		for _, loaded := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v, loaded=%t", role, loaded), func(t *testing.T) {
				withRaftCluster(t, func(c *raftCluster, leader, slow *raftProcess) {
					if role == raft.StateLeader {
						slow = leader
					}
					slow.member.syncTime.Store(int64(syncTime))
					if role == raft.StateCandidate {
						slow.member.isCutOff.Store(true) // or the others' votes would elect it during its sync
						require.NoError(c, slow.step(c.Ctx, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}))
					} else {
						go c.put(c.Ctx, leader)
					}
					time.Sleep(raftTick)
					slow.member.isCutOff.Store(false)
					require.Equal(c, role, slow.node.Status().RaftState)
					if loaded {
						defer sim.Every(c.electionTimeout()/6, c.anyRequest)()
					}
					scene(c, slow)
				})
			})
		}
	}
}

// anyRequest gives each member a write and a read in turn.
func (c *raftCluster) anyRequest(n int) {
	if p := c.process(uint64(n/2%3 + 1)); n%2 == 0 {
		_ = c.put(c.Ctx, p)
	} else {
		_ = c.fetch(c.Ctx, p)
	}
}

func (p *raftProcess) backlog() int {
	// For the race detector, these calls order the node's own work before and after the count.
	p.node.Status()
	synctest.Wait()
	defer p.node.Status()
	return sim.RaftBacklog(p.node.(recordingNode).Node)
}

func TestRaftNode_WhoseDiskHangsStopsGrowingPagesAndRecovers(t *testing.T) {
	hang := time.Duration(quick.FullOrShort(300, 12)) * time.Second
	inEachRole(t, hang, func(c *raftCluster, hung *raftProcess) {
		began := time.Now()
		time.Sleep(c.hangsAfter() + 2*raftTick)
		hung.member.syncTime.Store(0)
		backlog := hung.backlog()
		for time.Since(began) < hang-2*c.electionTimeout() {
			hung.node.ReportUnreachable(hung.id%3 + 1)
			hung.node.ReportSnapshot(hung.id%3+1, raft.SnapshotFailure)
			require.Contains(c, hung.unavailable(), "orders: no leader")
			time.Sleep(c.electionTimeout())
		}
		assert.Equal(c, backlog, hung.backlog(), "Raft's queues have grown")
		assert.ErrorIs(c, hung.read(c.Ctx), raftwait.ErrNoLeader)
		assert.ErrorContains(c, c.put(c.Ctx, hung), fmt.Sprintf("node %d leads", c.process(hung.id%3+1).log.Leader()))

		time.Sleep(hang - time.Since(began) + c.electionTimeout())
		assert.NoError(c, c.put(c.Ctx, c.awaitLeader()))
		assert.NoError(c, c.fetch(c.Ctx, hung))
		assert.NotContains(c, hung.unavailable(), "no leader")
	})
}

func TestRaftNode_WhoseDiskHangsNamesEachNewLeader(t *testing.T) {
	withRaftCluster(t, func(c *raftCluster, hung, follower *raftProcess) {
		hung.member.syncTime.Store(int64(time.Hour))
		time.Sleep(20 * c.electionTimeout())
		require.Equal(c, hung.id, follower.log.Leader(), "an idle leader does not touch its disk")
		assert.Error(c, c.put(c.Ctx, hung))
		second := c.awaitLeader()
		require.NoError(c, c.put(c.Ctx, second))
		assert.ErrorContains(c, c.put(c.Ctx, hung), fmt.Sprintf("node %d leads", second.id))

		time.Sleep(c.hangsAfter()) // From now on, Raft gets no messages.
		third := 6 - hung.id - second.id
		second.node.TransferLeadership(c.Ctx, second.id, third)
		time.Sleep(c.electionTimeout())
		assert.ErrorContains(c, c.put(c.Ctx, hung), fmt.Sprintf("node %d leads", third))
	})
}

func TestRaftNode_WithSlowSyncsKeepsItsLeader(t *testing.T) {
	inEachRole(t, 30*raftTick, func(c *raftCluster, slow *raftProcess) {
		time.Sleep(10 * c.electionTimeout())
		c.awaitLeader()
		for began := time.Now(); time.Since(began) < c.hangsAfter()*3/2; {
			require.NotZero(c, slow.log.Leader(), "slow syncs must not add up to a hang")
			time.Sleep(c.electionTimeout())
		}
	})
}

// A leader sends no heartbeat during a sync, so some runs lose many writes to elections. Those are
// random, so the test counts over several runs.
func TestRaftNode_WritesUsuallySucceedIfEverySyncTakesTwoElectionTimeouts(t *testing.T) {
	// A write waits for the sync that is running, and then for its own.
	setup := raftSetup{options: &raftwait.Options{Timeout: 3 * time.Second}}
	for load, interval := range map[string]time.Duration{"idle": 2 * time.Second, "loaded": 5 * raftTick} {
		var offered, succeeded atomic.Int64
		for range 12 {
			setup.run(t, func(c *raftCluster, _, _ *raftProcess) {
				c.setSyncTimes(2 * c.electionTimeout())
				defer sim.Every(interval, func(int) {
					offered.Add(1)
					if c.putAtLeader(c.Ctx) == nil {
						succeeded.Add(1)
					}
				})()
				time.Sleep(20 * c.electionTimeout())
			})
		}
		t.Logf("%s: %d of %d writes have succeeded", load, succeeded.Load(), offered.Load())
		assert.Greater(t, 2*succeeded.Load(), offered.Load(), load)
	}
}

func TestRaftNode_HangsOnlyAfterTheHostsTimeoutAndTenElectionTimeouts(t *testing.T) {
	slowApply := func(c *raftCluster, d time.Duration) { c.applyTime.Store(int64(d)) }
	shortTimeout := &raftwait.Options{Timeout: time.Second}
	for name, scene := range map[string]struct {
		setup raftSetup
		slow  func(*raftCluster, time.Duration)
		hangs time.Duration
	}{
		"a lone voter's sync":       {raftSetup{loneVoter: true}, (*raftCluster).setSyncTimes, hostTimeout},
		"a lone voter's apply":      {raftSetup{loneVoter: true}, slowApply, hostTimeout},
		"the syncs of all voters":   {raftSetup{}, (*raftCluster).setSyncTimes, hostTimeout},
		"a short timeout":           {raftSetup{options: shortTimeout}, (*raftCluster).setSyncTimes, 2 * time.Second},
		"a longer election timeout": {raftSetup{options: shortTimeout, electionTicks: 30}, (*raftCluster).setSyncTimes, 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			scene.setup.run(t, func(c *raftCluster, leader, _ *raftProcess) {
				time.Sleep(scene.hangs * 11 / 10) // A long time without a Ready is no hang.
				scene.slow(c, c.timeout()*9/10)
				assert.NoError(c, c.put(c.Ctx, leader))
				time.Sleep(c.electionTimeout())

				scene.slow(c, scene.hangs*12/10)
				go c.put(c.Ctx, leader)
				time.Sleep(scene.hangs * 9 / 10)
				assert.Equal(c, leader.id, leader.log.Leader())
				time.Sleep(scene.hangs * 2 / 10)
				assert.Zero(c, leader.log.Leader())
				time.Sleep(scene.hangs * 2 / 10) // the apply ends
			})
		})
	}
}

// The follower asks for entries that have been compacted, and its disk hangs before the snapshot
// arrives.
func TestRaftNode_GetsASnapshotThatItHasDroppedAgainOnlyAfterReportSnapshot(t *testing.T) {
	for _, omitsReports := range []bool{false, true} {
		raftSetup{omitsReports: omitsReports}.run(t, func(c *raftCluster, leader, late *raftProcess) {
			late.member.isCutOff.Store(true)
			last := c.writeAndCompact(leader)
			late.hangsAt.Store(new(time.Now()))
			time.Sleep(raftTick)
			late.member.isCutOff.Store(false)
			c.deliver(&raftpb.Message{
				Type: raftpb.MsgAppResp.Enum(), From: &late.id, To: &leader.id, Term: new(leader.node.Status().GetTerm()),
				Reject: new(true), Index: &last, RejectHint: new(last - 1),
			})
			time.Sleep(3 * raftTick) // too short for a campaign, whose Ready would end the faked hang
			require.False(c, late.member.applied.Has("x"), "step must have dropped the snapshot")

			late.hangsAt.Store(nil)
			assert.Equal(c, omitsReports, late.log.Wait(c.Ctx, last) != nil, "whether the follower stays behind")
		})
	}
}

// The leader is cut off, and is always in a sync, so it steps down long after the others' election.
func TestRaftNode_WithSlowSyncsServesAStaleReadUnlessReadOnlySafe(t *testing.T) {
	for _, option := range []raft.ReadOnlyOption{raft.ReadOnlySafe, raft.ReadOnlyLeaseBased} {
		setup := raftSetup{readOnly: option, options: &raftwait.Options{Timeout: time.Minute}}
		setup.run(t, func(c *raftCluster, old, follower *raftProcess) {
			old.member.isCutOff.Store(true)
			old.member.syncTime.Store(int64(9 * c.electionTimeout()))
			defer sim.Every(raftTick, func(int) { _, _ = old.write(c.Ctx, nil) })()
			for range 100 { // Raft's timeouts are random
				if next := follower.log.Leader(); next != 0 && next != old.id && c.put(c.Ctx, c.process(next)) == nil {
					break
				}
				time.Sleep(c.electionTimeout())
			}
			require.NotEmpty(c, c.confirmed.V, "the others must confirm a write that the old leader lacks")
			assert.Equal(c, option == raft.ReadOnlyLeaseBased, old.read(c.Ctx) == nil, "whether the stale read succeeds")
			old.member.syncTime.Store(0)
		})
	}
}

// The disks store 200 entries a second, and get 100. The retries would then offer them 300.
func TestRaftNode_RecoversFromAStallUnderCallersThatRetry(t *testing.T) {
	// The election timeout outlasts the stall by far, since a new leader would begin with a short
	// queue.
	setup := raftSetup{electionTicks: 500, entryTime: 5 * time.Millisecond}
	setup.run(t, func(c *raftCluster, _, _ *raftProcess) {
		var failedLate atomic.Int64
		// The stall begins with nothing committed to apply. Otherwise the log would reject writes
		// behind those entries, and its queue would stay short.
		stallEnds := c.Now() + 2*time.Second
		c.setSyncTimes(2 * time.Second)
		stop := sim.Every(10*time.Millisecond, func(int) {
			began := c.Now()
			for range 3 {
				ctx, cancel := context.WithTimeout(c.Ctx, time.Second)
				err := c.putAtLeader(ctx)
				cancel()
				if err == nil {
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
			if began > stallEnds+3*time.Second {
				failedLate.Add(1)
			}
		})
		time.Sleep(50 * time.Millisecond) // Each member begins a sync.
		c.setSyncTimes(0)
		time.Sleep(10 * time.Second)
		stop()
		assert.Zero(c, failedLate.Load(), "callers that have failed, although they began 3 s after the stall")
	})
}

// The follower gets a confirmed write and a late MsgTimeoutNow during one sync, so that its next
// Ready has both the entry and a MsgVote.
func TestRaftNode_AsksForNoVoteWithAnEntryThatACrashCanLose(t *testing.T) {
	const syncTime = 10 * raftTick
	for _, crashes := range []bool{false, true} {
		raftSetup{electionTicks: 50}.run(t, func(c *raftCluster, leader, candidate *raftProcess) {
			campaign, m := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}, candidate.member
			m.syncTime.Store(int64(syncTime))
			for range 2 { // The first write begins a sync, and the second waits for the next Ready.
				require.NoError(c, c.put(c.Ctx, leader))
				time.Sleep(syncTime / 8)
			}
			m.isCutOff.Store(true) // The network delays its MsgVote.
			require.NoError(c, candidate.step(c.Ctx, campaign))
			time.Sleep(syncTime) // It is now syncing the second write.
			m.syncTime.Store(0)

			if crashes {
				candidate.stop()
				c.start(m)
				require.NoError(c, c.process(m.id).step(c.Ctx, campaign)) // in the same term, which it had not saved
			}
			time.Sleep(syncTime)
			m.isCutOff.Store(false)
			if vote := candidate.lastVote.Load(); vote != nil {
				c.deliver(vote)
			}
			time.Sleep(syncTime)
			assert.Equal(c, !crashes, c.process(m.id).leader.Load() == m.id, "it must lead only if it has the write")
		})
	}
}
