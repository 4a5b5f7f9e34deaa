package waitlistgrpc_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	pb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
)

func TestDial_HangingTXTLookupDoesNotHoldItUp(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
	pb.RegisterTestServiceServer(server, service{handle: echo})
	go server.Serve(listener)
	defer server.Stop()

	dns := startDNS(t)
	target := fmt.Sprintf("dns://%s/replica.test.:%d", dns.address, listener.Addr().(*net.TCPAddr).Port)
	for dials := range int64(2) {
		stream, hangUp, err := waitlistgrpc.Dial(t.Context(), target, pb.NewTestServiceClient, pb.TestServiceClient.FullDuplexCall, plaintext)
		require.NoError(t, err)
		requireEcho(t, stream)
		require.NoError(t, hangUp())
		assert.Greater(t, dns.aQueries.Load(), dials, "each dial resolves the name again")
		require.Zero(t, dns.txtQueries.Load())
	}
}

// dnsServer resolves every name to 127.0.0.1, and never responds to a query for TXT.
type dnsServer struct {
	address              net.Addr
	aQueries, txtQueries atomic.Int64
}

func startDNS(t *testing.T) *dnsServer {
	const headerSize, typeA, typeTXT = 12, 1, 16
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &dnsServer{address: socket.LocalAddr()}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		socket.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for query := make([]byte, 512); ; {
			_, client, err := socket.ReadFrom(query)
			if err != nil {
				return
			}
			afterName := headerSize + bytes.IndexByte(query[headerSize:], 0) + 1
			reply := []byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0} // one question and no answer
			reply = append(reply, query[headerSize:afterName+4]...)
			switch binary.BigEndian.Uint16(query[afterName:]) {
			case typeTXT:
				s.txtQueries.Add(1)
				continue
			case typeA:
				s.aQueries.Add(1)
				reply[7] = 1 // one answer, whose name points to the question
				reply = append(reply, 0xc0, headerSize, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
			}
			_, _ = socket.WriteTo(reply, client) // the resolver asks again
		}
	})
	return s
}
