package members

// These tests need no second node. Those of the three rules are in pebblestore's members_test.go,
// with a real store.

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

type memoryDisk struct {
	value []byte
	err   error
}

func (d *memoryDisk) LoadMembers() ([]byte, error) { return d.value, nil }

func (d *memoryDisk) SaveMembers(value []byte) error {
	if d.err == nil {
		d.value = value
	}
	return d.err
}

var onlyA = []string{"a"}

// runAlone gives test the only member of a new cluster, whose epoch is 1.
func runAlone(t *testing.T, test func(*testing.T, *Group, *memoryDisk)) {
	bubble.Test(t, func(t *testing.T) {
		node, err := quorumrpc.New(grpc.NewServer(), quorumrpc.Config{Cluster: "test", Name: "a"})
		require.NoError(t, err)
		defer node.Shutdown(context.Background())
		disk := new(memoryDisk)
		g, err := New(node, Config{Name: "a", Disk: disk, First: onlyA})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		go func() { <-g.Confirmed(); stop() }()
		require.NoError(t, g.Run(ctx))
		synctest.Wait()
		test(t, g, disk)
	})
}

func TestGroup_MalformedMessageIsRefusedAndChangesNothing(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, disk *memoryDisk) {
		ctx, own, stored := t.Context(), g.View().Members, disk.value
		refuses := func(_ proto.Message, err error) {
			t.Helper()
			assert.ErrorContains(t, err, "malformed message")
		}
		later := func(spoil func(*pb.Members)) *pb.Members {
			m := successor(g.View(), onlyA, nil)
			spoil(m)
			return m
		}
		for _, bad := range []*pb.Members{
			nil,
			later(func(m *pb.Members) { m.Current = nil }),
			later(func(m *pb.Members) { m.First = nil }),
			later(func(m *pb.Members) { m.Current = []string{"a", "a"} }),
			later(func(m *pb.Members) { m.Next = []string{"b", "a", "b"} }),
			later(func(m *pb.Members) { m.Next = []string{""} }),
			later(func(m *pb.Members) { m.Next = []string{strings.Repeat("x", maxNameBytes+1)} }),
			later(func(m *pb.Members) { m.Next = make([]string, maxNames+1) }),
			later(func(m *pb.Members) { m.Epoch = maxCount + 1 }),
		} {
			refuses(nil, g.Enter(ctx, bad))
			refuses(g.serveExchange(ctx, &pb.ExchangeRequest{Members: bad}))
			refuses(g.serveVote(ctx, &pb.VoteRequest{Members: bad, Ballot: 1}))
			refuses(g.serveGreeting(ctx, &pb.Greeting{Name: "b", Members: bad, YourMark: 99}))
		}
		for _, bad := range []*pb.VoteRequest{
			{Members: own},
			{Members: own, Ballot: maxCount + 1},
			{Members: later(func(m *pb.Members) { m.Epoch = 0 }), Ballot: 1},
			{Members: own, Ballot: 1, Proposal: own},
			{Members: own, Ballot: 1, Proposal: later(func(m *pb.Members) { m.Current = []string{"b"} })},
			{Members: own, Ballot: 1, Proposal: later(func(m *pb.Members) { m.First = []string{"b"} })},
			{Members: own, Ballot: 1, Proposal: later(func(m *pb.Members) { m.Next = []string{""} })},
		} {
			refuses(g.serveVote(ctx, bad))
		}
		good := later(func(*pb.Members) {})
		refuses(g.serveExchange(ctx, &pb.ExchangeRequest{Members: good, ToCall: []string{""}}))
		for _, name := range []string{"", "a", strings.Repeat("x", maxNameBytes+1)} {
			refuses(g.serveGreeting(ctx, &pb.Greeting{Name: name, Members: good, YourMark: 99}))
		}
		assert.Equal(t, stored, disk.value)
		assert.NoError(t, g.Ready(ctx))
	})
}

