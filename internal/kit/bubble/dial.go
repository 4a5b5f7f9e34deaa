package bubble

import (
	"context"
	"net"
	"net/http/httptrace"
	"os"
	"testing"
	"time"
)

// DialTimeout returns how long dial, the DialContext of a [net.Dialer], waits for a host that does
// not respond. The result is rounded up to 100 ms. Call DialTimeout in a bubble.
//
// A bubble's time stands still while a real socket blocks. So DialTimeout delays one dial after
// another from a trace hook, each for longer, until one fails. It dials UDP, which sends nothing.
func DialTimeout(t *testing.T, dial func(ctx context.Context, network, address string) (net.Conn, error)) time.Duration {
	t.Helper()
	if dial == nil {
		t.Fatal("there is no dialer, and the default one has no timeout")
	}
	target, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	const step, longest = 100 * time.Millisecond, 30 * time.Second
	for delay := step; delay <= longest; delay += step {
		// The extra nanosecond lets a timeout that equals the delay fire first.
		trace := &httptrace.ClientTrace{ConnectStart: func(_, _ string) { time.Sleep(delay + 1) }}
		conn, err := dial(httptrace.WithClientTrace(t.Context(), trace), "udp", target.LocalAddr().String())
		if os.IsTimeout(err) {
			return delay
		}
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
	t.Fatal("the dial has not timed out after", longest)
	return 0
}
