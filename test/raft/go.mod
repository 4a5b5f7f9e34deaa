module github.com/waitlist-go/waitlist/test/raft

go 1.25.0

require (
	github.com/waitlist-go/waitlist v0.0.0-20261225141729-bb08b85c4d34
	go.etcd.io/raft/v3 v3.6.0
)

replace github.com/waitlist-go/waitlist => ../../
