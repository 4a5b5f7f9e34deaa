//go:build unix

package replica

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestAskReadIndex_WaitsBrieflyForRoomInTheQueue(t *testing.T) {
	for stuckFor, questions := range map[time.Duration]int{100 * time.Millisecond: 1, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			r := &Replica{ctx: t.Context(), tasks: make(chan func(), 1)}
			r.TryDo(func() {})
			r.AskReadIndex(7)
			time.Sleep(stuckFor)
			<-r.tasks
			synctest.Wait()
			assert.Len(t, r.tasks, questions, "after the loop was stuck for %v", stuckFor)
		})
	}
}

// openLeader returns node 1 as the leader of term 2. Its two peers never respond.
func openLeader(t *testing.T) *Replica {
	listeners, peers := map[uint64]net.Listener{}, map[uint64]string{}
	for id := uint64(1); id <= 3; id++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { l.Close() })
		listeners[id], peers[id] = l, l.Addr().String()
	}
	r, err := Open(1, t.TempDir(), peers, listeners[1], 0)
	require.NoError(t, err)
	t.Cleanup(func() { r.Stop(ErrStopped); r.Transport.Close(); r.WAL.Close() })

	require.NoError(t, r.Raft.Campaign())
	for _, vote := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
		require.NoError(t, r.ready(r.Raft.Ready(), &onObserve{}))
		require.NoError(t, r.Raft.Step(fromNode2(vote, 2)))
	}
	require.EqualValues(t, 1, r.Raft.BasicStatus().Lead)
	return r
}

func fromNode2(kind raftpb.MessageType, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: new(uint64(2)), To: new(uint64(1)), Term: &term}
}

// onObserve is a state machine that only passes each leader to f, if that is set.
type onObserve struct{ f func(leader uint64) }

func (*onObserve) Apply(_, _ uint64, _ []byte) error { return nil }
func (*onObserve) ReadIndexReady(_, _ uint64)        {}

func (o *onObserve) Observe(_, leader, _ uint64) {
	if o.f != nil {
		o.f(leader)
	}
}

// Only its ticks make a leader without a quorum step down.
func TestRun_TicksWhileEachSaveAdmitsMoreWrites(t *testing.T) {
	r := openLeader(t)
	giveUp := time.AfterFunc(time.Minute, func() { r.Stop(ErrKilled) })
	defer giveUp.Stop()
	err := r.Run(&onObserve{func(leader uint64) {
		if leader == 0 {
			r.Stop(ErrStopped)
		}
		_ = r.Raft.Propose(nil)
	}})
	assert.ErrorIs(t, err, ErrStopped, "the leader has not stepped down")
}

func TestReplica_WhoseDiskHangsQueuesNoMessagesButLearnsOfTheNextLeader(t *testing.T) {
	r := openLeader(t)
	require.NoError(t, r.ready(r.Raft.Ready(), &onObserve{}))
	require.NoError(t, r.Raft.Step(&raftpb.Message{ // commits the term's first entry, so reads can begin
		Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), Term: new(uint64(2)), Index: new(uint64(2)),
	}))
	for r.Raft.HasReady() {
		require.NoError(t, r.ready(r.Raft.Ready(), &onObserve{}))
	}

	// As in a save that has lasted for an election timeout, tasks run but Ready does not.
	r.hung = true
	r.AskReadIndex(7)
	(<-r.tasks)()
	r.Receive(fromNode2(raftpb.MsgHeartbeatResp, 2))
	(<-r.tasks)()
	assert.False(t, r.Raft.HasReady(), "Raft has queued a message")

	r.Receive(fromNode2(raftpb.MsgHeartbeat, 3))
	(<-r.tasks)()
	assert.EqualValues(t, 2, r.Raft.BasicStatus().Lead)
	require.NoError(t, r.ready(r.Raft.Ready(), &onObserve{}))
	r.hung = true
	r.Receive(fromNode2(raftpb.MsgHeartbeat, 3))
	(<-r.tasks)()
	assert.False(t, r.Raft.HasReady(), "Raft has queued a response to its leader")
}
