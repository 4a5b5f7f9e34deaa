package main

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

const west1 = "west-1" // the peer that gets stuck

// A scenario runs a node under load while one of its peers hangs.
type scenario struct {
	*log.Logger
	rate   int
	period time.Duration
	stuck  string // sometimes, always or never
}

// run serves until ctx ends, and leaves no goroutine.
func (s *scenario) run(ctx context.Context, listener net.Listener) error {
	n, err := newNode("east-1", "east-2", west1)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	s.Printf("what is parked:  http://%s/debug/waitlist?refresh=2   (also with format=json or format=text)", listener.Addr())
	s.Printf("Prometheus:      http://%s/metrics", listener.Addr())
	s.Printf("OpenTelemetry:   http://%s/otel", listener.Addr())

	working, stop := context.WithCancel(ctx)
	defer stop()
	server := &http.Server{Handler: n.pages(), ReadHeaderTimeout: 5 * time.Second}
	served := make(chan error, 1)
	go func() {
		served <- server.Serve(listener)
		stop() // nothing is served any more
	}()
	var workers sync.WaitGroup
	for _, p := range n.peers {
		workers.Go(func() { p.run(working, n.ack) })
	}
	workers.Go(func() { n.load(working, s.rate) })
	workers.Go(func() { s.injectHangs(working, n.peers[len(n.peers)-1]) })
	workers.Wait()

	err = n.closeLists() // the peers have stopped, so nothing that is parked can complete
	end, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if server.Shutdown(end) != nil {
		err = errors.Join(err, server.Close()) // somebody is slow to read a page
	}
	if serveErr := <-served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, serveErr)
	}
	s.Print(n.summary())
	return errors.Join(err, n.closeMetrics())
}

// write is one request on its way to a peer.
type write struct {
	key   string
	index uint64 // in the log
}

// A peer simulates a connection to a replica.
type peer struct {
	name  string
	inbox chan write
	stuck atomic.Bool
}

// inboxSize is how much a connection buffers before it loses writes.
const inboxSize = 4096

func newPeer(name string) *peer { return &peer{name: name, inbox: make(chan write, inboxSize)} }

// run is the connection's reader: each response is an ack.
func (p *peer) run(ctx context.Context, ack func(peer string, w write)) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-p.inbox:
			for p.stuck.Load() {
				if !retry.Sleep(ctx, 10*time.Millisecond) {
					return
				}
			}
			ack(p.name, w)
		}
	}
}

// send never blocks. What a full connection loses times out.
func (p *peer) send(w write) {
	select {
	case p.inbox <- w:
	default:
	}
}

// load issues rate writes a second.
func (n *node) load(ctx context.Context, rate int) {
	tick := time.NewTicker(time.Second / time.Duration(rate))
	defer tick.Stop()
	for index := uint64(1); ; index++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			n.put(index)
		}
	}
}

// injectHangs makes a peer hang and recover.
func (s *scenario) injectHangs(ctx context.Context, victim *peer) {
	switch s.stuck {
	case "never":
		return
	case "always":
		victim.stuck.Store(true)
		s.Printf("%s is stuck", victim.name)
		return
	}
	for retry.Sleep(ctx, s.period/2) {
		stuck := !victim.stuck.Load()
		victim.stuck.Store(stuck)
		s.Printf("%s  %s %s", time.Now().Format(time.TimeOnly), victim.name,
			map[bool]string{true: "is stuck", false: "answers again, first what it has missed"}[stuck])
	}
}
