package recipes

import (
	"cmp"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"time"
)

// newPeerClient returns an HTTP client for one peer of a fanout group. It is a starting point for
// direct connections, with no proxy and no unencrypted HTTP/2.
//
// Pass the group's Timeout, which must not be Forever, and its MaxInFlight. If several groups share
// the client, pass the longest Timeout and the sum of the limits. tlsConfig may be nil.
//
// The rpc function must give each request its context, read and close the response body, and check
// the status, which may be a redirect.
//
// After a stale DNS lookup, a client stays connected to the wrong node, so add a probe:
//
//  1. Give each peer its own transport, with a clone of the TLS config and an IdleConnTimeout, as
//     this function does. Run [monitor] with all the peer's groups.
//  2. Probe through that transport, naming the peer. A wrong or drained node must reject the probe.
//     Nothing may queue or shed probes, or an overload marks healthy peers down.
//  3. On an error status, have the probe close the body, call the transport's CloseIdleConnections,
//     and fail. Busy connections survive, so under steady load, also replace the client
//     atomically.
//
// Both the timeout and monitor's interval must cover connecting plus one request, which is three
// round trips with TLS 1.3, or a distant peer may never ack.
func newPeerClient(timeout time.Duration, maxInFlight int, tlsConfig *tls.Config) *http.Client {
	// Zero means what it means to a group.
	timeout = cmp.Or(timeout, 10*time.Second)
	maxInFlight = cmp.Or(maxInFlight, math.MaxInt)
	// A connection that comes too late for one RPC can serve later ones, so allow it a second.
	connTimeout := max(timeout, time.Second)
	return &http.Client{
		// The client holds about maxInFlight sockets to a frozen peer, or more with CancelUnused or
		// a timeout below a second. MaxConnsPerHost would limit sockets and handshakes, but on
		// HTTP/1.1 it queues RPCs and probes.
		Transport: &http.Transport{
			// The transport modifies its TLS config, which your other code may share.
			TLSClientConfig: tlsConfig.Clone(),
			// A custom dialer or TLS config would otherwise turn HTTP/2 off. Enable HTTP/2 on TLS
			// peers, because HTTP/1.1's handshakes can exhaust the processors.
			ForceAttemptHTTP2: true,
			// Dials and handshakes ignore the end of their RPC, so hung ones would pile up.
			// The dial's timeout covers the DNS lookup and all addresses together.
			DialContext: (&net.Dialer{Timeout: connTimeout}).DialContext,
			// A frozen peer that resumes can spend seconds on abandoned handshakes.
			TLSHandshakeTimeout: connTimeout,
			// Without pings, an HTTP/2 connection that drops everything stays in use. A gRPC server
			// must permit them. HTTP/1.1 has no pings, so each dead connection costs one RPC.
			HTTP2: &http.HTTP2Config{SendPingTimeout: connTimeout, PingTimeout: connTimeout},
			// With the default of 2, each burst on HTTP/1.1 would dial again.
			MaxIdleConnsPerHost: maxInFlight,
			// A retired peer would otherwise keep its sockets. Keep this well below the idle
			// timeouts of peers and proxies, or writes fail as they close connections.
			IdleConnTimeout: 90 * time.Second,
		},
		// After a redirect, a login page or another replica could ack the write.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
