package recipes

import (
	"errors"
	"math"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Each scene watches one peer, p. In all of them, every write of a load must succeed, and the
// client must use HTTP/2 if the peers offer it.
var peerClientScenes = map[string]struct {
	timeout     time.Duration
	maxInFlight int
	run         func(c *httpCluster, p *httpPeer)
}{
	"a healthy peer misses nothing of a steady load": {time.Second, 50, func(c *httpCluster, p *httpPeer) {
		assert.Zero(c, c.load(p, 600, 5*time.Millisecond).missed)
	}},
	"a distant peer misses nothing of a steady load": {time.Second, 100, func(c *httpCluster, p *httpPeer) {
		p.roundTrip = 300 * time.Millisecond
		assert.Zero(c, c.load(p, 150, 10*time.Millisecond).missed)
	}},
	"a pool below the limit would cost a distant peer writes": {time.Second, 100, func(c *httpCluster, p *httpPeer) {
		p.transport().MaxConnsPerHost = 20
		p.roundTrip = 300 * time.Millisecond
		missed := c.load(p, 150, 10*time.Millisecond).missed
		assert.Equal(c, !c.http2, missed > 0, "only HTTP/1.1 needs a connection for each RPC")
	}},
	"only HTTP2 can do with a timeout that does not cover connecting": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		slowConnecting(c, p)
		missed := c.load(p, 20, 200*time.Millisecond).missed
		if c.http2 {
			assert.LessOrEqual(c, missed, 2)
		} else {
			assert.Equal(c, 20, missed)
		}
	}},
	"bursts to a distant peer dial once":  {time.Second, 20, burstsDialOnce},
	"bursts dial once with a zero Config": {0, 0, burstsDialOnce},
	"a hung dial costs one write at most": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		p.hungDials.Store(1)
		assert.LessOrEqual(c, c.steady(p, 2*time.Second).missed, 1)
	}},
	"hung dials do not pile up": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		p.hungDials.Store(math.MaxInt64)
		assert.Equal(c, 20, c.steady(p, 3*time.Second).peakSockets)
		assert.Zero(c, p.sockets.Load(), "dials have outlived their RPCs")
		p.hungDials.Store(0)
		assert.Zero(c, c.steady(p, time.Second).missed)
	}},
	"hung dials outlive a short timeout by up to a second": {100 * time.Millisecond, 20, func(c *httpCluster, p *httpPeer) {
		p.hungDials.Store(math.MaxInt64)
		assert.Equal(c, 50, c.steady(p, 2*time.Second).peakSockets)
	}},
	"hung dials outlive CancelUnused by up to the timeout": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.options.CancelUnused = true
		p.hungDials.Store(math.MaxInt64)
		assert.Equal(c, 50, c.steady(p, 2*time.Second).peakSockets)
	}},
	"a pause within the default timeout costs no write": {0, 0, func(c *httpCluster, p *httpPeer) {
		for _, when := range []string{"while connecting", "once connected"} {
			p.Freeze()
			time.AfterFunc(9*time.Second, p.Thaw)
			assert.Zero(c, c.burst(p, 1).missed, when)
		}
	}},
	"a pause beyond a short timeout costs no connection": {100 * time.Millisecond, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 1)
		p.Freeze()
		time.Sleep(1500 * time.Millisecond)
		p.Thaw()
		assert.Zero(c, c.burst(p, 1).dials)
	}},
	"a frozen peer ties up few sockets, and returns": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 5)
		p.Freeze()
		assert.InDelta(c, 20, c.steady(p, 4*time.Second).peakSockets, 1)
		p.Thaw()
		assert.Zero(c, c.steady(p, time.Second).missed)
	}},
	"a busy connection that drops everything is replaced": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 5)
		p.FreezeExisting()
		assert.Positive(c, c.steady(p, 2*time.Second).missed)
		assert.Zero(c, c.steady(p, time.Second).missed)
	}},
	"an idle connection that drops everything costs one RPC without pings": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 10)
		want := int(p.sockets.Load())
		if c.http2 {
			want = 0
		}
		p.FreezeExisting()
		time.Sleep(3 * time.Second)
		assert.Equal(c, want, c.steady(p, 2*time.Second).missed)
	}},
	"peers that restart in turn are dialed again": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 5)
		for _, p := range c.peers {
			p.stopped.Store(true)
			p.server.CloseClientConnections()
			synctest.Wait()
			assert.Equal(c, 5, c.burst(p, 5).missed)
			p.stopped.Store(false)
			assert.Zero(c, c.burst(p, 5).missed)
		}
	}},
	"a retired peer loses its sockets": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		c.burst(p, 5)
		assert.Positive(c, p.sockets.Load())
		time.Sleep(2 * time.Minute)
		assert.Zero(c, p.sockets.Load())
	}},
	"an idle timeout below that of the peers fails no write": {time.Second, 20, func(c *httpCluster, _ *httpPeer) {
		assert.NoError(c, writeAsPeersCloseIdleConnections(c, 4*time.Second))
	}},
	"an idle timeout above that of the peers would fail a write": {time.Second, 20, func(c *httpCluster, _ *httpPeer) {
		err := writeAsPeersCloseIdleConnections(c, 6*time.Second)
		assert.Equal(c, !c.http2, err != nil, "only HTTP/2 can retry the write: %v", err)
	}},
	"without probes a stale lookup would cost every write": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		connectToWrongNode(c, p, c.peers[1])
		assert.Equal(c, 20, c.load(p, 20, 10*time.Second).missed)
	}},
	"probes replace an idle connection to another peer": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		connectToWrongNode(c, p, c.peers[1])
		c.startMonitors()
		time.Sleep(time.Second / 2)
		assert.Zero(c, c.burst(p, 5).missed)
	}},
	"probes that swap the client leave another peer under load": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		connectToWrongNode(c, p, c.peers[1])
		c.swapClients = true
		c.startMonitors()
		returnsWithin5Seconds(c, p)
	}},
	"probes replace busy connections to an old host": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		old := c.startServer(p.name)
		old.drained.Store(true)
		old.roundTrip = 70 * time.Millisecond // its requests overlap
		p.leadsTo.Store(old)
		c.startMonitors()
		c.steady(p, 2*time.Second)
		assert.Zero(c, c.steady(c.peers[1], 2*time.Second).dials, "a healthy peer must keep its connections")
		assert.Zero(c, p.acks.Load())
		p.leadsTo.Store(nil)
		returnsWithin5Seconds(c, p)
	}},
	"probes that swap the client leave a busy old host at once": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		old := c.startServer(p.name)
		old.roundTrip = 70 * time.Millisecond
		p.leadsTo.Store(old)
		c.swapClients = true
		c.startMonitors()
		assert.Zero(c, c.steady(p, 1500*time.Millisecond).missed)
		old.drained.Store(true)
		p.leadsTo.Store(nil)
		assert.InDelta(c, 25, c.steady(p, 3*time.Second).missed, 2, "only the writes before the next probe may miss")
	}},
	"a swapped client loses its sockets": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		assert.Zero(c, socketsLeftBySwap(c, p))
	}},
	"a swapped client without an idle timeout would leak a socket": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		p.transport().IdleConnTimeout = 0
		assert.Equal(c, c.http2, socketsLeftBySwap(c, p) > 0, "only HTTP/1.1 closes a busy connection later")
	}},
	"probes cost a distant peer nothing": {time.Second, 50, func(c *httpCluster, p *httpPeer) {
		p.roundTrip = 300 * time.Millisecond
		c.startMonitors()
		assert.Zero(c, c.steady(p, 4*time.Second).missed)
	}},
	"only HTTP2 can do with probes that do not cover connecting": {2 * time.Second, 20, func(c *httpCluster, p *httpPeer) {
		slowConnecting(c, p)
		c.startMonitors()
		time.Sleep(10 * time.Second)
		assert.Equal(c, !c.http2, c.burst(p, 1).missed > 0)
	}},
	"probes cost an overload nothing": {5 * time.Second, 20, func(c *httpCluster, _ *httpPeer) {
		assert.Zero(c, overloadWithProbes(c))
	}},
	"probes that queue would mark overloaded peers down": {5 * time.Second, 20, func(c *httpCluster, _ *httpPeer) {
		for _, p := range c.peers {
			p.queuesProbes = true
		}
		assert.Positive(c, overloadWithProbes(c))
	}},
	"a 302 acks no write": {time.Second, 20, redirectAcksNoWrite(http.StatusFound)},
	"a 307 acks no write": {time.Second, 20, redirectAcksNoWrite(http.StatusTemporaryRedirect)},
	"groups share a client with the sum of their limits": {time.Second, 10 + 10, func(c *httpCluster, p *httpPeer) {
		config := fanout.Config{Options: waitlist.Options{Timeout: time.Second}, MaxInFlight: 10}
		other := fanout.New[*httpPeer](config)
		c.group = fanout.New[*httpPeer](config)
		burstOfBoth := func() loadResult {
			for range 10 {
				go func() {
					_, err := fanout.Call(c.Context(), other, c.peers, c.post, c.options)
					assert.NoError(c, err)
				}()
			}
			return c.burst(p, 10)
		}
		burstOfBoth()
		assert.Zero(c, burstOfBoth().dials)
	}},
}

