package recipes

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
)

// httpProtocol is what the peers offer.
type httpProtocol struct{ tls, http2 bool }

// httpCluster is a group that writes to three peers with newPeerClient, in a synctest bubble. The
// client and the servers are those of net/http. Only their connections are in memory.
type httpCluster struct {
	*testing.T
	httpProtocol
	config      fanout.Config
	idleTimeout time.Duration // of the peers' servers
	swapClients bool          // a probe that gets an error status also replaces the client
	group       *fanout.Group[*httpPeer]
	options     fanout.Options[*httpPeer, struct{}]
	peers       []*httpPeer
}

type httpPeer struct {
	*relay.Relay // between listener and server
	listener     *bufconn.Listener
	server       *httptest.Server
	store        finite.Server
	name, url    string
	client       atomic.Pointer[http.Client] // calls only this peer
	newClient    func() *http.Client

	// Faults. A scene sets the plain fields before its first write.
	roundTrip    time.Duration            // adds to each dial, handshake and request
	redirect     int                      // a status that sends each write to a login page
	queuesProbes bool                     // probes wait behind writes
	leadsTo      atomic.Pointer[httpPeer] // the wrong node that this peer's name resolves to
	hungDials    atomic.Int64             // how many of the next dials get no response
	stopped      atomic.Bool              // dials are refused
	drained      atomic.Bool              // each request gets a 503

	dials   atomic.Int64
	sockets atomic.Int64 // that the client holds, including those of dials in progress
	acks    atomic.Int64
}

func newHTTPCluster(t *testing.T, protocol httpProtocol, timeout time.Duration, maxInFlight int) *httpCluster {
	c := &httpCluster{T: t, httpProtocol: protocol}
	c.config = fanout.Config{Options: waitlist.Options{Timeout: timeout}, MaxInFlight: maxInFlight}
	c.group = fanout.New[*httpPeer](c.config)
	t.Cleanup(func() { c.group.List().Close() })
	c.startPeers()
	return c
}

// startPeers gives the cluster three new peers.
func (c *httpCluster) startPeers() {
	c.peers = nil
	for _, name := range []string{"a", "b", "c"} {
		p := c.startServer(name)
		c.addClient(p)
		c.peers = append(c.peers, p)
	}
}

func (c *httpCluster) addClient(p *httpPeer) {
	var tlsConfig *tls.Config
	if c.tls {
		tlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		tlsConfig.RootCAs.AddCert(p.server.Certificate())
		c.Cleanup(func() { assert.Empty(c, tlsConfig.NextProtos, "the caller's TLS config was modified") })
	}
	// A dial in memory gives up when the recipe's own dialer would.
	recipe := func() *http.Client { return newPeerClient(c.config.Timeout, c.config.MaxInFlight, tlsConfig) }
	dialTimeout := bubble.DialTimeout(c.T, recipe().Transport.(*http.Transport).DialContext)
	c.Cleanup(func() { time.Sleep(dialTimeout) }) // lets the last dials end
	p.newClient = func() *http.Client {
		client := recipe()
		client.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			return p.dial(dialTimeout)
		}
		return client
	}
	p.client.Store(p.newClient())
}

func (p *httpPeer) transport() *http.Transport { return p.client.Load().Transport.(*http.Transport) }

func (c *httpCluster) startServer(name string) *httpPeer {
	const socketBuffer = 16 << 10
	address := name + ".example.com:9095"
	p := &httpPeer{name: name, listener: bufconn.Listen(socketBuffer)}
	routes := http.NewServeMux()
	routes.HandleFunc("/login", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("/peers/{name}", func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(c, c.http2, r.ProtoMajor == 2, "the client used %s", r.Proto)
		time.Sleep(p.roundTrip + 20*time.Millisecond)
		switch {
		case r.PathValue("name") != name:
			http.Error(w, "this is "+name, http.StatusMisdirectedRequest)
		case p.drained.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case p.redirect != 0:
			http.Redirect(w, r, "/login", p.redirect)
		case r.Method == http.MethodPost || p.queuesProbes:
			if err := p.store.Serve(r.Context(), 1); err != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}
	})
	behindRelay := make(pipeListener)
	p.server = &httptest.Server{
		Listener:    behindRelay,
		EnableHTTP2: c.http2,
		Config:      &http.Server{Handler: routes, IdleTimeout: c.idleTimeout, ErrorLog: log.New(io.Discard, "", 0)},
	}
	if c.tls {
		p.url = "https://" + address
		p.server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			time.Sleep(p.roundTrip)
			return nil, nil
		}}
		p.server.StartTLS()
	} else {
		p.url = "http://" + address
		p.server.Start()
	}
	c.Cleanup(func() {
		time.Sleep(time.Minute) // lets the server process what the relay has held back
		p.server.Config.Close()
	})
	p.Relay = relay.Start(c, p.listener, behindRelay.dial)
	return p
}

