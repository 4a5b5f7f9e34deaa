package main

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// Dropping packets needs privileges, so this test reads the option with which Linux ends a
// connection whose packets get no ack.
func TestDial_SetsTheUserTimeoutOfTCP(t *testing.T) {
	const tcpUserTimeout = 18 // package syscall lacks TCP_USER_TIMEOUT
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	serveNode(t, l, healthy)
	socket := must(net.Dial("tcp", l.Addr().String())).(*net.TCPConn)
	client := dialWith(t, func() (net.Conn, error) { return socket, nil })
	must(client.Read(t.Context(), &pb.GetRequest{}))

	var millis int
	require.NoError(t, must(socket.SyscallConn()).Control(func(fd uintptr) {
		millis = must(syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout))
	}))
	require.Equal(t, 20*time.Second, time.Duration(millis)*time.Millisecond)
}
