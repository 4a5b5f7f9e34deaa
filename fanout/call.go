package fanout

import (
	"cmp"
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
	// Need is the number of successes to wait for or, with Zone, of zones. Zero means a majority.
	Need int

	// Zone, if set, groups the peers by a label, such as their zone, data center or partition. Need then counts the zones
	// among the peers of the call. Peers with the empty label form one zone.
	Zone func(P) string

	// PerZone returns how many successes a zone with that many peers needs, from 1 to all. Nil means all. It requires Zone.
	PerZone func(peers int) int

	// Quorum replaces Need and Zone, for weights, joint quorums and [waitlist.Answered]. Its members must be exactly the
	// peers of the call, by their ids in this group's [Group.Roster]. Ids from another roster may silently stand for the
	// wrong peers, so groups that share a quorum must come from [NewWithRoster].
	Quorum waitlist.Quorum

	// Equal, if set, requires a quorum of equal values. It must be an equivalence relation. A call makes one comparison
	// at a time, and none once it has succeeded. Equal cannot be combined with Answered.
	Equal func(a, b T) bool

	// Adaptive calls the fewest peers that can meet the quorum, and more if one fails, disagrees or is late. It is for
	// reads, usually with CancelUnused. A group learns one hedge delay, so give each kind of read its own group.
	//
	// Peers are called in the order given, except that slow and failing ones go last. They are still called if the quorum
	// needs them. Now and then a call probes a peer that it could do without, so one that has recovered gets its traffic
	// back. An error of a class above 0 neither counts against a peer nor makes it look fast.
	//
	// A peer that fails is replaced at once. Hedges for late peers are limited, so they cannot sustain an overload of
	// replicas that have some capacity to spare.
	//
	// A group recovers from any hangs and failures: once a quorum of its peers has been healthy and idle for a minute, every
	// call succeeds, provided that its caller waits long enough for the hedges. Long enough is about 10 times the median
	// latency of the latest calls that succeeded, and more if several peers hang.
	//
	// Give ctx a deadline if you can, so that the call knows how much time it has for hedges. A caller that cancels ctx
	// instead must wait just as long, and at least 2 seconds. If peers responded slowly during the outage, that caller must
	// also wait 10 times as long as those responses took, however long ago that was.
	//
	// If Hedge is set too, it is the delay until the group has learned one, and it must not be Forever. Adaptive follows the
	// group's Clock, and uses no randomness or background work. It forgets peers that calls no longer name.
	Adaptive bool

	// Hedge, if positive, makes the call start with only some of the peers, and call more of them each time this delay
	// elapses. Prefer Adaptive: once an overload makes calls slower than Hedge, all of them hedge, and that extra load can
	// keep the cluster from recovering.
	//
	// The call starts with the peers in the order given, up to the first with which they can meet the quorum. With Zone, it
	// takes the zones in the order of their first peers, and calls only as many peers of each as it needs.
	//
	// A hedge calls the next peer, or the next whole zone. If the quorum has several parts, as a joint quorum does, it does
	// so for each part that is still waiting. Interleave the peers of those parts, so that the call starts with few.
	//
	// The call does not wait for the delay if a peer fails, or if the peers that it has called can no longer meet the quorum,
	// as after a disagreement. Once a zone has failed, its other peers are called only if the quorum is lost.
	//
	// With [waitlist.Forever], only a failure or a disagreement adds peers. Under Answered a failure counts as a response, so
	// no other peer is called in its place.
	Hedge time.Duration

	// Linger, if positive, is how long a call that has met its quorum goes on waiting for the other peers. It is for locks,
	// and for reads that want every replica but can do with a quorum. The call then returns every success or, with Equal,
	// those that agree with the quorum. All are Used. Under [waitlist.Answered] they include failures.
	//
	// A call that lingers cannot fail: the end of ctx, the Timeout, Close or a [waitlist.Fatal] error only ends the wait. In
	// the group's list it has ended already, and is Settling. A lost quorum still fails at once, and CancelUnused leaves a
	// failed zone running. Linger may be [waitlist.Forever], and cannot be combined with Hedge or Adaptive.
	//
	// Keep Linger short, since neither Capacity nor MaxStragglers counts a call while it lingers.
	Linger time.Duration

	// CancelUnused cancels an RPC when the call ends, its zone fails or its peer goes down. Set it for reads. The error that
	// the RPC then returns is not counted. RPCs also get the deadline of ctx, if that is earlier than their own. If ctx is
	// canceled, they get its cause.
	//
	// A zone is canceled once the errors of one class have failed it. What its other RPCs return is ignored. So with
	// errors of mixed classes, the call may wait for the other zones before it fails.
	//
	// On HTTP/1.1, canceling an RPC closes its connection. So use CancelUnused with Adaptive, or over HTTP/2.
	CancelUnused bool

	// Classify sorts the errors of rpc into classes, such as 0 for outages and 1 for conflicts. If one class alone defeats
	// the quorum, the call's error is of that class. Nil puts all in class 0. Set [Config].PreferOutage with it.
	//
	// Return "not found" from rpc as a value, not as an error: a replica that lacks a key has responded, and must count
	// toward the quorum. Classify may run concurrently, and after the call has returned.
	Classify func(error) waitlist.Class

	// Settled is called exactly once, after the last RPC has returned. It is the place to write hints and repair replicas.
	// all is in the order of the peers. It has what each rpc returned, and a reply for each peer that was not called because
	// it was down or busy. err is the call's error. A write may reach its quorum after the caller has left, so count the
	// replies rather than rely on err.
	//
	// Settled may block without delaying any call, but neither Capacity nor MaxStragglers bounds how many do. It may recycle
	// the request's buffers once the transport is done with them too. net/http may read a request body until it closes it.
	//
	// Settled may run concurrently with the caller, and shares the values with it. If nothing was sent, it gets no replies
	// and runs on the caller's goroutine before the call returns.
	Settled func(all []Reply[P, T], err error)
}

