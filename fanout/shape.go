package fanout

import "github.com/waitlist-go/waitlist/internal/threshold"

// shape is the quorum of the items that have the same need, number of replicas and pattern of zones.
//
// An item counts its successes, and its failures of each class, in rows of counters: one counter for the whole quorum,
// and then one for each zone. They say in constant time when the item is met, and when its ballot is worth judging.
type shape struct {
	rule     *threshold.Rule // its members are positions among an item's replicas
	zoneOf   []int32         // by member; empty without zones
	toMeet   []int32         // the successes that meet the quorum, and each zone
	toDefeat []int32         // the failures that put them out of reach
}

func newShape(rule *threshold.Rule, zoneOf []int32) *shape {
	s := &shape{rule: rule, zoneOf: zoneOf}
	for _, part := range rule.Tree().Counts() {
		s.toMeet = append(s.toMeet, int32(part.Need))
		s.toDefeat = append(s.toDefeat, int32(part.Size-part.Need+1))
	}
	return s
}

// count adds a member to a row, and reports whether that makes enough for the whole quorum.
func (s *shape) count(row []int32, member int32, enough []int32) bool {
	if len(s.zoneOf) > 0 {
		zone := 1 + s.zoneOf[member]
		if row[zone]++; row[zone] != enough[zone] {
			return false
		}
	}
	row[0]++
	return row[0] == enough[0]
}

// contributes reports whether the success of a member is part of the quorum, which it is unless its zone is incomplete.
func (s *shape) contributes(successes []int32, member int32) bool {
	return len(s.zoneOf) == 0 || successes[1+s.zoneOf[member]] >= s.toMeet[1+s.zoneOf[member]]
}