func TestGroup_KeepsNoMarkOfAStranger(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, _ *memoryDisk) {
		response, err := g.serveGreeting(t.Context(), &pb.Greeting{Name: "z", Members: g.View().Members, Mark: 7})
		require.NoError(t, err)
		assert.Zero(t, response.YourMark)
	})
}

func TestGroup_UsesNothingThatItHasNotSaved(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, disk *memoryDisk) {
		disk.err = errors.New("broken")
		later := successor(g.View(), onlyA, nil)
		assert.ErrorIs(t, g.Enter(t.Context(), later), disk.err)
		_, err := g.serveVote(t.Context(), &pb.VoteRequest{Members: g.View().Members, Ballot: 1})
		assert.ErrorIs(t, err, disk.err)

		require.NoError(t, g.Close(t.Context()))
		assert.ErrorIs(t, g.Enter(t.Context(), later), waitlist.ErrClosed)
		assert.EqualValues(t, 1, g.View().Epoch)
	})
}

func TestView_MembersWithoutAnAddressStillCountTowardTheSizeOfAMajority(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, _ *memoryDisk) {
		quorum, ids := g.majority([]string{"a", "b", "c", "d", "e"}, []string{"d", "e"}), g.node.Roster().IDs
		assert.Equal(t, waitlist.Undecided, quorum.Verdict(ids("a", "b"), nil))
		assert.Equal(t, waitlist.Reached, quorum.Verdict(ids("a", "b", "c"), nil))
	})
}

func TestVote_AcceptorPromisesEachBallotOnceAndKeepsItsProposal(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, _ *memoryDisk) {
		from, proposal := g.View().Members, successor(g.View(), onlyA, []string{"b"})
		for i, step := range []struct {
			ballot   uint64
			proposal *pb.Members
			granted  bool
			accepted uint64
		}{
			{2, nil, true, 0}, {2, nil, false, 0}, {1, proposal, false, 0}, {2, proposal, true, 2},
			{3, nil, true, 2}, {2, proposal, false, 2}, {4, proposal, true, 4}, {4, nil, false, 4},
		} {
			response, err := g.serveVote(t.Context(), &pb.VoteRequest{Members: from, Ballot: step.ballot, Proposal: step.proposal})
			require.NoError(t, err)
			assert.Equal(t, step.granted, response.Granted, "step %d", i)
			assert.Equal(t, step.accepted, response.Vote.Accepted, "step %d", i)
			assert.Equal(t, step.accepted > 0, response.Vote.Proposal != nil, "step %d", i)
		}

		require.NoError(t, g.Enter(t.Context(), proposal))
		response, err := g.serveVote(t.Context(), &pb.VoteRequest{Members: from, Ballot: 9})
		require.NoError(t, err)
		assert.False(t, response.Granted, "the acceptor has forgotten its vote of that epoch")
		assert.EqualValues(t, 2, response.Members.Epoch)
	})
}

func TestForce_BadSurvivorsChangeNothing(t *testing.T) {
	runAlone(t, func(t *testing.T, g *Group, disk *memoryDisk) {
		require.NoError(t, g.Enter(t.Context(), successor(g.View(), onlyA, []string{"b", "c"})))
		stored := disk.value
		for want, survivors := range map[string][]string{
			"a set must have":                 nil,
			"must include this node":          {"b"},
			`["d"] are not among the members`: {"a", "d"},
			"name one or two survivors":       {"a", "b", "c"},
		} {
			err := Force(Config{Name: "a", Disk: disk}, survivors)
			assert.ErrorIs(t, err, ErrBadNames)
			assert.ErrorContains(t, err, want)
		}
		for _, disk := range []Disk{disk, new(memoryDisk)} { // that of a spare, and a new one
			assert.ErrorContains(t, Force(Config{Name: "d", Disk: disk}, []string{"d"}), `"d" is no survivor`)
		}
		assert.Equal(t, stored, disk.value)
	})
}