// pipeListener serves the connections of net.Pipe. A server on TLS cannot reuse those of bufconn,
// because crypto/tls regards their timeouts as permanent.
type pipeListener chan net.Conn

func (l pipeListener) dial() (net.Conn, error) {
	client, server := net.Pipe()
	l <- server
	return client, nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (l pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

func (p *httpPeer) dial(timeout time.Duration) (net.Conn, error) {
	p.dials.Add(1)
	if p.stopped.Load() {
		return nil, errors.New("connection refused")
	}
	p.sockets.Add(1)
	release := sync.OnceFunc(func() { p.sockets.Add(-1) })
	if hung := p.hungDials.Add(-1) >= 0; hung || p.roundTrip > timeout {
		time.Sleep(timeout)
		release()
		return nil, os.ErrDeadlineExceeded
	}
	time.Sleep(p.roundTrip)
	conn, err := cmp.Or(p.leadsTo.Load(), p).listener.Dial()
	return &countedConn{conn, release}, err
}

type countedConn struct {
	net.Conn
	release func()
}

func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// post is the rpc function that the comment of newPeerClient asks for.
func (c *httpCluster) post(ctx context.Context, p *httpPeer) (none struct{}, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url+"/peers/"+p.name, strings.NewReader("row"))
	if err != nil {
		return none, err
	}
	resp, err := p.client.Load().Do(req)
	if err != nil {
		return none, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return none, err
	}
	if resp.StatusCode != http.StatusOK {
		return none, errors.New(resp.Status)
	}
	p.acks.Add(1)
	return none, nil
}

// probe is the probe that the comment of newPeerClient asks for.
func (c *httpCluster) probe(ctx context.Context, p *httpPeer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/peers/"+p.name, nil)
	if err != nil {
		return err
	}
	resp, err := p.client.Load().Do(req)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		p.transport().CloseIdleConnections()
		if c.swapClients {
			p.client.Store(p.newClient())
		}
		return errors.New(resp.Status)
	}
	return err
}

func (c *httpCluster) startMonitors() {
	for _, p := range c.peers {
		go monitor(c.Context(), p, func(ctx context.Context) error { return c.probe(ctx, p) }, c.group)
	}
	// If a probe and a write started at one instant, chance would decide which gets a connection.
	time.Sleep(time.Millisecond)
}

// write makes one write, which may fail.
func (c *httpCluster) write() error {
	_, err := fanout.Call(c.Context(), c.group, c.peers, c.post, c.options)
	return err
}

// loadResult is what one peer saw of a load.
type loadResult struct{ missed, dials, peakSockets int }

// load starts writes that are gap apart, and waits for all their RPCs. Every write must succeed.
func (c *httpCluster) load(p *httpPeer, writes int, gap time.Duration) (result loadResult) {
	c.Helper()
	p.acks.Store(0)
	p.dials.Store(0)
	var failed atomic.Int64
	var pending sync.WaitGroup
	options := c.options
	options.Settled = func([]fanout.Reply[*httpPeer, struct{}], error) { pending.Done() }
	for range writes {
		pending.Add(1)
		pending.Go(func() {
			if _, err := fanout.Call(c.Context(), c.group, c.peers, c.post, options); err != nil {
				failed.Add(1)
			}
		})
		synctest.Wait()
		result.peakSockets = max(result.peakSockets, int(p.sockets.Load()))
		time.Sleep(gap)
		synctest.Wait()
	}
	pending.Wait()
	synctest.Wait()
	assert.Zero(c, failed.Load(), "writes failed")
	result.missed, result.dials = writes-int(p.acks.Load()), int(p.dials.Load())
	return result
}

// steady makes 50 writes a second.
func (c *httpCluster) steady(p *httpPeer, length time.Duration) loadResult {
	c.Helper()
	const gap = 20 * time.Millisecond
	return c.load(p, int(length/gap), gap)
}

func (c *httpCluster) burst(p *httpPeer, writes int) loadResult {
	c.Helper()
	return c.load(p, writes, 0)
}
