// Package raft compares the rules of package waitlist with those of etcd's Raft:
// the same verdicts and the same commit indexes, for single and joint configurations.
//
// There is one difference, and it is intended. To etcd a configuration without members is
// won and commits everything. So a joint configuration with an empty half is the other
// half alone. Here a rule without members is invalid, and so is a joint rule with such a
// half. The tests compare that case with the majority of the other half.
package raft
