module github.com/waitlist-go/waitlist/bench

go 1.25.0

replace github.com/waitlist-go/waitlist => ../

require (
	github.com/puzpuzpuz/xsync/v4 v4.5.0
	github.com/stretchr/testify v1.12.1
	go.etcd.io/etcd/pkg/v3 v3.6.14
)

require github.com/waitlist-go/waitlist v0.0.0-20261228112626-39197a00cd6d

require (
	github.com/tidwall/btree v1.8.2
	go.yaml.in/yaml/v3 v3.0.5 // indirect
)
