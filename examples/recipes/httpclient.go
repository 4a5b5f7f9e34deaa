package recipes

import (
	"cmp"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"time"
)

// newPeerClient returns an HTTP client for the rpc function of a fanout group. The client queues no
// RPC behind another, replaces dead connections, and follows no redirect. It uses HTTP/2 where a
// TLS peer offers it, and HTTP/1.1 otherwise.
//
// Pass the group's Timeout, which must not be Forever, and its MaxInFlight. If several groups share
// the client, pass the longest Timeout and the sum of the limits. tlsConfig may be nil.
//
// The rpc function must give each request its context, and read and close the response body. It
// must also check the status, because the client returns a redirect as a response, not as an error.
//
// HTTP/1.1 has no pings, so each pooled connection that has died in silence costs one RPC.
// HTTP/1.1 also closes the connection of an RPC that times out. The timeout must therefore cover
// connecting plus one RPC, which is three round trips with TLS 1.3, or a distant peer never acks.
//
// The client holds about maxInFlight sockets to a frozen peer. It can hold more with CancelUnused,
// or with a timeout below a second, because a dial then continues after its RPC has ended. When a
// TLS peer resumes, it first processes the abandoned handshakes, which can take seconds.
func newPeerClient(timeout time.Duration, maxInFlight int, tlsConfig *tls.Config) *http.Client {
	// Zero means what it means to a group.
	timeout = cmp.Or(timeout, 10*time.Second)
	maxInFlight = cmp.Or(maxInFlight, math.MaxInt)
	// A connection that comes too late for one RPC can serve later ones, so allow it a second.
	connTimeout := max(timeout, time.Second)
	return &http.Client{
		// Do not set MaxConnsPerHost, or RPCs queue in the client. MaxInFlight bounds the sockets.
		Transport: &http.Transport{
			// The transport modifies its TLS config, which your other code may share.
			TLSClientConfig: tlsConfig.Clone(),
			// A custom dialer or TLS config would otherwise turn HTTP/2 off.
			ForceAttemptHTTP2: true,
			// Dials and handshakes ignore the end of their RPC, so hung ones would pile up.
			DialContext:         (&net.Dialer{Timeout: connTimeout}).DialContext,
			TLSHandshakeTimeout: connTimeout,
			// Without pings, an HTTP/2 connection that drops everything stays in use.
			HTTP2: &http.HTTP2Config{SendPingTimeout: connTimeout, PingTimeout: connTimeout},
			// With the default of 2, each burst on HTTP/1.1 would dial again.
			MaxIdleConnsPerHost: maxInFlight,
			// A retired peer would otherwise keep its sockets.
			IdleConnTimeout: 90 * time.Second,
		},
		// After a redirect, a login page or another replica could ack the write.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
