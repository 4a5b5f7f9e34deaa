package threshold

import "slices"

// Failure is the failure of one member. Classes from 0 up are families of errors; negative ones are inconclusive.
type Failure struct {
	Member int
	Class  int8
	Reason error
}

// BlamesRequest reports whether the failures of classes above 0 make the rule unreachable without the help of any outage.
func (r *Rule) BlamesRequest(failures []Failure) bool {
	set := slices.Grow(make([]uint64, 0, 4), r.Words())[:r.Words()]
	for _, f := range failures {
		if f.Class > 0 {
			Put(set, f.Member)
		}
	}
	return r.Lost(set)
}

// Defeat reports whether the failures of one class alone make the rule unreachable. cause is the reason of the last
// failure whose class does, or else of the last failure of all.
func (r *Rule) Defeat(failures []Failure) (cause error, defeated bool) {
	var tried [2]uint64 // a set of classes
	var word [1]uint64
	set := word[:]
	if r.Words() > 1 {
		set = make([]uint64, r.Words())
	}
	for _, last := range slices.Backward(failures) {
		if cause == nil {
			cause = last.Reason
		}
		if last.Class < 0 || Has(tried[:], int(last.Class)) {
			continue
		}
		Put(tried[:], int(last.Class))
		clear(set)
		for _, f := range failures {
			if f.Class == last.Class {
				Put(set, f.Member)
			}
		}
		if r.Lost(set) {
			return last.Reason, true
		}
	}
	return cause, false
}
