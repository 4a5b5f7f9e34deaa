package harness

import (
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// StartServer starts an embedded NATS server that keeps its files in dir. Each function in
// configure may change the server's options first.
func StartServer(dir string, configure ...func(*server.Options)) (*server.Server, error) {
	options := &server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true,
		JetStream: true, StoreDir: dir,
		// The defaults depend on the size of the machine.
		JetStreamMaxMemory: 16 << 20, JetStreamMaxStore: 256 << 20,
	}
	for _, change := range configure {
		change(options)
	}
	s, err := server.NewServer(options)
	if err != nil {
		return nil, err
	}
	s.Start()
	if !s.ReadyForConnections(20 * time.Second) {
		StopServer(s)
		return nil, errors.New("the NATS server does not start")
	}
	return s, nil
}

func StopServer(s *server.Server) {
	s.Shutdown()
	s.WaitForShutdown()
}
