package waitlist

import (
	"maps"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// PeerID names a peer: a replica, a shard, a worker. Any value serves, 0 included.
// [Roster] gives ids to peers that have names of another type. Each roster counts from 1, so do not mix the ids of two.
type PeerID uint64

// Quorum says which peers are enough. Build one with [Majority], [All], [AtLeast] or [Weighted], and nest them with
// [AllOf] or [AtLeastOf]. A peer may be in several parts, and counts in each.
//
// A quorum is invalid if it is the zero value, names nobody, repeats a peer, needs nothing, can never be met, or has a
// part that is invalid, [External] or [Answered]. Lists reject it, and [Quorum.Err] says why.
//
// A Quorum is immutable, so build it once and share it. It keeps none of its caller's slices or maps, and cannot be
// compared with ==.
type Quorum struct {
	// A threshold tree: each leaf is a peer, and each node needs some number or weight of its children. That covers
	// weighted voting (Gifford 1979), joint consensus (Ongaro 2014) and hierarchical quorums (Kumar 1991).
	_    [0]func()       // two equal rules may be built apart, so == does not compile
	rule *threshold.Rule // nil: the rule is invalid, or plan builds it at the first use
	plan *plan           // nil if there is a rule; both are nil in the zero value
}

// Verdict is what the responses so far mean for a quorum.
type Verdict uint8

const (
	Undecided   Verdict = 1 + iota // more responses may still decide either way
	Reached                        // those that acked are enough
	Unreachable                    // not enough, even if all that have not nacked ack
)

// Majority is met by more than half of the peers.
func Majority(peers ...PeerID) Quorum { return AtLeast(len(peers)/2+1, peers...) }

// All is met when every one of the peers has acked.
func All(peers ...PeerID) Quorum { return AtLeast(len(peers), peers...) }

// AtLeast is met by any n of the peers.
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

// Weighted is met by peers that have at least need votes together. A peer without votes decides nothing, but is in the
// tally. The sum of all votes must fit a uint64.
func Weighted(need uint64, votes map[PeerID]uint64) Quorum {
	members, weights := make([]uint64, len(votes)), make([]uint64, len(votes))
	for i, p := range slices.Sorted(maps.Keys(votes)) {
		members[i], weights[i] = uint64(p), votes[p]
	}
	return built(threshold.Weigh(need, members, weights))
}

// AllOf is met when every part is, as in Raft's joint consensus or Cassandra's EACH_QUORUM.
func AllOf(parts ...Quorum) Quorum { return AtLeastOf(len(parts), parts...) }

// AtLeastOf is met when any n of the parts are, such as two of three zones.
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

// Answered is met when the peers that have responded, with an ack or a nack, meet q. Use it to scatter and gather. It
// is never [Unreachable]. Its commit index is that of q.
func Answered(q Quorum) Quorum { return planned(threshold.Answered(q.tree())) }

// External is the quorum of a request that no peer decides. End it yourself, as with [WaitingList.Complete]. It has no
// members.
func External() Quorum { return external }

var external = built(threshold.External())

// Err returns nil if the quorum is valid, or else an error that matches [ErrInvalidQuorum] and says what is wrong.
func (q Quorum) Err() error {
	if q.rule != nil {
		return nil
	}
	if f := q.tree().Fault(); f != nil {
		return faultError{f}
	}
	return nil
}

// Members returns the peers that the quorum names, sorted, in a new slice. An invalid quorum has none.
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

// Verdict tells what these acks and nacks mean. A peer in both lists has acked, and other peers are ignored. An invalid
// quorum is [Unreachable], an external one [Undecided].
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
	enter(r, yes, acked)
	enter(r, no, refused)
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

// enter adds those of the peers that are members to set.
func enter(r *threshold.Rule, set []uint64, peers []PeerID) {
	for _, p := range peers {
		if i := r.Index(uint64(p)); i >= 0 {
			threshold.Put(set, i)
		}
	}
}

// CommittedIndex returns the largest index that a quorum of members holds, or 0 if the quorum is invalid or external.
// match returns the index up to which a member holds everything. It is called once for each member, in ascending order.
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

// String returns one line of at most about a megabyte, such as "2 of {1 2 3}" or "all of (2 of {1 2 3}, 1 of {4})".
func (q Quorum) String() string { return q.tree().String() }

// plan is a rule that is built when it is first used. A rule that is only a part of others is never built
// itself, so deep nesting costs no more than the members.
type plan struct {
	tree *threshold.Tree // valid or not
	once sync.Once
	rule *threshold.Rule // written by once, which a valid tree passes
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
