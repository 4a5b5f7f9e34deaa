// Package interop tests the adapters against libraries that the adapters do not import. It is a
// module of its own, because a requirement of an adapter's tests would also upgrade that library
// in every program that uses the adapter. For the same reason, package raft holds the comparison of
// the root module with etcd's raft.
package interop
