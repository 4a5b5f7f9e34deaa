module github.com/waitlist-go/waitlist/contrib/internal/interop

go 1.25.0

require (
	github.com/grpc-ecosystem/grpc-gateway/v2 v2.30.0
	github.com/prometheus/client_golang v1.24.1
	github.com/stretchr/testify v1.12.1
	github.com/waitlist-go/waitlist v0.0.0-20270110083938-f0307863af71
	github.com/waitlist-go/waitlist/contrib/etcdwait v0.0.0-20270110083938-f0307863af71
	github.com/waitlist-go/waitlist/contrib/waitlistgrpc v0.0.0-20270110083938-f0307863af71
	github.com/waitlist-go/waitlist/contrib/waitlistotel v0.0.0-20270110083938-f0307863af71
	go.etcd.io/etcd/pkg/v3 v3.6.14
	go.etcd.io/raft/v3 v3.6.0
	go.opentelemetry.io/otel/exporters/prometheus v0.68.0
	go.opentelemetry.io/otel/sdk/metric v1.46.0
	google.golang.org/grpc v1.84.1
)

require (
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/prometheus/client_model v0.6.2 // indirect
	github.com/prometheus/common v0.70.1 // indirect
	github.com/prometheus/otlptranslator v1.0.0 // indirect
	github.com/prometheus/procfs v0.21.1 // indirect
	go.opentelemetry.io/auto/sdk v1.2.1 // indirect
	go.opentelemetry.io/otel v1.46.0 // indirect
	go.opentelemetry.io/otel/metric v1.46.0 // indirect
	go.opentelemetry.io/otel/sdk v1.46.0 // indirect
	go.opentelemetry.io/otel/trace v1.46.0 // indirect
	go.yaml.in/yaml/v3 v3.0.5 // indirect
	golang.org/x/net v0.57.0 // indirect
	golang.org/x/sys v0.47.0 // indirect
	golang.org/x/text v0.40.0 // indirect
	google.golang.org/genproto/googleapis/api v0.0.0-20260803160001-6ac0973c030d // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260803160001-6ac0973c030d // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

replace (
	github.com/waitlist-go/waitlist => ../../..
	github.com/waitlist-go/waitlist/contrib/etcdwait => ../../etcdwait
	github.com/waitlist-go/waitlist/contrib/waitlistgrpc => ../../waitlistgrpc
	github.com/waitlist-go/waitlist/contrib/waitlistotel => ../../waitlistotel
)
