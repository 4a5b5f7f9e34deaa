package page

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// world is a node with two lists, as it looks while one of five replicas is down. Its
// clock is a fake, so ages and deadlines are the same in every run.
type world struct {
	t      *testing.T
	clock  *waitlist.FakeClock
	roster *waitlist.Roster[string]
	writes *waitlist.WaitingList[string]
	raft   *waitlist.WatermarkList[uint64]
	url    string
	loads  chan string // the query of each load of the page
}

var replicas = []string{"fra-1", "fra-2", "ams-1", "ams-2", "lon-1"}

func newWorld(t *testing.T) *world {
	t.Helper()
	clock := waitlist.NewFakeClock(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC))
	w := &world{
		t: t, clock: clock, roster: waitlist.NewRoster(replicas...),
		writes: waitlist.New[string](waitlist.Options{Name: "writes", Timeout: 5 * time.Second, Clock: clock, TrackPeers: true}),
		raft:   waitlist.NewWatermarkList[uint64](120_000, waitlist.Options{Name: "raft log", Clock: clock}),
	}
	t.Cleanup(func() {
		require.NoError(t, w.writes.Close())
		require.NoError(t, w.raft.Close())
	})
	w.url, w.loads = serveHandler(t, w.page())
	return w
}

// page returns a new page of the world.
func (w *world) page() http.Handler {
	return debug.Handler(
		debug.List("writes", w.writes),
		debug.List("raft log", w.raft),
		debug.Names(w.roster.Name),
		debug.Clock(w.clock),
	)
}

// serve serves a page of its own.
func serve(t *testing.T, options ...debug.Option) (url string, loads chan string) {
	return serveHandler(t, debug.Handler(options...))
}

func serveHandler(t *testing.T, page http.Handler) (url string, loads chan string) {
	loads = make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		loads <- r.URL.RequestURI()
		page.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/debug/waitlist", loads
}

// write parks a write that four of the five replicas have to store.
func (w *world) write(key string, opts ...waitlist.AddOption) {
	w.t.Helper()
	quorum := waitlist.AtLeast(4, w.roster.IDs(replicas...)...)
	require.NoError(w.t, w.writes.Add(key, quorum, func(waitlist.Outcome[string]) {}, opts...))
}

// ack acks a write in the names of replicas.
func (w *world) ack(key string, names ...string) {
	for _, name := range names {
		w.writes.Ack(key, w.roster.ID(name))
	}
}

func (w *world) nack(key, name, reason string) {
	w.writes.Nack(key, w.roster.ID(name), errors.New(reason))
}

// traffic ends n writes in the usual ways, most of them well.
func (w *world) traffic(n int) {
	w.t.Helper()
	for i := range n {
		key := fmt.Sprintf("past/%d", i)
		w.write(key)
		switch {
		case i%97 == 5:
			w.nack(key, "ams-1", "disk full")
			w.nack(key, "lon-1", "connection refused")
			w.ack(key, "fra-1", "fra-2", "ams-2")
		case i%610 == 3:
			w.writes.Fail(key, errors.New("client gave up"))
			w.ack(key, replicas...)
		default:
			w.ack(key, replicas...)
		}
	}
}

// trouble parks what an operator finds at three in the morning: lon-1 answers nobody, and
// ams-1 has no room left.
func (w *world) trouble() {
	w.t.Helper()
	for i := range 7 {
		w.write(fmt.Sprintf("lost/%d", i))
	}
	w.clock.Advance(6 * time.Second) // they time out
	_, err := w.raft.SetQuorum(waitlist.Majority(w.roster.IDs("fra-1", "ams-1", "lon-1")...), nil)
	require.NoError(w.t, err)
	for index := range uint64(418) {
		w.propose(120_001 + index)
	}
	for i := range 6 {
		key := fmt.Sprintf("orders/%d", 88410+7*i)
		w.write(key, waitlist.Note(fmt.Sprintf("PUT from 10.2.0.%d", 17+i)))
		w.ack(key, "fra-1")
		if i < 4 {
			w.ack(key, "fra-2")
			w.nack(key, "ams-1", "disk full")
		}
		if i < 3 {
			w.ack(key, "ams-2")
		}
		if i%2 == 1 {
			w.propose(120_419 + uint64(i/2))
		}
		w.clock.Advance(790 * time.Millisecond)
	}
	w.busy()
	w.raft.Ack(120_421, w.roster.ID("fra-1"))
	w.raft.Ack(120_418, w.roster.ID("ams-1"))
	w.raft.Ack(119_977, w.roster.ID("lon-1"))
}

// busy leaves two writes settling, since lon-1 has not answered, and one callback running.
func (w *world) busy() {
	w.t.Helper()
	for _, key := range []string{"settling/1", "settling/2"} {
		w.write(key, waitlist.OnSettled(time.Minute, func(waitlist.Tally) {}))
		w.ack(key, replicas[:4]...)
	}
	running, over := make(chan struct{}), make(chan struct{})
	w.t.Cleanup(func() { close(over) })
	quorum := waitlist.Majority(w.roster.IDs("fra-1")...)
	require.NoError(w.t, w.writes.Add("running", quorum, func(waitlist.Outcome[string]) {
		close(running)
		<-over
	}))
	go w.ack("running", "fra-1")
	<-running
}

// propose parks what waits for a second replica of three.
func (w *world) propose(index uint64) {
	w.t.Helper()
	require.NoError(w.t, w.raft.Add(index, func(waitlist.Outcome[uint64]) {}))
}
