package recipes

import (
	"cmp"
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

// putAtLeader writes at the member that the first one names, and follows one redirect.
func (c *raftCluster) putAtLeader(ctx context.Context) error {
	p := c.process(1)
	for range 2 {
		p = c.process(cmp.Or(p.leader.Load(), p.id%3+1))
	}
	return c.put(ctx, p)
}

func (p *raftProcess) backlog() int {
	p.node.Status() // orders the node's earlier work before the count, for the race detector
	synctest.Wait()
	defer p.node.Status()
	return sim.RaftBacklog(p.node)
}

func TestRaftNode_WhoseDiskHangsStopsGrowingPagesAndRecovers(t *testing.T) {
	hang := time.Duration(quick.FullOrShort(300, 5)) * time.Second
	inEachRole(t, hang, func(c *raftCluster, hung *raftProcess) {
		began := time.Now()
		time.Sleep(10*c.electionTimeout() + 2*raftTick)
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

		time.Sleep(10 * c.electionTimeout()) // From now on, Raft gets no messages.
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
		for range 20 { // longer than a hang takes to be noticed
			require.NotZero(c, slow.log.Leader(), "slow syncs must not add up to a hang")
			time.Sleep(c.electionTimeout())
		}
	})
}

func TestRaftNode_WritesSucceedIfEverySyncTakesTwoElectionTimeouts(t *testing.T) {
	for name, interval := range map[string]time.Duration{"idle": 2 * time.Second, "loaded": 2 * raftTick} {
		t.Run(name, func(t *testing.T) {
			// A write waits for the sync that is running, and then for its own, on two members.
			setup := raftSetup{options: &raftwait.Options{Timeout: 3 * time.Second}}
			setup.run(t, func(c *raftCluster, _, _ *raftProcess) {
				for _, m := range c.members {
					m.syncTime.Store(int64(2 * c.electionTimeout()))
				}
				var offered, succeeded atomic.Int64
				stop := sim.Every(interval, func(int) {
					offered.Add(1)
					if c.putAtLeader(c.Ctx) == nil {
						succeeded.Add(1)
					}
				})
				time.Sleep(20 * time.Second)
				stop()
				c.Logf("%d of %d writes have succeeded", succeeded.Load(), offered.Load())
				assert.Greater(c, 2*succeeded.Load(), offered.Load())
			})
		})
	}
}
