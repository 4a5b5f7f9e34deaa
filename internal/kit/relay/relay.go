// Package relay is a proxy for tests that can freeze connections, as a stopped process or a lost
// route does.
package relay

import (
	"io"
	"math"
	"net"
	"sync"
	"testing"
)

// A Relay forwards bytes between the connections that it accepts and those that it dials.
type Relay struct {
	mu       sync.Mutex
	changed  sync.Cond
	accepted int
	frozen   int // the connections up to this number forward nothing
}

// Start serves listener until the test ends. It calls dial for each connection that it accepts.
func Start(t testing.TB, listener net.Listener, dial func() (net.Conn, error)) *Relay {
	r := new(Relay)
	r.changed.L = &r.mu
	t.Cleanup(func() {
		listener.Close()
		r.Thaw()
	})
	go r.serve(listener, dial)
	return r
}

// Freeze stops all connections, even new ones.
func (r *Relay) Freeze() { r.change(func() { r.frozen = math.MaxInt }) }

// FreezeExisting stops the connections that are open, and notifies neither side. New connections
// work.
func (r *Relay) FreezeExisting() { r.change(func() { r.frozen = r.accepted }) }

// Thaw lets all connections work again.
func (r *Relay) Thaw() { r.change(func() { r.frozen = 0 }) }

func (r *Relay) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	r.changed.Broadcast()
}

func (r *Relay) serve(listener net.Listener, dial func() (net.Conn, error)) {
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
		r.change(func() {
			r.accepted++
			go r.forward(r.accepted, client, server)
			go r.forward(r.accepted, server, client)
		})
	}
}

func (r *Relay) forward(number int, from io.Reader, to io.WriteCloser) {
	defer to.Close()
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		r.mu.Lock()
		for number <= r.frozen {
			r.changed.Wait()
		}
		r.mu.Unlock()
		if err == nil {
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			return
		}
	}
}
