package members

// Each epoch has one successor (rule 2), because its current members choose that successor by
// single-decree Paxos. A proposer first has a majority promise its ballot. It then asks them to
// accept the proposal with the highest ballot that any of them has accepted, or else its own.
//
// That is enough, because a proposal that a majority has accepted is found by the first phase of
// every higher ballot, and so is the only one that can be proposed from then on. Ballots need no
// name of a proposer: an acceptor promises each ballot only once, so at most one proposer gets a
// majority for it. An acceptor forgets its vote only when it adopts later members, and from then on
// responds with those.

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// choose returns nil once this node has a later epoch than from. The successor of from may be
// proposal, or that of another call.
func (g *Group) choose(ctx context.Context, from *View, proposal *pb.Members) error {
	for ballot := uint64(1); g.View().Epoch == from.Epoch; {
		var chosen *pb.Members
		result, err := g.ask(ctx, from, ballot, nil)
		if err == nil && result.Granted {
			chosen = cmp.Or(result.Vote.GetProposal(), proposal)
			result, err = g.ask(ctx, from, ballot, chosen)
		}
		switch {
		case err != nil:
			return fmt.Errorf("vote: %w", err)
		case result.Granted:
			return g.adoptWithin(ctx, voteTimeout, chosen)
		case result.Members.Epoch > from.Epoch:
			return g.adoptWithin(ctx, voteTimeout, result.Members)
		}
		ballot = max(ballot, result.Vote.GetPromised()) + 1
		pause(ctx, rand.N(timeout/2)) // so that two proposers do not keep outbidding each other
	}
	return nil
}

// ask runs one phase on a majority of the current members. If one of them refuses, ask returns that
// response, and otherwise the response that has accepted the highest ballot.
func (g *Group) ask(ctx context.Context, from *View, ballot uint64, proposal *pb.Members) (*pb.VoteResponse, error) {
	request := &pb.VoteRequest{Members: from.Members, Ballot: ballot, Proposal: proposal}
	responses, err := g.vote.DoQuorum(ctx, always(g.majority(from.Current, from.NoAddress)), request)
	if err != nil {
		return nil, err
	}
	var highest *pb.VoteResponse
	for _, response := range responses {
		if !response.Granted {
			return response, checkMembers(response.Members)
		}
		if highest == nil || response.Vote.GetAccepted() > highest.Vote.GetAccepted() {
			highest = response
		}
	}
	return highest, nil
}

func (g *Group) serveVote(ctx context.Context, r *pb.VoteRequest) (*pb.VoteResponse, error) {
	if err := checkVoteRequest(r); err != nil {
		return nil, err
	}
	if err := g.reach(ctx, r.Members); err != nil {
		return nil, err
	}
	response := new(pb.VoteResponse)
	err := g.update(ctx, func(state *pb.State) error {
		if state.Members.Epoch == r.Members.Epoch {
			state.Vote, response.Granted = answer(state.Vote, r)
		}
		response.Members, response.Vote = state.Members, state.Vote
		return nil
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// answer returns an acceptor's vote after a request.
func answer(vote *pb.Vote, r *pb.VoteRequest) (_ *pb.Vote, granted bool) {
	switch {
	case r.Proposal == nil && r.Ballot > vote.GetPromised():
		return &pb.Vote{Promised: r.Ballot, Accepted: vote.GetAccepted(), Proposal: vote.GetProposal()}, true
	case r.Proposal != nil && r.Ballot >= vote.GetPromised():
		return &pb.Vote{Promised: r.Ballot, Accepted: r.Ballot, Proposal: r.Proposal}, true
	}
	return vote, false
}

func checkVoteRequest(r *pb.VoteRequest) error {
	from, to := r.Members, r.Proposal
	if err := checkMembers(from); err != nil {
		return err
	}
	if from.Epoch == 0 || r.Ballot == 0 || r.Ballot > maxCount {
		return malformed("the epoch or the ballot is out of range")
	}
	if to == nil {
		return nil
	}
	isEnd := slices.Equal(to.Current, from.Next) && len(to.Next) == 0
	isStep := slices.Equal(to.Current, from.Current) || isEnd
	if !isStep || to.Epoch != from.Epoch+1 || !slices.Equal(to.First, from.First) {
		return malformed("the proposal cannot follow the members")
	}
	return checkMembers(to)
}