func burstsDialOnce(c *httpCluster, p *httpPeer) {
	p.roundTrip = 300 * time.Millisecond
	assert.Zero(c, c.burst(p, 20).missed)
	time.Sleep(30 * time.Second)
	second := c.burst(p, 20)
	assert.Zero(c, second.missed)
	assert.Zero(c, second.dials)
}

// slowConnecting moves p so far away that connecting plus one request takes 1.2 s.
func slowConnecting(c *httpCluster, p *httpPeer) {
	p.roundTrip = 600 * time.Millisecond
	if c.tls {
		p.roundTrip = 400 * time.Millisecond
	}
}

// writeAsPeersCloseIdleConnections makes a write just after the peers' idle timeout of 5 s, before
// the clients can have noticed that the peers closed anything.
func writeAsPeersCloseIdleConnections(c *httpCluster, idleConnTimeout time.Duration) error {
	c.idleTimeout = 5 * time.Second
	c.startPeers()
	for _, p := range c.peers {
		p.transport().IdleConnTimeout = idleConnTimeout
	}
	c.burst(c.peers[0], 1)
	time.Sleep(c.idleTimeout - time.Millisecond)
	for _, p := range c.peers {
		p.Freeze()
		time.AfterFunc(3*time.Millisecond, p.Thaw)
	}
	time.Sleep(2 * time.Millisecond)
	return c.write()
}

