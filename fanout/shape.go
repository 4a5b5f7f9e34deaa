package fanout

import "github.com/waitlist-go/waitlist/internal/threshold"

// shape is the quorum of the items that have the same need, number of replicas and pattern of
// zones.
//
// An item has one row of counters for its successes, and one row for its failures of each class. A
// row has a counter for the whole quorum, followed by a counter for each zone. The counters show in
// constant time when the item has met its quorum, and when the quorum may be lost, so that the
// item's ballot must be judged.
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

// count adds a member to a row of counters, and reports whether the counter of the whole quorum has
// just reached its threshold. enough holds the thresholds, and is s.toMeet or s.toDefeat.
func (s *shape) count(row []int32, member int32, enough []int32) bool {
	if len(s.zoneOf) > 0 {
		zone := 1 + s.zoneOf[member]
		row[zone]++
		if row[zone] != enough[zone] {
			return false
		}
	}
	row[0]++
	return row[0] == enough[0]
}

// contributes reports whether the success of a member is part of the quorum. A success is part of
// the quorum unless the member's zone has too few successes.
func (s *shape) contributes(successes []int32, member int32) bool {
	return len(s.zoneOf) == 0 || successes[1+s.zoneOf[member]] >= s.toMeet[1+s.zoneOf[member]]
}
