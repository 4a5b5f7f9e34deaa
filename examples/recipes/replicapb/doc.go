// Package replicapb has the messages of the former recipes node, replicaServer, leaderServer and
// pebbleStorage. It remains for the programs that have copied those recipes.
//
// Deprecated: Use package quorumrpc of contrib/waitlistgrpc, with messages of your own.
// examples/pebblestore shows how.
package replicapb