// Call calls rpc at most once for each peer, each on its own goroutine, and returns when a quorum has succeeded. The
// replies are those that make the quorum (but see Linger), in order of arrival. Under [waitlist.Answered] they include
// failures. Call keeps neither peers nor the slice that it returns.
//
// The call also ends with ctx, at the group's Timeout, at a [waitlist.Fatal] error, or when the quorum is lost. It then
// returns an [*Error] and all replies so far, including failures.
//
// The quorum is lost as soon as the failures of one class defeat it. The last of them is the cause. If no class does, Call
// first waits for all peers that have a vote. If enough of them succeeded, but with unequal values, the cause is
// [ErrDisagree]. Otherwise it is the last failure, or the one that [Config].PreferOutage picks.
//
// Nothing is sent if the input is invalid ([waitlist.ErrInvalidQuorum], [waitlist.ErrInvalidOption]), ctx has ended, the
// group is closed or full, or skipped peers decide the quorum.
func Call[P comparable, T any](ctx context.Context, g *Group[P], peers []P,
	rpc func(context.Context, P) (T, error), opts Options[P, T]) ([]Reply[P, T], error) {
	c := newCall[P, T](len(peers))
	c.rpc, c.quorum = rpc, opts.Quorum
	c.init(ctx, g, c)
	c.classify, c.cancelUnused, c.adaptive = opts.Classify, opts.CancelUnused, opts.Adaptive
	c.linger.period = opts.Linger
	if settled := opts.Settled; settled != nil {
		c.settled = func(err error) { settled(c.allReplies(), err) }
	}
	if opts.Equal != nil {
		c.agreement = &agreement[T]{equal: opts.Equal, turn: make(chan struct{}, 1)}
	}
	if err := c.send(peers, &opts); err != nil {
		return nil, c.settleUnsent(err)
	}
	err := c.wait()
	if c.linger.begun && c.agreement != nil { // Equal may still be reading a value that the caller is about to get
		c.agreement.takeTurn()
		c.agreement.endTurn()
	}
	replies := c.replies()
	c.dropValues()
	return replies, err
}

// call is the policy of a Call.
type call[P comparable, T any] struct {
	flight[P, T]
	rpc    func(context.Context, P) (T, error)
	quorum waitlist.Quorum

	// Guarded by mu.
	ballot    ballot
	voteSpace [1]uint64 // up to 64 members
	spares    *spares   // nil if all peers are called at once
}

const usualReplicas = 3

// newCall returns a call to n peers, in one allocation for the usual replication factor.
func newCall[P comparable, T any](n int) *call[P, T] {
	if n != usualReplicas {
		return &call[P, T]{flight: flight[P, T]{peers: make([]peer[P, T], n)}}
	}
	block := new(struct {
		call[P, T]
		space [usualReplicas]peer[P, T]
	})
	block.peers = block.space[:]
	return &block.call
}

