module github.com/waitlist-go/waitlist/contrib/etcdwait

go 1.25.0

require (
	github.com/stretchr/testify v1.12.1
	github.com/waitlist-go/waitlist v0.0.0-20270109191851-35b1d2c016d0
)

require go.yaml.in/yaml/v3 v3.0.5 // indirect

replace github.com/waitlist-go/waitlist => ../..
