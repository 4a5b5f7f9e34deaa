package fanout

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// spares chooses the peers that a hedged Call, or an item of a hedged Gather, uses next. Like
// ballot it is plain data.
//
// In its methods, hoped is the votes that the call would have if every RPC succeeded: the votes so
// far, the awaited members, and the spares that have been picked.
type spares struct {
	*ballot
	order   []adaptive.Candidate // by preference
	spare   set                  // not called, and available
	awaited set                  // called, and yet to respond
}

// groupZones sorts the order by zone, if there are zones. index returns a candidate's place in
// zoneOf.
func (s *spares) groupZones(zoneOf []int32, index func(adaptive.Candidate) int32) {
	if len(zoneOf) > 0 {
		slices.SortStableFunc(s.order, func(a, b adaptive.Candidate) int { return cmp.Compare(zoneOf[index(a)], zoneOf[index(b)]) })
	}
}

// first returns the members that the call starts with. They are the shortest prefix of the order
// that can meet the quorum. If fewest is set, the members of that prefix that the quorum does not
// need are left out.
//
// No member may have been called yet. The result shares its memory with s.awaited.
func (s *spares) first(fewest bool) set {
	s.awaited.putAll(s.votes) // under Answered, the skipped peers have voted already
	s.extend(s.awaited)
	if fewest {
		s.trim(s.awaited)
	}
	s.awaited.dropAll(s.votes)
	return s.awaited
}

// take records that members have been called.
func (s *spares) take(members set) {
	s.spare.dropAll(members)
	s.awaited.putAll(members)
}

// takeReplacements returns the spares that must be called after the response of a member, and
// records them as called.
//
// mustReplace means that the call relied on the member, and the member has failed. Such a member is
// replaced even if the awaited members could meet the quorum, because the member may have been
// called as a hedge for awaited members that are late.
func (s *spares) takeReplacements(member int32, mustReplace bool) set {
	var backups set
	if mustReplace {
		late := s.newSet()
		late.put(member)
		backups = s.backups(late)
		s.take(backups)
	}
	needed := s.needed()
	s.take(needed)
	needed.putAll(backups)
	return needed
}

// extend adds spares to hoped, in order of preference, until hoped meets the quorum. It skips the
// members of failed zones, and reports whether hoped meets the quorum.
func (s *spares) extend(hoped set) (met bool) {
	visit(len(s.order))
	doomed := s.doomed(s.failures)
	met = s.rule.Met(hoped, nil)
	for _, c := range s.order {
		if !met && s.spare.has(c.Member) && !doomed.has(c.Member) {
			hoped.put(c.Member)
			met = s.rule.Met(hoped, nil)
		}
	}
	return met
}

// trim removes from hoped the spares that it does not need to meet the quorum, the least preferred
// first.
func (s *spares) trim(hoped set) {
	for _, c := range slices.Backward(s.order) {
		if s.spare.has(c.Member) && hoped.has(c.Member) {
			hoped.drop(c.Member)
			if !s.rule.Met(hoped, nil) {
				hoped.put(c.Member)
			}
		}
	}
}

// needed returns the spares that must be added to the awaited peers to meet the quorum. If the
// quorum is unreachable, needed returns all spares that have a vote, because the call needs their
// responses to pick its error.
func (s *spares) needed() set {
	picks := s.fewest(func(votes set) set {
		hoped := union(votes, s.awaited)
		met := s.extend(hoped)
		if !met {
			return nil
		}
		s.trim(hoped)
		hoped.keepOnly(s.spare)
		return hoped
	})
	if picks == nil {
		picks = s.viable(s.newSet(), nil)
		picks.keepOnly(s.spare)
	}
	return picks
}

// backups returns the spares to call because the peers in late have not succeeded. Each part of the
// quorum that waits for a late peer gets one more way to be met. A late peer is either awaited, or
// has just failed. If no spares would help, backups returns nil.
func (s *spares) backups(late set) set {
	return s.fewest(func(votes set) set {
		hoped := union(votes, s.awaited)
		called := union(hoped, late) // unlike hoped, it includes a late peer that has failed
		hedged := union(hoped, late) // called, and the spares that are picked below
		wanted := s.newSet()         // the members that would help as the next pick; set by Backups
		s.rule.Backups(wanted, votes, late, called, hedged)
		for _, c := range s.order {
			if s.spare.has(c.Member) && wanted.has(c.Member) {
				hoped.put(c.Member)
				hedged.put(c.Member)
				// Ask again, because a part that this pick has backed up wants no further spare.
				s.rule.Backups(wanted, votes, late, called, hedged)
			}
		}
		// Drop the picks that cannot help, such as those of a zone that stays incomplete.
		s.rule.KeepContributors(hoped)
		if !s.rule.Met(hoped, nil) {
			return nil
		}
		hoped.keepOnly(s.spare)
		if hoped.len() == 0 {
			return nil
		}
		return hoped
	})
}

// fewest calls pick with the votes of each leading faction, and returns the smallest set that pick
// finds. If there are no factions, it calls pick with all votes. A nil result means that no set was
// found.
func (s *spares) fewest(pick func(votes set) set) (best set) {
	if s.factions == nil {
		return pick(s.votes)
	}
	for _, faction := range s.leaders {
		if picks := pick(s.factions[faction]); picks != nil && (best == nil || picks.len() < best.len()) {
			best = picks
		}
	}
	return best
}
