package recipes

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/raftwait"
)

// This file shows the reason for each of Raft's settings that docs/raft.md asks for.

// writeElsewhere has a new leader confirm a write, while the old leader is cut off.
func (c *raftCluster) writeElsewhere(old, follower *raftProcess) {
	for range 1000 { // Raft's timeouts are random
		if next := follower.log.Leader(); next != 0 && next != old.id && c.put(c.Ctx, c.process(next)) == nil {
			return
		}
		time.Sleep(raftTick)
	}
	require.FailNow(c, "the others must confirm a write that the old leader lacks")
}

// The leader is cut off, and is always in a sync, so it steps down long after the others' election.
func TestRaftNode_WithSlowSyncsServesAStaleReadUnlessReadOnlySafe(t *testing.T) {
	for _, option := range []raft.ReadOnlyOption{raft.ReadOnlySafe, raft.ReadOnlyLeaseBased} {
		setup := raftSetup{
			configure: func(c *raft.Config) { c.ReadOnlyOption = option },
			options:   &raftwait.Options{Timeout: time.Minute},
		}
		setup.run(t, func(c *raftCluster, old, follower *raftProcess) {
			old.member.isCutOff.Store(true)
			old.member.syncTime.Store(int64(9 * c.electionTimeout()))
			defer sim.Every(raftTick, func(int) { _, _ = old.write(c.Ctx, nil) })()
			c.writeElsewhere(old, follower)
			assert.Equal(c, option == raft.ReadOnlyLeaseBased, old.read(c.Ctx) == nil, "whether the stale read succeeds")
			old.member.syncTime.Store(0)
		})
	}
}

// One voter remains. The old leader takes itself for that lone voter, and so asks nobody.
func TestRaftNode_ThatWasRemovedServesAStaleReadUnlessStepDownOnRemoval(t *testing.T) {
	for _, kind := range []raftpb.ConfChangeType{raftpb.ConfChangeRemoveNode, raftpb.ConfChangeAddLearnerNode} {
		for _, stepsDown := range []bool{false, true} {
			setup := raftSetup{voters: 2, configure: func(c *raft.Config) { c.StepDownOnRemoval = stepsDown }}
			setup.run(t, func(c *raftCluster, old, follower *raftProcess) {
				require.NoError(c, old.changeMembers(c.Ctx, kind, old.id))
				time.Sleep(10 * c.electionTimeout())
				assert.Equal(c, !stepsDown, follower.log.Leader() == old.id, "whether it keeps leading")

				old.member.isCutOff.Store(true)
				assert.NoError(c, follower.node.Campaign(c.Ctx))
				c.writeElsewhere(old, follower)
				assert.Equal(c, !stepsDown, old.read(c.Ctx) == nil, "whether the stale read succeeds")
			})
		}
	}
}

var forwarding = raftSetup{configure: func(c *raft.Config) { c.DisableProposalForwarding = false }}

// writeUnchecked is write without its check of the leader.
func (p *raftProcess) writeUnchecked(ctx context.Context, command string) error {
	unchecked := p.raftReplica
	unchecked.id = p.log.Leader()
	_, err := unchecked.write(ctx, []byte(command))
	return err
}

func TestRaftNode_WithForwardingAppliesARepeatedMessageTwice(t *testing.T) {
	forwarding.run(t, func(c *raftCluster, leader, follower *raftProcess) {
		require.NoError(c, follower.writeUnchecked(c.Ctx, "x"))
		last := follower.node.Status().GetCommit()
		entries, err := follower.member.storage.Entries(last, last+1, 0)
		require.NoError(c, err)
		c.deliver(&raftpb.Message{
			Type: raftpb.MsgProp.Enum(), From: &follower.id, To: &leader.id, Entries: []*raftpb.Entry{{Data: entries[0].Data}},
		})
		time.Sleep(c.electionTimeout())
		assert.EqualValues(c, 3, c.appliedTwice.Swap(0), "once on each member")
	})
}

// The follower is cut off just after it has forwarded the write.
func TestRaftNode_WithForwardingTimesOutAWriteThatArrivesInASnapshot(t *testing.T) {
	setup := forwarding
	setup.electionTicks = 50
	setup.run(t, func(c *raftCluster, leader, follower *raftProcess) {
		result := make(chan error, 1)
		go func() { result <- follower.writeUnchecked(c.Ctx, "x") }()
		synctest.Wait()
		follower.member.isCutOff.Store(true)
		time.Sleep(2 * raftTick)
		c.compact(leader)
		follower.member.isCutOff.Store(false)
		assert.ErrorIs(c, <-result, waitlist.ErrTimeout)
		assert.True(c, follower.member.applied.Has("x"))
	})
}

// Without CheckQuorum, a leader keeps leading. Without PreVote, a follower moves on to new terms.
func TestRaftNode_ThatIsCutOffEndsItsWritesEarlyOnlyWithCheckQuorumAndPreVote(t *testing.T) {
	for _, set := range []bool{false, true} {
		setup := raftSetup{configure: func(c *raft.Config) {
			c.CheckQuorum, c.PreVote, c.DisableProposalForwarding = set, set, false
		}}
		want := map[bool]error{false: waitlist.ErrTimeout, true: raftwait.ErrLeaderChanged}[set]
		for _, leads := range []bool{false, true} {
			setup.run(t, func(c *raftCluster, leader, cutOff *raftProcess) {
				if leads {
					cutOff = leader
				}
				cutOff.member.isCutOff.Store(true)
				assert.ErrorIs(c, cutOff.writeUnchecked(c.Ctx, "x"), want, "leads=%t", leads)
			})
		}
	}
}

// The followers are in a sync, so the leader commits nothing.
func TestRaftNode_BoundsWritesThatHaveTimedOutOnlyWithMaxUncommittedEntriesSize(t *testing.T) {
	const commandSize, writes = 1000, 20
	for limit, appended := range map[uint64]int{0: writes, 16 * commandSize: 16} {
		setup := raftSetup{
			electionTicks: 200,
			configure:     func(c *raft.Config) { c.MaxUncommittedEntriesSize = limit },
			options:       &raftwait.Options{Timeout: 100 * time.Millisecond},
		}
		setup.run(t, func(c *raftCluster, leader, _ *raftProcess) {
			c.setSyncTimes(time.Hour)
			leader.member.syncTime.Store(0)
			timedOut := 0
			for range writes {
				_, err := leader.write(c.Ctx, make([]byte, commandSize-8))
				if errors.Is(err, waitlist.ErrTimeout) {
					timedOut++
				} else {
					assert.ErrorIs(c, err, raft.ErrProposalDropped)
					assert.ErrorIs(c, err, waitlist.ErrNotParked)
				}
			}
			assert.Equal(c, appended, timedOut)
			last, err := leader.member.storage.LastIndex()
			require.NoError(c, err)
			assert.EqualValues(c, appended, last-leader.node.Status().GetCommit(), "the uncommitted entries")
		})
	}
}

// Another write has reached the limit, and waits for the leader's sync.
func TestRaftNode_WithForwardingTimesOutAWriteBeyondMaxUncommittedEntriesSize(t *testing.T) {
	setup := raftSetup{configure: func(c *raft.Config) { c.MaxUncommittedEntriesSize, c.DisableProposalForwarding = 1, false }}
	setup.run(t, func(c *raftCluster, leader, follower *raftProcess) {
		leader.member.syncTime.Store(int64(raftTick))
		go c.put(c.Ctx, leader)
		synctest.Wait()
		assert.ErrorIs(c, follower.writeUnchecked(c.Ctx, "x"), waitlist.ErrTimeout)
	})
}
