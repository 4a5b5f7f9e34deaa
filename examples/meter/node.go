package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// The peers, by name. The list counts votes by number; a roster keeps the two together.
const (
	east1 = "east-1"
	east2 = "east-2"
	west1 = "west-1" // the one that gets stuck
)

// node accepts writes and replicates them.
type node struct {
	out    io.Writer
	rate   int
	period time.Duration
	stuck  string // sometimes, always or never

	roster *waitlist.Roster[string]
	all    waitlist.Quorum

	// writes waits for every peer, as a synchronous replica set does: one that is stuck
	// holds up everything.
	writes *waitlist.WaitingList[string]
	// log waits for the high watermark, which a majority of the peers moves. There the
	// stuck peer only lags, and the page says how far.
	log *waitlist.WatermarkList[uint64]

	peers []*peer
}

const writeTimeout = 3 * time.Second

// open makes the lists and the peers.
func (n *node) open(m *meters) {
	ids := n.roster.IDs(east1, east2, west1)
	n.all = waitlist.All(ids...)
	n.writes = waitlist.New[string](m.instrument(waitlist.Options{Name: "writes", Timeout: writeTimeout, TrackPeers: true}))
	n.log = waitlist.NewWatermarkList[uint64](0, m.instrument(waitlist.Options{Name: "log", Timeout: writeTimeout}))
	for _, name := range []string{east1, east2, west1} {
		n.peers = append(n.peers, newPeer(n, name))
	}
	// This cannot fail: the quorum is valid, and no peer is behind yet.
	_, _ = n.log.SetQuorum(waitlist.Majority(ids...), nil)
	m.watch(n)
}

// run serves until ctx ends, and leaves no goroutine.
func (n *node) run(ctx context.Context, listener net.Listener) (err error) {
	n.roster = waitlist.NewRoster(east1, east2, west1)
	m, err := newMeters(n.roster)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, m.close()) }()
	n.open(m)

	server := &http.Server{Handler: m.pages(n), ReadHeaderTimeout: 5 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	n.announce(listener.Addr())

	working, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	for _, p := range n.peers {
		workers.Go(func() { p.run(working) })
	}
	workers.Go(func() { n.load(working) })
	workers.Go(func() { n.injectHangs(working) })
	select {
	case <-ctx.Done():
	case err = <-served: // nothing is served any more
		served <- http.ErrServerClosed
	}
	stop()
	workers.Wait()

	// The peers have stopped, so abort what is still parked.
	err = errors.Join(err, n.writes.Close(), n.log.Close())
	<-n.writes.Done()
	<-n.log.Done()
	end, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if server.Shutdown(end) != nil {
		err = errors.Join(err, server.Close()) // somebody is slow to read a page
	}
	if serveErr := <-served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, serveErr)
	}
	n.printf("%s", n.summary())
	return err
}

// announce prints the addresses.
func (n *node) announce(addr net.Addr) {
	n.printf("what is parked:  http://%s/debug/waitlist?refresh=2   (also with format=json or format=text)", addr)
	n.printf("Prometheus:      http://%s/metrics", addr)
	n.printf("OpenTelemetry:   http://%s/otel", addr)
}

func (n *node) printf(format string, args ...any) { fmt.Fprintf(n.out, format+"\n", args...) }

func (n *node) summary() string {
	s := n.writes.Stats()
	return fmt.Sprintf("%d writes: %d reached, %d timed out, %d rejected before they were sent, %d aborted by shutdown",
		s.Added, s.Reached, s.TimedOut, s.Refused, s.Closed)
}
