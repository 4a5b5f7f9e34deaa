package recipes

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

// These tests run node on grpc-go with its default limits, over loopback. They wait for events, and no request has a
// deadline, so a busy machine only slows them down.

// grpcReplica is a server with gRPC's default options, behind a proxy.
type grpcReplica struct {
	rowStore
	*proxy
	address string // of the proxy
}

func startGRPCReplica(t *testing.T) *grpcReplica {
	front, back := listen(t), listen(t)
	r := &grpcReplica{address: front.Addr().String()}
	server := grpc.NewServer(grpc.WaitForHandlers(true), r.countStreams())
	replicapb.RegisterReplicaServer(server, replicaServer{store: r.store})
	go server.Serve(back)
	t.Cleanup(server.Stop)
	r.proxy = startProxy(t, front, func() (net.Conn, error) { return net.Dial("tcp", back.Addr().String()) })
	return r
}

// startGRPCNode starts a node that needs the ack of any one replica.
func startGRPCNode(t *testing.T, timeout time.Duration, replicas ...*grpcReplica) *grpcNode {
	opts := pipeline.Options{Timeout: timeout, MaxInFlight: 1000, MaxQueueTime: time.Hour}
	n := newGRPCNode(t, waitlist.Forever, opts, 1, len(replicas))
	for i, r := range replicas {
		n.run(i, func(ctx context.Context) (conn, error) { return dialGRPC(ctx, r.address, plaintext) })
	}
	return n
}

func TestGRPC_WritesThatPileUpDuringAnOutageFitInTheStream(t *testing.T) {
	r := startGRPCReplica(t)
	r.refusing.Store(true)
	n := startGRPCNode(t, time.Hour, r)
	assert.Contains(t, <-n.lines, "code = Unavailable desc = starting")
	wait := n.start(200, 64<<10)
	r.refusing.Store(false)
	wait()
	assert.EqualValues(t, 1, r.streams.Load())
}

func TestGRPC_TooLargeWriteHarmsNoOther(t *testing.T) {
	r := startGRPCReplica(t)
	n := startGRPCNode(t, time.Hour, r)
	assert.ErrorIs(t, n.put(row{value: strings.Repeat("x", 5<<20), version: 1}), waitlist.ErrTooLarge)
	assert.Equal(t, errConflict, n.put(row{}))
	n.start(3, 2<<20-row{key: "k"}.size())()
	assert.EqualValues(t, 1, r.streams.Load())
}

func TestGRPC_FrozenPeerIsDialedOnANewSocket(t *testing.T) {
	for name, size := range map[string]int{"blocked in Recv": 1, "blocked in Send": 64 << 10} {
		t.Run(name, func(t *testing.T) {
			r := startGRPCReplica(t)
			n := startGRPCNode(t, time.Second/2, r)
			n.start(1, 1)()
			r.freeze()
			wait := n.start(100, size)
			<-r.heldUp // the handshake of the next connection, which hangs too
			r.acceptAgain()
			wait()
			assert.Regexp(t, "no response|timed out", <-n.lines)
		})
	}
}

func TestGRPC_ShutdownWaitsForASlowerPeer(t *testing.T) {
	fast, slow := startGRPCReplica(t), startGRPCReplica(t)
	n := startGRPCNode(t, time.Hour, fast, slow)
	_, err := n.writes.Wait(t.Context(), 0, waitlist.All(n.quorum.Members()...), nil, waitlist.Message(message{row: row{version: 1}}))
	require.NoError(t, err, "both are connected")

	slow.freeze()
	n.start(1000, 100)()
	require.NoError(t, n.writes.Shutdown(t.Context()))
	slow.thaw()
	n.connections.Wait()
	for version := range uint64(1000) {
		require.True(t, slow.has(version+1), version+1)
	}
}

func TestGRPC_ShutdownDoesNotWaitForAFrozenPeer(t *testing.T) {
	r := startGRPCReplica(t)
	n := startGRPCNode(t, time.Second/2, r)
	n.start(1, 1)()
	r.freeze()
	for range 100 {
		n.write(row{value: strings.Repeat("x", 64<<10)}, func(err error) { assert.ErrorIs(t, err, waitlist.ErrClosed) })
	}
	require.NoError(t, n.writes.Close())
	n.connections.Wait()
}

func TestGRPC_HangingTXTLookupDoesNotHoldUpTheDial(t *testing.T) {
	_, port, err := net.SplitHostPort(startGRPCReplica(t).address)
	require.NoError(t, err)
	dns := startDNS(t)
	for dials := range int64(2) {
		c, err := dialGRPC(t.Context(), fmt.Sprintf("dns://%s/replica.test.:%s", dns.address, port), plaintext)
		require.NoError(t, err)
		require.NoError(t, c.Close())
		assert.Greater(t, dns.aQueries.Load(), dials, "each dial needs DNS")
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
