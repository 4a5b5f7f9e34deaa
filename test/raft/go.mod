module github.com/waitlist-go/waitlist/test/raft

go 1.25.0

require (
	github.com/waitlist-go/waitlist v0.0.0-20261228112626-39197a00cd6d
	go.etcd.io/raft/v3 v3.6.0
)

replace github.com/waitlist-go/waitlist => ../../
