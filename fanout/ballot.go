package fanout

import (
	"slices"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// set is a set of members of a rule.
type set []uint64

func (s set) has(member int32) bool { return threshold.Has(s, int(member)) }
func (s set) put(member int32)      { threshold.Put(s, int(member)) }
func (s set) drop(member int32)     { threshold.Drop(s, int(member)) }

// ballot judges the responses to a Call. It is plain data: no locks, clocks or user code.
type ballot struct {
	rule     *threshold.Rule
	unheard  int
	votes    set                 // the members that have succeeded or, under Answered, responded
	failures []threshold.Failure // in order of arrival; none under Answered
	factions []set               // with Equal: votes, split by value
	space    [1]uint64           // for votes, up to 64 members
}

func (b *ballot) init(rule *threshold.Rule) {
	b.rule, b.unheard, b.votes = rule, len(rule.Members), b.space[:]
	if rule.Words() > 1 {
		b.votes = b.newSet()
	}
}

func (b *ballot) newSet() set { return make(set, b.rule.Words()) }

// noFaction is the faction of every vote in a call without Equal.
const noFaction = -1

// vote counts a member toward the quorum, and reports whether it is met. If so, only the votes of the faction remain.
func (b *ballot) vote(member int32, faction int) (met bool) {
	b.votes.put(member)
	if faction == noFaction {
		return b.rule.Met(b.votes, nil)
	}
	for len(b.factions) <= faction {
		b.factions = append(b.factions, b.newSet())
	}
	b.factions[faction].put(member)
	if met = b.rule.Met(b.factions[faction], nil); met {
		b.votes = b.factions[faction]
	}
	return met
}

// lost returns the cause if a ballot whose quorum is not met has nothing left to wait for.
func (b *ballot) lost() error {
	cause, defeated := b.rule.Defeat(b.failures)
	switch {
	case defeated:
		return cause
	case b.unheard > 0:
		return nil
	case b.rule.Met(b.votes, nil):
		return ErrDisagree
	}
	return cause
}

// viable returns the members that can contribute to the quorum despite these failures.
func (b *ballot) viable(failures []threshold.Failure) set {
	members := b.newSet()
	for member := range b.rule.Members {
		members.put(int32(member))
	}
	for _, f := range failures {
		members.drop(int32(f.Member))
	}
	b.rule.KeepContributors(members)
	return members
}

// doomed returns the members that could contribute until failures[from:]: those that failed, and the rest of their zones.
func (b *ballot) doomed(from int) set {
	members := b.viable(b.failures[:from])
	for i, word := range b.viable(b.failures) {
		members[i] &^= word
	}
	return members
}

// prospects reports whether the quorum is met if all awaited members vote alike, and if so whether one of the newcomers
// among them can be part of it.
func (b *ballot) prospects(awaited, newcomers set) (met, helped bool) {
	factions := b.factions
	if factions == nil {
		factions = []set{b.votes}
	}
	var space [1]uint64
	for _, faction := range factions {
		hoped := append(space[:0], faction...)
		for i := range hoped {
			hoped[i] |= awaited[i]
		}
		if !b.rule.Met(hoped, nil) {
			continue
		}
		met = true
		b.rule.KeepContributors(hoped)
		for i := range hoped {
			helped = helped || hoped[i]&newcomers[i] != 0
		}
	}
	return met, helped
}

// resolveNeed validates a number of successes, and replaces 0 by a majority.
func resolveNeed(need, peers int) (int, *Error) {
	switch {
	case peers == 0:
		return 0, invalidQuorum("no peers")
	case need < 0 || need > peers:
		return 0, invalidQuorum("need %d is out of range for %d peers", need, peers)
	case need == 0:
		return peers/2 + 1, nil
	}
	return need, nil
}

// countRule returns the rule that any need of the peers meet, or nil if one is repeated.
func countRule(need int, ids []uint64) *threshold.Rule {
	if rule := threshold.SmallCount(need, ids); rule != nil {
		return rule
	}
	if tree := threshold.Count(need, slices.Clone(ids)); tree.Fault() == nil {
		return threshold.Build(tree)
	}
	return nil
}
