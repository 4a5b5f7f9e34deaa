package multiraft

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/waitlist-go/waitlist"
)

func TestChangeMembers_IsRefusedAtOnceWhileAnotherIsPending(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, _ *replica) {
		first := c.begin(func(ctx context.Context) error {
			return leader.ChangeMembers(ctx, raftpb.ConfChangeAddLearnerNode, 23)
		})
		err := leader.ChangeMembers(c.Ctx, raftpb.ConfChangeAddLearnerNode, 24)
		assert.ErrorIs(c, err, errChangePending)
		assert.ErrorIs(c, err, waitlist.ErrNotParked)
		assert.NoError(c, <-first)
		require.NoError(c, leader.put(c.Ctx))
		assert.Equal(c, map[uint64]struct{}{23: {}}, leader.status().Config.Learners)
	})
}

func TestChangeMembers_KeepsTheLastVoter(t *testing.T) {
	withCluster(t, clusterConfig{groups: 1, loneVoter: func(int) bool { return true }}, func(c *cluster) {
		leader := c.leader(c.all[0])
		for _, kind := range []raftpb.ConfChangeType{raftpb.ConfChangeRemoveNode, raftpb.ConfChangeAddLearnerNode} {
			assert.ErrorIs(c, leader.ChangeMembers(c.Ctx, kind, leader.id), errChangesLeader)
		}
		assert.NoError(c, leader.put(c.Ctx))
	})
}

// Nothing is written after the last removal, and the replicas that could commit it again are gone.
func TestChangeMembers_SurvivesARestartOfTheLastVoter(t *testing.T) {
	withCluster(t, clusterConfig{groups: 1, wantsSnapshot: never}, func(c *cluster) {
		g := c.all[0]
		for follower := c.follower(g); follower != nil; follower = c.follower(g) {
			require.True(c, c.change(g, raftpb.ConfChangeRemoveNode, follower.id))
			c.destroy(g, follower.process.number)
		}
		c.restart(c.leader(g))
		c.eventually("the last voter serves", func() bool { return c.serves(g) })
	})
}

func TestShard_AppliesAConfChangeV2(t *testing.T) {
	withGroup(t, func(c *cluster, _ *group, leader, follower *replica) {
		change := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{
			{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: &follower.id},
			{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(23))},
		}}
		leader.WithRaft(func(node *raft.RawNode) { assert.NoError(c, node.ProposeConfChange(change)) })
		time.Sleep(tick)
		assert.Empty(c, leader.get(), "apply must not get the change as a command")
		for _, r := range []*replica{leader, c.restart(follower)} {
			time.Sleep(tick) // The follower replays its log.
			assert.Len(c, r.status().Config.Learners, 2)
			assert.Empty(c, r.status().Config.Voters[1], "Raft must leave the joint configuration")
		}
	})
}

// This happens if a replica becomes the leader after its removal was proposed.
func TestShard_StepsDownOnceItIsRemoved(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, _ *replica) {
		removal := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: &leader.id}
		leader.WithRaft(func(node *raft.RawNode) { assert.NoError(c, node.ProposeConfChange(removal)) })
		time.Sleep(tick)
		assert.Zero(c, leader.Log.Leader())
		c.eventually("a member leads", func() bool { return c.leader(g) != nil })
	})
}

func TestChangeMembers_NeedsANewSnapshotForTheNewReplica(t *testing.T) {
	withCluster(t, clusterConfig{groups: 1, wantsSnapshot: never}, func(c *cluster) {
		g := c.all[0]
		require.True(c, c.change(g, raftpb.ConfChangeAddLearnerNode, c.create(g, 3)))
		time.Sleep(2 * timeout)
		assert.Zero(c, c.replica(g, 3).status().Applied)
		assert.Zero(c, c.unavailableFor(0), "a learner that waits for its snapshot")
		c.leader(g).compact()
		time.Sleep(timeout)
		learner := c.replica(g, 3)
		assert.NoError(c, learner.fetch(c.Ctx))

		leader := c.leader(g)
		leader.WithRaft(func(node *raft.RawNode) { node.TransferLeader(10 + (leader.id+1)%3) })
		time.Sleep(tick)
		require.NotEqual(c, leader.id, learner.Log.Leader())
		assert.Equal(c, []uint64{learner.id}, learner.machine().confState.GetLearners(),
			"the empty entry of the election must come with the snapshot's members")

		c.cut(learner, true)
		assert.ErrorIs(c, learner.fetch(c.Ctx), waitlist.ErrTimeout, "a learner that is cut off keeps its leader")
	})
}

// A learner is added and removed. The follower gets a snapshot before it has applied the addition.
func TestStep_KeepsASnapshotFromOvertakingAChangeOfMembers(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, follower *replica) {
		applyCommand := follower.config.Apply
		follower.WithRaft(func(*raft.RawNode) {
			follower.config.Apply = func(index uint64, command []byte) []byte {
				time.Sleep(timeout)
				return applyCommand(index, command)
			}
		})
		require.NoError(c, leader.put(c.Ctx))
		require.NoError(c, leader.ChangeMembers(c.Ctx, raftpb.ConfChangeAddLearnerNode, 23))
		time.Sleep(tick)
		c.cut(follower, true)
		time.Sleep(tick)
		require.NoError(c, leader.ChangeMembers(c.Ctx, raftpb.ConfChangeRemoveNode, 23))
		synctest.Wait()
		leader.compact()
		c.cut(follower, false)
		time.Sleep(2 * timeout)
		assert.Positive(c, c.counted()[snapshotRestored])
		assert.Empty(c, follower.status().Config.Learners)
	})
}

