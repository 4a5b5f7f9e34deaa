module github.com/waitlist-go/waitlist/test/raft

go 1.25.0

require (
	github.com/waitlist-go/waitlist v0.0.0-20261228044918-3af82bfd1f13
	go.etcd.io/raft/v3 v3.6.0
)

replace github.com/waitlist-go/waitlist => ../../
