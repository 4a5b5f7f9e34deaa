module github.com/waitlist-go/waitlist/contrib/etcdwait

go 1.25.0

require (
	github.com/stretchr/testify v1.12.1
	github.com/waitlist-go/waitlist v0.0.0-20270110083938-f0307863af71
)

require go.yaml.in/yaml/v3 v3.0.5 // indirect

replace github.com/waitlist-go/waitlist => ../..
