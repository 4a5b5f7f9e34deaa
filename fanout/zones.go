package fanout

import (
	"slices"

	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// zoning holds the options Zone and PerZone.
type zoning[P comparable] struct {
	zone    func(P) string
	perZone func(peers int) int
}

func (z zoning[P]) validate() *Error {
	if z.zone == nil && z.perZone != nil {
		return invalidOption("PerZone needs Zone")
	}
	return nil
}

// number appends the zone of each peer to zoneOf, unless there are no zones.
func (z zoning[P]) number(zoneOf []int32, peers []P) []int32 {
	if z.zone != nil {
		labels := map[string]int32{}
		for _, peer := range peers {
			zoneOf = append(zoneOf, numberZone(labels, z.zone(peer)))
		}
	}
	return zoneOf
}

// numberZone gives labels the numbers 0, 1, 2 and so on, in order of first mention.
func numberZone(labels map[string]int32, label string) int32 {
	zone, known := labels[label]
	if !known {
		zone = int32(len(labels))
		labels[label] = zone
	}
	return zone
}

// rule returns the quorum that is met by need of the peers. If zoneOf is not empty, need counts
// zones instead. ids are the members of the quorum, one for each peer.
func (z zoning[P]) rule(need int, peers []P, ids []uint64, zoneOf []int32) (*threshold.Rule, *Error) {
	zones, err := z.measure(make([]threshold.Zone, 0, 8), peers, zoneOf)
	most, unit := len(peers), "peers"
	if len(zones) > 0 {
		most, unit = len(zones), "zones"
	}
	switch {
	case err != nil:
		return nil, err
	case most == 0:
		return nil, invalidQuorum("no peers")
	case need < 0 || need > most:
		return nil, invalidQuorum("need %d is out of range for %d %s", need, most, unit)
	case need == 0:
		need = most/2 + 1
	}

	var rule *threshold.Rule
	if len(zones) > 0 {
		rule = threshold.Zoned(need, zones, ids, zoneOf)
	} else {
		rule = countRule(need, ids)
	}
	for i := 0; rule == nil; i++ {
		if slices.Contains(ids[:i], ids[i]) {
			return nil, repeatedPeer(peers[i])
		}
	}
	return rule, nil
}

// measure appends the size and need of each zone to zones.
func (z zoning[P]) measure(zones []threshold.Zone, peers []P, zoneOf []int32) ([]threshold.Zone, *Error) {
	for _, n := range zoneOf {
		if int(n) == len(zones) {
			zones = append(zones, threshold.Zone{})
		}
		zones[n].Size++
	}
	for n := range zones {
		zone := &zones[n]
		zone.Need = zone.Size
		if z.perZone != nil {
			zone.Need = z.perZone(zone.Size)
		}
		if zone.Need < 1 || zone.Need > zone.Size {
			label := safetext.Of(z.zone(peers[slices.Index(zoneOf, int32(n))]))
			return nil, invalidQuorum("PerZone returned %d for the %d peers of zone %q", zone.Need, zone.Size, label)
		}
	}
	return zones, nil
}

// countRule returns the quorum that is met by any need of the ids. It returns nil if an id is
// repeated.
func countRule(need int, ids []uint64) *threshold.Rule {
	if rule := threshold.SmallCount(need, ids); rule != nil {
		return rule
	}
	if tree := threshold.Count(need, slices.Clone(ids)); tree.Fault() == nil {
		return threshold.Build(tree)
	}
	return nil
}
