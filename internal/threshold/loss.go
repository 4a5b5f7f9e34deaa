package threshold

import "slices"

// Failure is the failure of one member. Classes from 0 up are families of errors; negative ones are
// inconclusive.
type Failure struct {
	Member int
	Class  int8
	Reason error
}

// Loss says why a quorum is lost. Last and Cause are zero if no member with a vote has failed.
type Loss struct {
	Defeated bool    // the failures of one class suffice
	Last     Failure // the last failure of such a class, or else the last of all
	Cause    Failure // the last failure of such a class, or else the last of the lowest class

	BlamesRequest bool // the quorum would be lost even if no member had an outage
}

// Judge reports whether a quorum that has not been met is lost, and why. The lists and package
// fanout all decide it here.
//
// The quorum is lost when the failures of one class alone make it unreachable, or when no member
// with a vote has yet to respond. Members without a vote do not affect the result.
//
// failures are in order of arrival, with at most one for each member. heard is the set of the other
// members from which no further response will come. It may be nil.
func (r *Rule) Judge(heard []uint64, failures []Failure) (loss Loss, lost bool) {
	var space [2 * fewWords]uint64
	both := slices.Grow(space[:0], 2*r.Words())[:2*r.Words()]
	voters, set := both[:r.Words()], both[r.Words():]
	defeats := func(counts func(class int8) bool) bool {
		clear(set)
		for _, f := range failures {
			if counts(f.Class) {
				Put(set, f.Member)
			}
		}
		return r.Lost(set)
	}

	r.Voters(voters)
	var tried [2]uint64 // a set of classes
	for _, f := range slices.Backward(failures) {
		if !Has(voters, f.Member) {
			continue
		}
		Drop(voters, f.Member)
		if loss.Last.Reason == nil {
			loss.Last, loss.Cause = f, f
		} else if f.Class < loss.Cause.Class {
			loss.Cause = f
		}
		if f.Class < 0 || Has(tried[:], int(f.Class)) {
			continue
		}
		Put(tried[:], int(f.Class))
		if defeats(func(class int8) bool { return class == f.Class }) {
			return Loss{Defeated: true, Last: f, Cause: f, BlamesRequest: f.Class > 0}, true
		}
	}
	for i, unheard := range voters {
		if heard != nil {
			unheard &^= heard[i]
		}
		if unheard != 0 {
			return Loss{}, false
		}
	}
	loss.BlamesRequest = loss.Cause.Reason == nil || loss.Cause.Class > 0 || defeats(func(class int8) bool { return class > 0 })
	return loss, true
}

// Voters fills set with the members that have a vote. set must have [Rule.Words] words.
func (r *Rule) Voters(set []uint64) {
	for i := range set {
		set[i] = ^uint64(0)
	}
	if rest := len(r.Members) % wordBits; rest > 0 {
		set[len(set)-1] = 1<<rest - 1
	}
	r.KeepContributors(set)
}
