package fanout

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// spares chooses the peers that a hedged Call, or an item of a hedged Gather, uses next. Like ballot it is plain data.
type spares struct {
	*ballot
	order   []adaptive.Candidate // by preference
	spare   set                  // not called, and available
	awaited set                  // called, and yet to respond
}

// groupZones sorts the order by zone, if there are zones. index returns a candidate's place in zoneOf.
func (s *spares) groupZones(zoneOf []int32, index func(adaptive.Candidate) int32) {
	if len(zoneOf) > 0 {
		slices.SortStableFunc(s.order, func(a, b adaptive.Candidate) int { return cmp.Compare(zoneOf[index(a)], zoneOf[index(b)]) })
	}
}

// first returns the members to start with: a prefix of the order or, if fewest, only those of it that the quorum needs.
// Nobody has been called yet, and the result is s.awaited.
func (s *spares) first(fewest bool) set {
	if s.extend(s.awaited.add(s.votes)); fewest {
		s.trim(s.awaited)
	}
	return s.awaited.remove(s.votes)
}

// take notes that members are called.
func (s *spares) take(members set) {
	s.spare.remove(members)
	s.awaited.add(members)
}

// replacements takes the spares that the response of a member makes necessary. A member that was relied on and has failed
// is replaced even if the awaited ones are enough, since a hedge may have been sent because they are late.
func (s *spares) replacements(member int32, letDown bool) set {
	var backups set
	if letDown {
		late := s.newSet()
		late.put(member)
		backups = s.backups(late)
		s.take(backups)
	}
	needed := s.needed()
	s.take(needed)
	return needed.add(backups)
}

// extend adds spares to hoped, in order, until it meets the quorum, and reports whether it does. It passes over failed zones.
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

// trim removes the spares that hoped can do without, the least preferred first.
func (s *spares) trim(hoped set) {
	for _, c := range slices.Backward(s.order) {
		if s.spare.has(c.Member) && hoped.has(c.Member) {
			if hoped.drop(c.Member); !s.rule.Met(hoped, nil) {
				hoped.put(c.Member)
			}
		}
	}
}

// needed returns the spares without which the awaited peers cannot meet the quorum. If it is out of reach, that is all
// that have a vote, since the call has to hear them to pick its error.
func (s *spares) needed() set {
	picks := s.fewest(func(votes set) set {
		hoped := slices.Clone(votes).add(s.awaited)
		if !s.extend(hoped) {
			return nil
		}
		s.trim(hoped)
		return hoped.keep(s.spare)
	})
	if picks == nil {
		return s.viable(s.newSet(), nil).keep(s.spare)
	}
	return picks
}

// backups returns the spares that give each part of the quorum that waits for a late peer another way to be met, or nil if
// there are none. A late peer is either awaited or has just failed.
func (s *spares) backups(late set) set {
	return s.fewest(func(votes set) set {
		hoped := s.newSet().add(votes).add(s.awaited)
		called := s.newSet().add(hoped).add(late)
		hedged, wanted := s.newSet().add(called), s.newSet()
		s.rule.Backups(wanted, votes, late, called, hedged)
		for _, c := range s.order {
			if s.spare.has(c.Member) && wanted.has(c.Member) {
				hoped.put(c.Member)
				hedged.put(c.Member)
				s.rule.Backups(wanted, votes, late, called, hedged)
			}
		}
		if s.rule.KeepContributors(hoped); !s.rule.Met(hoped, nil) || hoped.keep(s.spare).len() == 0 {
			return nil
		}
		return hoped
	})
}

// fewest returns the smallest set that pick finds for the votes of a leading faction. Nil means that it found none.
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
