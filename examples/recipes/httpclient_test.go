package recipes

import (
	"math"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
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
		c.transport().MaxConnsPerHost = 20
		p.roundTrip = 300 * time.Millisecond
		missed := c.load(p, 150, 10*time.Millisecond).missed
		assert.Equal(c, !c.http2, missed > 0, "only HTTP/1.1 needs a connection for each RPC")
	}},
	"only HTTP2 can do with a timeout that does not cover connecting": {time.Second, 20, func(c *httpCluster, p *httpPeer) {
		p.roundTrip = 600 * time.Millisecond
		if c.tls {
			p.roundTrip = 400 * time.Millisecond
		}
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

func redirectAcksNoWrite(status int) func(*httpCluster, *httpPeer) {
	return func(c *httpCluster, _ *httpPeer) {
		for _, p := range c.peers {
			p.redirect = status
		}
		_, err := fanout.Call(c.Context(), c.group, c.peers, c.post, c.options)
		assert.ErrorContains(c, err, http.StatusText(status))
	}
}

func TestNewPeerClient_Scenes(t *testing.T) {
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