func (c *call[P, T]) send(peers []P, opts *Options[P, T]) *Error {
	zones := zoning[P]{opts.Zone, opts.PerZone}
	rule, err := c.validate(opts)
	if err = cmp.Or(err, zones.validate()); err != nil {
		return err
	}
	ids, zoneOf := make([]uint64, 0, 32), zones.number(make([]int32, 0, 32), peers)
	for i, name := range peers {
		ids = append(ids, c.group.enroll(name))
		c.peers[i].name, c.peers[i].id = name, ids[i]
	}
	for i, name := range peers { // the rule finds repeated ids, but a name that Prune has just forgotten may have two
		if id, _ := c.group.roster.Lookup(name); uint64(id) != ids[i] && slices.Contains(peers[i+1:], name) {
			return repeatedPeer(name)
		}
	}
	if rule == nil || len(peers) == 0 {
		if rule, err = zones.rule(opts.Need, peers, ids, zoneOf); err != nil {
			return err
		}
	}
	c.ballot.votes = c.voteSpace[:]
	c.ballot.reset(rule)
	if err := cmp.Or(c.findMembers(rule), c.admit()); err != nil {
		return err
	}
	if err := c.skipUnavailable(); err != nil {
		return err
	}
	var spare set
	if opts.Hedge > 0 || opts.Adaptive {
		spare = c.holdBack(opts.Hedge, zoneOf)
	}
	return c.start(rule, spare)
}

// validate checks the options, and returns the rule of Quorum if that is set.
func (c *call[P, T]) validate(opts *Options[P, T]) (*threshold.Rule, *Error) {
	rule, ruleErr := seam.Rule(&c.quorum)
	switch {
	case c.rpc == nil:
		return nil, invalidOption("rpc is nil")
	case opts.Linger < 0:
		return nil, invalidOption("Linger is negative: " + opts.Linger.String())
	case opts.Linger > 0 && (opts.Hedge > 0 || opts.Adaptive):
		return nil, invalidOption("Linger cannot be combined with Hedge or Adaptive")
	case ruleErr != nil:
		return nil, newError(0, ruleErr)
	case rule != nil && opts.Need != 0:
		return nil, invalidOption("Need cannot be combined with Quorum")
	case rule != nil && opts.Zone != nil:
		return nil, invalidOption("Zone cannot be combined with Quorum")
	case rule != nil && rule.Answered && opts.Equal != nil:
		return nil, invalidOption("Equal cannot be combined with an Answered quorum")
	}
	return rule, validateHedge(opts.Hedge, opts.Adaptive)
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

func (c *call[P, T]) invoke(ctx context.Context, p *peer[P, T]) (T, error) {
	return c.rpc(ctx, p.name)
}

func (c *call[P, T]) inspect(value *T) {
	if c.agreement != nil {
		c.agreement.place(*value)
	}
}

func (c *call[P, T]) observeItems(*T) itemResults { return itemResults{} }

func (c *call[P, T]) judgeLocked(p *peer[P, T]) (done bool, err *Error) {
	if p.class == waitlist.Fatal {
		return true, fatal(p.failure)
	}
	b := &c.ballot
	if s := c.spares; s != nil {
		s.awaited.drop(p.member)
		s.spare.drop(p.member)
	}
	if p.status == succeeded || b.rule.Answered {
		faction := noFaction
		if c.agreement != nil {
			faction = c.agreement.faction
		}
		if met := b.vote(p.member, faction); met || b.failures == nil && len(b.factions) <= 1 {
			return met, nil
		}
	}
	if c.linger.begun {
		return false, nil
	}
	err = c.handleSetbackLocked(p)
	return err != nil, err
}

// handleSetbackLocked takes in a response once a peer has failed or disagreed. It returns an error if the quorum is
// lost, and otherwise cancels and starts RPCs as needed.
func (c *call[P, T]) handleSetbackLocked(p *peer[P, T]) *Error {
	if p.status == excused {
		c.ballot.excuse(p.member)
	} else if p.failure != nil {
		c.ballot.fail(threshold.Failure{Member: int(p.member), Class: int8(p.class), Reason: p.failure})
	}
	if loss, lost := c.ballot.lost(); lost {
		return c.ballot.errorOf(loss, c.group.preferOutage)
	}
	if started := c.key != 0; started && p.failure != nil {
		c.cancelFailedZonesLocked(p.class)
	}
	if c.spares != nil {
		c.replaceLocked(p)
	}
	return nil
}

func (c *call[P, T]) cancelFailedZonesLocked(class waitlist.Class) {
	if !c.cancelUnused || c.linger.period > 0 || c.ballot.failures == nil {
		return
	}
	unused := c.ballot.unused(int8(class))
	for i := range c.peers {
		if p := &c.peers[i]; p.rpc == running && unused.has(p.member) {
			p.cancelLocked(context.Canceled)
		}
	}
}

func (c *call[P, T]) startedLocked() {
	c.cancelFailedZonesLocked(0)
	if c.spares != nil && c.spares.spare.len() > 0 {
		c.armHedgeLocked(0)
	}
}

func (c *call[P, T]) endedLocked() {
	if b := &c.ballot; c.err == nil {
		if b.votes = b.winners; c.linger.period == 0 {
			b.rule.KeepContributors(b.votes)
		}
		for i := range c.peers {
			c.peers[i].used = b.votes.has(c.peers[i].member)
		}
	}
}
