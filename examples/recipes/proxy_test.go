package recipes

import (
	"io"
	"math"
	"net"
	"sync"
	"testing"
)

// proxy forwards connections, and can freeze them, as a stopped process or a lost route does.
type proxy struct {
	mu       sync.Mutex
	changed  sync.Cond
	accepted int
	frozen   int // the connections up to this number forward nothing
}

func startProxy(t *testing.T, listener net.Listener, dial func() (net.Conn, error)) *proxy {
	p := new(proxy)
	p.changed.L = &p.mu
	var tasks sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		p.thaw()
		tasks.Wait()
	})
	tasks.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := dial()
			if err != nil {
				client.Close()
				continue
			}
			number := p.accept()
			tasks.Go(func() { p.forward(number, client, server) })
			tasks.Go(func() { p.forward(number, server, client) })
		}
	})
	return p
}

func (p *proxy) accept() (number int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepted++
	return p.accepted
}

func (p *proxy) forward(number int, from io.Reader, to io.WriteCloser) {
	defer to.Close()
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		p.mu.Lock()
		for number <= p.frozen {
			p.changed.Wait()
		}
		p.mu.Unlock()
		if err == nil {
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			return
		}
	}
}

// freeze stops all connections, also new ones. After acceptAgain, new ones work. After thaw, all do.
func (p *proxy) freeze()      { p.change(func() { p.frozen = math.MaxInt }) }
func (p *proxy) acceptAgain() { p.change(func() { p.frozen = p.accepted }) }
func (p *proxy) thaw()        { p.change(func() { p.frozen = 0 }) }

func (p *proxy) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}