// connectToWrongNode makes the name of p lead to wrong for one dial.
func connectToWrongNode(c *httpCluster, p, wrong *httpPeer) {
	p.leadsTo.Store(wrong)
	assert.Equal(c, 1, c.burst(p, 1).missed)
	p.leadsTo.Store(nil)
}

// socketsLeftBySwap has a probe replace the client of p during a write. It returns the number of
// sockets that are still open two minutes later.
func socketsLeftBySwap(c *httpCluster, p *httpPeer) int64 {
	c.swapClients = true
	p.drained.Store(true)
	time.AfterFunc(10*time.Millisecond, func() { assert.NoError(c, c.write()) })
	assert.Error(c, c.probe(c.Context(), p))
	time.Sleep(2 * time.Minute)
	return p.sockets.Load()
}

func returnsWithin5Seconds(c *httpCluster, p *httpPeer) {
	c.steady(p, 5*time.Second)
	assert.Zero(c, c.steady(p, time.Second).missed)
}

// overloadWithProbes offers twice the load that the peers can serve, which builds a queue of 2 s.
// It returns the number of writes that failed for any reason but a busy peer.
func overloadWithProbes(c *httpCluster) int64 {
	for _, p := range c.peers {
		p.store.SetSpeed(10)
	}
	c.startMonitors()
	var failed atomic.Int64
	var writes sync.WaitGroup
	for range 200 {
		writes.Go(func() {
			if err := c.write(); err != nil && !errors.Is(err, fanout.ErrBusy) {
				failed.Add(1)
			}
		})
		time.Sleep(50 * time.Millisecond)
	}
	writes.Wait()
	return failed.Load()
}

func redirectAcksNoWrite(status int) func(*httpCluster, *httpPeer) {
	return func(c *httpCluster, _ *httpPeer) {
		for _, p := range c.peers {
			p.redirect = status
		}
		assert.ErrorContains(c, c.write(), http.StatusText(status))
	}
}

func TestNewPeerClient_Scenes(t *testing.T) {
	if quick.UnderRace() {
		// bufconn sets timers that are already due. If two of them fire in parallel in a bubble,
		// the race detector crashes.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	protocols := map[string]httpProtocol{"HTTP2": {tls: true, http2: true}, "HTTP1": {tls: true}, "HTTP1 without TLS": {}}
	for sceneName, scene := range peerClientScenes {
		for protocolName, protocol := range protocols {
			t.Run(sceneName+"/"+protocolName, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					c := newHTTPCluster(t, protocol, scene.timeout, scene.maxInFlight)
					scene.run(c, c.peers[0])
				})
			})
		}
	}
}