// Only the leader and one follower have a confirmed write. The leader loses its disk while that
// follower is cut off.
func TestStep_CastsNoVoteWithAnEmptyStorage(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, lagging *replica) {
		paused := c.replica(g, 3-leader.process.number-lagging.process.number)
		c.cut(lagging, true)
		require.NoError(c, leader.put(c.Ctx))
		c.cut(paused, true)
		g.disks[leader.process.number].Store(&disk{MemoryStorage: raft.NewMemoryStorage(), id: leader.id})
		wiped := c.restart(leader)
		c.cut(lagging, false)
		time.Sleep(10 * c.electionTimeout())
		if lagging.fetch(c.Ctx) == nil {
			require.Equal(c, "v1", lagging.get(), "the confirmed write is lost")
		}
		assert.Zero(c, lagging.Leader())

		c.destroy(g, wiped.process.number)
		c.cut(paused, false)
		require.True(c, c.change(g, raftpb.ConfChangeRemoveNode, wiped.id))
		require.True(c, c.add(g, wiped.process.number))
		assert.Equal(c, "v1", c.replica(g, wiped.process.number).get())
	})
}

func TestShard_WithTwoVotersRecoversFromALostDiskOnACopyOfTheOther(t *testing.T) {
	for _, leaderLosesIt := range []bool{false, true} {
		withGroup(t, func(c *cluster, g *group, lost, third *replica) {
			require.True(c, c.change(g, raftpb.ConfChangeRemoveNode, third.id))
			c.destroy(g, third.process.number)
			require.NoError(c, lost.put(c.Ctx))
			other := c.follower(g)
			if !leaderLosesIt {
				lost, other = other, lost
			}
			c.kill(lost.process.number)
			c.kill(other.process.number)
			g.disks[lost.process.number].Store(&disk{MemoryStorage: c.copyOf(other.disk), id: lost.id})
			c.start(lost.process.number)
			c.start(other.process.number)
			lost = c.replica(g, lost.process.number)
			c.eventually("it serves reads", func() bool { return lost.fetch(c.Ctx) == nil })
			assert.Equal(c, "v1", lost.get())
			c.eventually("the group serves", func() bool { return c.serves(g) })
		})
	}
}

// The leader applies the removal late, so the removed voter's ack still commits the next entry.
func TestShard_WithTwoVotersHasAWriteOnBothOnlyIfItBeganAfterTheChange(t *testing.T) {
	withGroup(t, func(c *cluster, g *group, leader, other *replica) {
		removed := c.replica(g, 3-leader.process.number-other.process.number)
		c.cut(other, true)
		c.applyHangs[leader.process.number].Store(true)
		blocker := c.begin(leader.put)
		change := c.begin(func(ctx context.Context) error {
			return leader.ChangeMembers(ctx, raftpb.ConfChangeRemoveNode, removed.id)
		})
		duringChange := c.begin(leader.put)
		time.Sleep(tick / 2)
		c.applyHangs[leader.process.number].Store(false)
		require.NoError(c, errors.Join(<-blocker, <-change, <-duringChange))
		confirmed := leader.machine().index
		stored, _ := other.disk.LastIndex()
		assert.Less(c, stored, confirmed, "the write must have committed without the other voter")

		c.cut(other, false)
		require.NoError(c, leader.put(c.Ctx))
		stored, _ = other.disk.LastIndex()
		assert.Greater(c, stored, confirmed)
	})
}

func (c *cluster) copyOf(d *disk) *raft.MemoryStorage {
	copied := raft.NewMemoryStorage()
	state, _, _ := d.InitialState() // these calls of a MemoryStorage never fail
	snapshot, _ := d.Snapshot()
	last, _ := d.LastIndex()
	require.NoError(c, errors.Join(copied.ApplySnapshot(snapshot), copied.SetHardState(state)))
	if first := snapshot.GetMetadata().GetIndex() + 1; first <= last {
		entries, err := d.Entries(first, last+1, math.MaxUint64)
		require.NoError(c, errors.Join(err, copied.Append(entries)))
	}
	return copied
}

// After its restart, the leader would need the vote of the empty replica.
func TestChangeMembers_MakesNoEmptyReplicaAVoter(t *testing.T) {
	for _, isLearner := range []bool{false, true} {
		withCluster(t, clusterConfig{groups: 1, loneVoter: everyGroup, wantsSnapshot: never}, func(c *cluster) {
			g := c.all[0]
			leader, empty := c.leader(g), c.create(g, 1)
			if isLearner {
				require.True(c, c.change(g, raftpb.ConfChangeAddLearnerNode, empty))
				time.Sleep(timeout) // It responds, but ignores the first snapshot, which does not list it.
			}
			err := leader.ChangeMembers(c.Ctx, raftpb.ConfChangeAddNode, empty)
			assert.ErrorIs(c, err, errEmptyVoter)
			assert.ErrorIs(c, err, waitlist.ErrNotParked)
			leader = c.restart(leader)
			c.eventually("the group takes writes", func() bool { return leader.put(c.Ctx) == nil })
		})
	}
}

// A caller repeats a promotion whose result it has not learned.
func TestChangeMembers_PromotesAVoterAgain(t *testing.T) {
	withGroup(t, func(c *cluster, _ *group, leader, follower *replica) {
		assert.NoError(c, leader.ChangeMembers(c.Ctx, raftpb.ConfChangeAddNode, follower.id))
	})
}
