package waitlist

import (
	"maps"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// PeerID identifies a peer, such as a replica, a shard or a worker. Any value is valid, including
// 0.
//
// A [Roster] assigns ids to peers whose names are of another type. Each roster counts from 1, so do
// not mix ids from different rosters.
type PeerID uint64

// Quorum says which sets of peers are enough for a request to succeed. Build a Quorum with
// [Majority], [All], [AtLeast] or [Weighted], and combine quorums with [AllOf] or [AtLeastOf]. A
// peer may be in several parts of a combined quorum, and counts in each part.
//
// A Quorum is immutable, so you can build it once and share it. It does not keep the slices or maps
// from which it was built. Quorums cannot be compared with ==.
//
// Lists reject an invalid quorum, and [Quorum.Err] says what is wrong with it. A quorum is invalid
// if it:
//
//   - is the zero value, or names no peer and is not [External];
//   - repeats a peer;
//   - needs no response, or can never be met;
//   - has a part that is invalid, [External] or [Answered].
type Quorum struct {
	// A threshold tree: each leaf is a peer, and each node needs some number or weight of its
	// children. That covers weighted voting (Gifford 1979), joint consensus (Ongaro 2014) and
	// hierarchical quorums (Kumar 1991).
	_    [0]func()       // forbids ==, since equal quorums may have different pointers
	rule *threshold.Rule // nil: the rule is invalid, or plan builds it at the first use
	plan *plan           // nil if there is a rule; both are nil in the zero value
}

// Verdict is what the responses so far mean for a quorum.
type Verdict uint8

const (
	Undecided   Verdict = 1 + iota // more responses may still decide either way
	Reached                        // the peers that have acked meet the quorum
	Unreachable                    // not met even if every peer that has not nacked acks
)

// Majority returns a quorum that is met when more than half of the peers have acked. Its arguments
// are the peers themselves, not their number: Majority(3) needs the ack of peer 3 alone.
func Majority(peers ...PeerID) Quorum { return AtLeast(len(peers)/2+1, peers...) }

// All returns a quorum that is met when every one of the peers has acked.
func All(peers ...PeerID) Quorum { return AtLeast(len(peers), peers...) }

// AtLeast returns a quorum that is met when any n of the peers have acked.
func AtLeast(n int, peers ...PeerID) Quorum {
	if rule := threshold.SmallCount(n, peers); rule != nil {
		return Quorum{rule: rule}
	}
	members := make([]uint64, len(peers)) // the caller may reuse its slice
	for i, p := range peers {
		members[i] = uint64(p)
	}
	return built(threshold.Count(n, members))
}

// Weighted returns a quorum that is met when the peers that have acked hold at least need votes in
// total. A peer with 0 votes appears in the tally. It does not affect the result, except that its
// [Fatal] nack fails the request. The sum of all votes must fit in a uint64.
func Weighted(need uint64, votes map[PeerID]uint64) Quorum {
	members, weights := make([]uint64, len(votes)), make([]uint64, len(votes))
	for i, p := range slices.Sorted(maps.Keys(votes)) {
		members[i], weights[i] = uint64(p), votes[p]
	}
	return built(threshold.Weigh(need, members, weights))
}

// AllOf returns a quorum that is met when every part is met, as in Raft's joint consensus or
// Cassandra's EACH_QUORUM.
func AllOf(parts ...Quorum) Quorum { return AtLeastOf(len(parts), parts...) }

// AtLeastOf returns a quorum that is met when any n of the parts are met, such as two of three
// zones.
func AtLeastOf(n int, parts ...Quorum) Quorum {
	if len(parts) <= threshold.FewParts {
		var rules [threshold.FewParts]*threshold.Rule
		for i, q := range parts {
			rules[i] = q.rule
		}
		if rule := threshold.SmallJoin(n, rules[:len(parts)]); rule != nil {
			return Quorum{rule: rule}
		}
	}
	trees := make([]*threshold.Tree, len(parts))
	for i, q := range parts {
		trees[i] = q.tree()
	}
	return planned(threshold.Join(n, trees))
}

// Answered returns a quorum that is met when the peers that have responded meet q, whether they
// acked or nacked. Use Answered to scatter a request and gather the responses. The quorum is never
// [Unreachable], and its commit index is the same as that of q.
//
// An Add is still rejected with [ErrUnreachable] if the members that are down meet q by themselves.
func Answered(q Quorum) Quorum { return planned(threshold.Answered(q.tree())) }

// External returns a quorum without members, for a request that no peer decides. End such a request
// yourself, for example with [WaitingList.Complete].
func External() Quorum { return external }

var external = built(threshold.External())

// Err returns nil if the quorum is valid, or else an error that matches [ErrInvalidQuorum] and says
// what is wrong.
func (q Quorum) Err() error {
	if q.rule != nil {
		return nil
	}
	if f := q.tree().Fault(); f != nil {
		return faultError{f}
	}
	return nil
}

// Members returns the peers that the quorum names, sorted, in a new slice. An invalid quorum has
// none.
func (q Quorum) Members() []PeerID {
	r, err := q.compiled()
	if err != nil || r.External {
		return nil
	}
	members := make([]PeerID, len(r.Members))
	for i, m := range r.Members {
		members[i] = PeerID(m)
	}
	return members
}

// Verdict returns the state of the quorum, given the peers that have acked and the peers that have
// nacked. A peer that is in both slices counts as having acked. Peers that are not members are
// ignored.
//
// An invalid quorum is always [Unreachable], and an [External] quorum is always [Undecided].
func (q Quorum) Verdict(acked, refused []PeerID) Verdict {
	r, err := q.compiled()
	if err != nil {
		return Unreachable
	}
	var one, other [1]uint64
	yes, no := one[:], other[:]
	if n := r.Words(); n > 1 {
		yes, no = make([]uint64, n), make([]uint64, n)
	}
	putPeers(r, yes, acked)
	putPeers(r, no, refused)
	for i := range no {
		no[i] &^= yes[i]
	}
	switch {
	case r.Met(yes, no):
		return Reached
	case r.Lost(no):
		return Unreachable
	}
	return Undecided
}

// putPeers adds to set each of the peers that is a member of r.
func putPeers(r *threshold.Rule, set []uint64, peers []PeerID) {
	for _, p := range peers {
		if i := r.Index(uint64(p)); i >= 0 {
			threshold.Put(set, i)
		}
	}
}

// CommittedIndex returns the largest index that a quorum of the members holds. It returns 0 if the
// quorum is invalid or [External].
//
// The match function returns the index up to which a member holds every entry. CommittedIndex calls
// match once for each member, in ascending order of id.
func (q Quorum) CommittedIndex(match func(PeerID) uint64) uint64 {
	r, err := q.compiled()
	if err != nil {
		return 0
	}
	var buf [64]uint64
	held := buf[:]
	if len(r.Members) > len(buf) {
		held = make([]uint64, len(r.Members))
	}
	for i, p := range r.Members {
		held[i] = match(PeerID(p))
	}
	return r.Committed(held[:len(r.Members)])
}

// String describes the quorum on one line, such as "2 of {1 2 3}" or "all of (2 of {1 2 3}, 1 of
// {4})". The line is at most about a megabyte long.
func (q Quorum) String() string { return q.tree().String() }

// plan is a rule that is built when it is first used. A rule that is only used as a part of other
// rules is never built, so the cost of a deeply nested quorum depends only on its members.
type plan struct {
	tree *threshold.Tree // valid or not
	once sync.Once
	rule *threshold.Rule // set through once, if the tree is valid
}

func planned(t *threshold.Tree) Quorum { return Quorum{plan: &plan{tree: t}} }

func built(t *threshold.Tree) Quorum {
	if t.Fault() != nil {
		return planned(t)
	}
	return Quorum{rule: threshold.Build(t)}
}

// compiled returns the rule ready for use, or the error that Err returns.
func (q Quorum) compiled() (*threshold.Rule, error) {
	if q.rule != nil {
		return q.rule, nil
	}
	return q.build()
}

func (q Quorum) build() (*threshold.Rule, error) {
	if err := q.Err(); err != nil {
		return nil, err
	}
	p := q.plan
	p.once.Do(func() { p.rule = threshold.Build(p.tree) })
	return p.rule, nil
}

// tree returns the tree from which the rule is built, nil for the zero value.
func (q Quorum) tree() *threshold.Tree {
	switch {
	case q.rule != nil:
		return q.rule.Tree()
	case q.plan != nil:
		return q.plan.tree
	}
	return nil
}

// faultError is the reason why a rule is invalid, as an error that matches ErrInvalidQuorum.
type faultError struct{ fault *threshold.Fault }

func (e faultError) Error() string { return ErrInvalidQuorum.Error() + ": " + e.fault.String() }
func (e faultError) Unwrap() error { return ErrInvalidQuorum }
