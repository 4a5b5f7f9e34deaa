module github.com/waitlist-go/waitlist/contrib/waitlistgrpc

go 1.25.0

require (
	github.com/stretchr/testify v1.12.1
	github.com/waitlist-go/waitlist v0.0.0-20270110083938-f0307863af71
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260706201446-f0a921348800
	google.golang.org/grpc v1.84.1
	google.golang.org/protobuf v1.36.11
)

require (
	go.yaml.in/yaml/v3 v3.0.5 // indirect
	golang.org/x/net v0.57.0 // indirect
	golang.org/x/sys v0.47.0 // indirect
	golang.org/x/text v0.40.0 // indirect
)

replace github.com/waitlist-go/waitlist => ../..
