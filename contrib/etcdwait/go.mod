module github.com/waitlist-go/waitlist/contrib/etcdwait

go 1.25.0

require (
	github.com/stretchr/testify v1.12.1
	github.com/waitlist-go/waitlist v0.0.0-20270110013628-08aebd9599e4
)

require go.yaml.in/yaml/v3 v3.0.5 // indirect

replace github.com/waitlist-go/waitlist => ../..
