package fanout

import "testing"

// CountVisits returns how many replicas are visited during op by the steps that visit all replicas of a call or an item.
// op must make one call.
func CountVisits(t *testing.T, op func()) (visits int) {
	t.Helper()
	testHookVisit = func(replicas int) { visits += replicas }
	defer func() { testHookVisit = nil }()
	op()
	return visits
}
