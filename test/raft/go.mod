module github.com/waitlist-go/waitlist/test/raft

go 1.25.0

require (
	github.com/waitlist-go/waitlist v0.0.0-20261225193718-6d28057e1b4e
	go.etcd.io/raft/v3 v3.6.0
)

replace github.com/waitlist-go/waitlist => ../../
