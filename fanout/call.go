package fanout

import (
	"context"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Options configure a [Call]. The zero value calls all peers and waits for a majority.
type Options[P comparable, T any] struct {
	// Need is the number of successes to wait for. Zero means a majority of the peers.
	Need int

	// Quorum replaces Need, for zones, weights, joint quorums and [waitlist.Answered]. Its members must be exactly the
	// peers of the call, by their ids in [Group.Roster].
	Quorum waitlist.Quorum

	// Equal, if set, requires a quorum of equal values. It must be an equivalence relation. A call makes one comparison
	// at a time, and none once it has succeeded. Equal cannot be combined with Answered.
	Equal func(a, b T) bool

	// Hedge, if positive, starts with the shortest prefix of the peers that can meet the quorum. Each time Hedge
	// elapses, and each time a called peer that could still contribute fails, the next peers are called until they add
	// a way to meet the quorum: one replica, or one whole zone. More are also called as soon as those called cannot
	// meet it, as after a disagreement. The rest of a failed zone is passed over unless the quorum is lost.
	//
	// With [waitlist.Forever], time alone calls nobody. Under Answered a failure is a response, and is not replaced.
	Hedge time.Duration

	// CancelUnused cancels an RPC when the call ends, its zone fails or its peer goes down, and does not count the error
	// that follows. RPCs also get the deadline of ctx, if that is earlier than their own. Set it for reads.
	CancelUnused bool

	// Classify sorts the errors of rpc into classes, such as 0 for outages and 1 for conflicts, so that the call's error
	// is of the class that defeats the quorum, if one does. Nil puts all in class 0. It may run concurrently.
	Classify func(error) waitlist.Class

	// Settled is called exactly once, with the call's error, after the last RPC has returned. It is the place to write
	// hints, repair replicas, close unused values and recycle the request's buffers. all has what each rpc returned, and
	// a reply for each peer that was down or busy and so not called, in the order of the peers.
	//
	// Settled may block without delaying any call. It may run concurrently with the caller, and shares the values with
	// it. If nothing was sent, it gets no replies and runs on the caller's goroutine before the call returns.
	Settled func(all []Reply[P, T], err error)
}

// Call calls rpc at most once for each peer, each on its own goroutine, and returns when a quorum has succeeded. The
// replies are those that make the quorum, in order of arrival. Under [waitlist.Answered] they include failures. Call keeps
// neither peers nor the slice that it returns.
//
// The call also ends with ctx, at the group's Timeout, at a [waitlist.Fatal] error, or when the quorum is lost. It then
// returns an [*Error] and all replies so far, including failures.
//
// The quorum is lost as soon as the failures of one class defeat it, and the last of them is the cause. Otherwise Call
// hears all peers first. The cause is then [ErrDisagree] if only Equal stood in the way, and else the last failure.
//
// Nothing is sent if the input is invalid ([waitlist.ErrInvalidQuorum], [waitlist.ErrInvalidOption]), ctx has ended, the
// group is closed or full, or skipped peers decide the quorum.
func Call[P comparable, T any](ctx context.Context, g *Group[P], peers []P,
	rpc func(context.Context, P) (T, error), opts Options[P, T]) ([]Reply[P, T], error) {
	c := &call[P, T]{rpc: rpc, quorum: opts.Quorum, hedge: opts.Hedge}
	c.group, c.policy, c.scope.caller = g, c, ctx
	c.classify, c.settled, c.cancelUnused = opts.Classify, opts.Settled, opts.CancelUnused
	if opts.Equal != nil {
		c.agreement = &agreement[T]{equal: opts.Equal, turn: make(chan struct{}, 1)}
	}
	if err := c.send(peers, opts.Need); err != nil {
		return nil, c.settleUnsent(err)
	}
	err := c.wait()
	return c.replies(), err
}

// call is the policy of a Call.
type call[P comparable, T any] struct {
	flight[P, T]
	rpc    func(context.Context, P) (T, error)
	quorum waitlist.Quorum
	hedge  time.Duration

	// Guarded by mu.
	ballot     ballot
	hedgeTimer waitlist.Timer
}

func (c *call[P, T]) send(peers []P, need int) *Error {
	if err := c.prepare(peers, need); err != nil {
		return err
	}
	if err := c.admit(); err != nil {
		return err
	}
	if err := c.skipUnavailable(); err != nil {
		return err
	}
	var spare set
	if c.hedge > 0 {
		spare = c.holdBack()
	}
	return c.start(c.ballot.rule, spare)
}

// prepare validates the input, and sets up the peers and the ballot.
func (c *call[P, T]) prepare(peers []P, need int) *Error {
	rule, ruleErr := seam.Rule(&c.quorum)
	switch {
	case c.rpc == nil:
		return invalidOption("rpc is nil")
	case c.hedge < 0:
		return invalidOption("Hedge is negative: " + c.hedge.String())
	case ruleErr != nil:
		return newError(0, ruleErr)
	case rule != nil && need != 0:
		return invalidOption("Need cannot be combined with Quorum")
	case rule != nil && rule.Answered && c.agreement != nil:
		return invalidOption("Equal cannot be combined with an Answered quorum")
	}
	need, err := resolveNeed(need, len(peers))
	if err != nil {
		return err
	}
	c.peers = make([]peer[P, T], len(peers))
	ids := make([]uint64, 0, 32)
	for i, name := range peers {
		ids = append(ids, uint64(c.group.roster.ID(name)))
		c.peers[i].name, c.peers[i].id = name, ids[i]
	}
	if rule == nil {
		rule = countRule(need, ids)
	}
	if rule == nil { // findMembers names the peer that is repeated
		slices.Sort(ids)
		rule = countRule(1, slices.Compact(ids))
	}
	c.ballot.init(rule)
	return c.findMembers(rule)
}

// findMembers matches the peers one to one with the members of rule.
func (c *call[P, T]) findMembers(rule *threshold.Rule) *Error {
	found := c.ballot.newSet()
	for i := range c.peers {
		p := &c.peers[i]
		p.member = int32(rule.Index(p.id))
		if p.member < 0 {
			return invalidQuorum("peer %s is not a member of Quorum", safetext.Name(p.name))
		}
		if found.has(p.member) {
			return repeatedPeer(p.name)
		}
		found.put(p.member)
	}
	for member, id := range rule.Members {
		if found.has(int32(member)) {
			continue
		}
		if name, ok := c.group.roster.Name(waitlist.PeerID(id)); ok {
			return invalidQuorum("member %s of Quorum is not among the peers", safetext.Name(name))
		}
		return invalidQuorum("member %d of Quorum is not in the group's roster", id)
	}
	return nil
}

func (c *call[P, T]) invoke(ctx context.Context, i int) (T, error) {
	return c.rpc(ctx, c.peers[i].name)
}

func (c *call[P, T]) judgeLocked(i int) (done bool, err *Error) {
	p, b := &c.peers[i], &c.ballot
	b.unheard--
	if p.status == succeeded || b.rule.Answered {
		faction := noFaction
		if c.agreement != nil {
			faction = c.agreement.faction
		}
		if b.vote(p.member, faction) {
			return true, nil
		}
		if p.status == succeeded && b.failures == nil && len(b.factions) <= 1 {
			return false, nil
		}
	}
	err = c.handleSetbackLocked(p)
	return err != nil, err
}

// handleSetbackLocked takes in a response once a peer has failed or disagreed. It returns an error if the quorum is
// lost, and otherwise cancels and starts RPCs as needed.
func (c *call[P, T]) handleSetbackLocked(p *peer[P, T]) *Error {
	b := &c.ballot
	before := len(b.failures)
	if p.failure != nil && !b.rule.Answered {
		b.failures = append(b.failures, threshold.Failure{Member: int(p.member), Class: int8(p.class), Reason: p.failure})
	}
	if cause := b.lost(); cause != nil {
		return unreachable(cause)
	}
	if started := c.key != 0; !started || !c.cancelUnused && c.hedge == 0 {
		return nil
	}
	var doomed set
	if len(b.failures) > before {
		doomed = b.doomed(before)
	}
	if c.cancelUnused {
		p.ctx.cancel(context.Canceled) // still running if the peer went down
		c.cancelLocked(doomed)
	}
	if c.hedge > 0 {
		c.callSparesLocked(!p.spare && doomed.has(p.member))
	}
	return nil
}

// cancelLocked cancels the RPCs to some members.
func (c *call[P, T]) cancelLocked(members set) {
	for i := range c.peers {
		if p := &c.peers[i]; !p.spare && members.has(p.member) {
			p.ctx.cancel(context.Canceled)
		}
	}
}

func (c *call[P, T]) startedLocked() {
	if c.cancelUnused && c.ballot.failures != nil {
		c.cancelLocked(c.ballot.doomed(0))
	}
	c.armHedgeLocked()
}

func (c *call[P, T]) endedLocked() {
	if c.err == nil {
		c.ballot.rule.KeepContributors(c.ballot.votes)
		for i := range c.peers {
			c.peers[i].used = c.ballot.votes.has(c.peers[i].member)
		}
	}
	if c.hedgeTimer != nil {
		c.hedgeTimer.Stop()
	}
}
