package watch

import "strings"

// leases bounds the label list of the gauges. Unlike [Names] it reuses places: a name whose last list
// is done or forgotten stays only until a new name needs its place.
//
// Counters cannot do the same. Dropping a series would make their sum fall, and moving it
// to [Other] would count a list's whole life again in every rate.
type leases struct {
	max      int
	byLabel  map[string]*lease
	releases uint64
}

type lease struct {
	label     string
	lists     int
	watched   bool   // it has had a list
	idleSince uint64 // the count of releases when its last list left; 0: not idle
}

// reserve returns the lease for a name, or that of Other if no place is free.
func (ls *leases) reserve(name string) *lease {
	named := len(ls.byLabel)
	if ls.byLabel[Other] != nil {
		named--
	}
	if ls.byLabel[name] == nil && named >= ls.max && !ls.evict() {
		name = Other
	}
	l := ls.byLabel[name]
	if l == nil {
		l = &lease{label: strings.Clone(name)}
		ls.byLabel[l.label] = l
	}
	l.idleSince = 0
	return l
}

func (ls *leases) acquire(name string) *lease {
	l := ls.reserve(name)
	l.lists++
	l.watched = true
	return l
}

func (ls *leases) release(l *lease) {
	ls.releases++
	l.lists--
	if l.lists == 0 {
		l.idleSince = ls.releases
	}
}

// evict removes the name that has been idle longest, if any.
func (ls *leases) evict() bool {
	var victim *lease
	for _, l := range ls.byLabel {
		if l.label != Other && l.idleSince > 0 && (victim == nil || l.idleSince < victim.idleSince) {
			victim = l
		}
	}
	if victim != nil {
		delete(ls.byLabel, victim.label)
	}
	return victim != nil
}
