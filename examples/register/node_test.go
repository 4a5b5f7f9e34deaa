package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// The tests play the peers of one node, in a synctest bubble. A FakeClock decides when a request
// times out, and synctest.Wait returns once the node has handled all that it was sent, so nothing
// sleeps in real time. To copy the tests, you need only this file and node.go.

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	goleak.VerifyTestMain(m)
}

// withLeader runs test on ams, which leads term 1 of a cluster with these other members.
func withLeader(t *testing.T, others []string, test func(*testing.T, *node, *waitlist.FakeClock)) {
	inBubble(t, func(t *testing.T) {
		clock := waitlist.NewFakeClock(time.Now())
		n := newNode("ams", others, clock)
		// Closing the list is not enough, because a connection then goes on waiting for a silent
		// peer. t.Context has ended by the time of a cleanup, so Peers.Shutdown aborts the parked
		// requests and cancels the connections at once. Its error only reports that it did so.
		t.Cleanup(func() { _ = n.links.Shutdown(t.Context()) })
		n.Lead(1)
		test(t, n, clock)
	})
}

// inBubble is synctest.Test with a limit on virtual time. The tickers of pipeline keep synctest from
// detecting a deadlock, so without the limit, a stuck test would spin until go test times out.
func inBubble(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		watchdog := time.AfterFunc(time.Hour, func() {
			debug.SetTraceback("all")
			panic(t.Name() + " is still running after an hour of virtual time")
		})
		t.Cleanup(func() { watchdog.Stop() })
		test(t)
	})
}

// advance lets the node finish its work, moves the clock, and waits for whatever that has caused.
func advance(clock *waitlist.FakeClock, d time.Duration) {
	synctest.Wait()
	clock.Advance(d)
	synctest.Wait()
}

var twoOthers, fourOthers = []string{"fra", "lon"}, []string{"fra", "lon", "nyc", "sfo"}

// peer is the far end of a connection.
type peer struct {
	net.Conn
	t  *testing.T
	in *json.Decoder
}

// pipeTo returns a connection whose far end has greeted as the node of that name.
func pipeTo(name string) (near, far net.Conn) {
	near, far = net.Pipe()
	go fmt.Fprintln(far, greeting(name))
	return near, far
}

func connect(t *testing.T, n *node, name string) peer {
	near, far := pipeTo(name)
	connectOn(n, name, near)
	return peer{far, t, json.NewDecoder(far)}
}

// connectOn gives the node these connections to a peer, one for each dial, and then refuses.
func connectOn(n *node, name string, conns ...net.Conn) {
	n.Connect(name, func(context.Context) (conn net.Conn, err error) {
		if len(conns) == 0 {
			return nil, errors.New("connection refused")
		}
		conn, conns = conns[0], conns[1:]
		return conn, nil
	})
	synctest.Wait()
}

func (p peer) receive() (m message) {
	require.NoError(p.t, p.in.Decode(&m))
	return m
}

// respond sends a response. To ack a write, send it back.
func (p peer) respond(m message) {
	require.NoError(p.t, json.NewEncoder(p).Encode(m))
	synctest.Wait()
}

// client collects every reply to one request.
type client chan error

func startWrite(n *node, value string) client {
	c := make(client, 10)
	n.Write(value, func(err error) { c <- err })
	return c
}

func (c client) onlyReply(t *testing.T) error {
	t.Helper()
	require.Len(t, c, 1, "replies")
	return <-c
}

func TestLostConnectionLosesNoWrite(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, clock *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		acked, inFlight := startWrite(n, "acked"), startWrite(n, "in flight")
		fra.respond(fra.receive())
		fra.receive()
		fra.Close()
		synctest.Wait()
		unsent := startWrite(n, "unsent")

		fra = connect(t, n, "fra")
		for _, want := range []string{"in flight", "unsent"} {
			m := fra.receive()
			require.Equal(t, want, string(m.Row.Value))
			fra.respond(m)
		}
		advance(clock, time.Hour)
		for _, c := range []client{acked, inFlight, unsent} {
			assert.NoError(t, c.onlyReply(t))
		}
	})
}

// ackAll makes the peer a healthy replica from now on.
func (p peer) ackAll() {
	go newNode("peer", nil, nil).respond(p.Conn)
	synctest.Wait()
}

func TestFailedWriteClosesItsConnection(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		startWrite(n, "v")
		near, far := pipeTo("fra")
		require.NoError(t, near.SetWriteDeadline(time.Now().Add(time.Second)))
		connectOn(n, "fra", near)
		time.Sleep(time.Second)
		synctest.Wait() // or the read could complete the write, at the instant of its deadline
		_, err := far.Read(make([]byte, 1))
		assert.Equal(t, io.EOF, err, "the leader's side")

		near, far = net.Pipe()
		require.NoError(t, near.SetWriteDeadline(time.Now().Add(time.Second)))
		go func() {
			_, _ = fmt.Fscanln(far, new(string)) // the greeting
			assert.NoError(t, json.NewEncoder(far).Encode(message{Term: 1}))
		}()
		n.Serve(near)
		_, err = far.Read(make([]byte, 1))
		assert.Equal(t, io.EOF, err, "the replica's side")
	})
}

func TestFrozenPeerIsDialedAgain(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		frozenAtOnce, _ := net.Pipe()
		frozenAfterGreeting, _ := pipeTo("fra")
		near, far := pipeTo("fra")
		connectOn(n, "fra", frozenAtOnce, frozenAfterGreeting, near)
		peer{Conn: far}.ackAll()
		assert.NoError(t, <-startWrite(n, "v"))
	})
}

func TestNodeWithTwoAddressesCountsOnce(t *testing.T) {
	withLeader(t, fourOthers, func(t *testing.T, n *node, clock *waitlist.FakeClock) {
		fra := newNode("fra", nil, nil)
		for _, name := range twoOthers {
			near, far := net.Pipe()
			go fra.Serve(far)
			connectOn(n, name, near)
		}
		c := startWrite(n, "v")
		advance(clock, timeout)
		assert.EqualError(t, c.onlyReply(t), "waitlist: timed out; no response from lon, nyc, sfo")
	})
}

func TestBadGreetingFailsTheDialAndClosesTheConnection(t *testing.T) {
	for sent, want := range map[string]string{
		"register/lon\n":                 `got greeting "register/lon", want "register/fra"`,
		"staging/fra\n":                  `got greeting "staging/fra", want "register/fra"`,
		"\x1b[2J\xff\n":                  `got greeting "\x1b[2J\xff", want`,
		strings.Repeat("x", 5000) + "\n": `got greeting "` + strings.Repeat("x", 100) + `", want`,
		strings.Repeat("x", 1<<20):       "no greeting: bufio.Scanner: token too long",
	} {
		withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
			near, far := net.Pipe()
			go io.WriteString(far, sent)
			connectOn(n, "fra", near)
			assert.ErrorContains(t, pipeline.ConnErr(n.list, n.peers.ID("fra")), want)
			_, err := far.Read(make([]byte, 1))
			assert.Equal(t, io.EOF, err)
		})
	}
}

func TestConnect_CutGreetingFailsTheDial(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			io.WriteString(far, "register/fra") // of "register/fra2\n"
		}()
		connectOn(n, "fra", near)
		assert.ErrorContains(t, pipeline.ConnErr(n.list, n.peers.ID("fra")), "no greeting: EOF")
	})
}

func TestDuplicateAckCountsOnce(t *testing.T) {
	withLeader(t, fourOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra, lon := connect(t, n, "fra"), connect(t, n, "lon")
		c, m := startWrite(n, "v"), fra.receive()
		fra.respond(m)
		fra.respond(m)
		require.Empty(t, c, "two of five have the write")

		lon.respond(lon.receive())
		lon.respond(m)
		assert.NoError(t, c.onlyReply(t))
	})
}

func TestLateAckDoesNotCountForTheNextWrite(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, clock *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		first, late := startWrite(n, "v1"), fra.receive()
		advance(clock, timeout)
		second := startWrite(n, "v2")
		fra.respond(late)
		assert.EqualError(t, first.onlyReply(t), "waitlist: timed out; no response from fra, lon")
		require.Empty(t, second)

		fra.respond(fra.receive())
		assert.NoError(t, second.onlyReply(t))
	})
}

func TestDeposedLeaderFailsItsWritesAtOnce(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		first, second := startWrite(n, "v1"), startWrite(n, "v2")
		fra.respond(message{ID: fra.receive().ID, Term: 2, Rejected: true})
		assert.Equal(t, errDeposed, first.onlyReply(t), "it was sent, so it must not look like a rejection")
		assert.Equal(t, errDeposed, second.onlyReply(t))
		rejected := startWrite(n, "v3").onlyReply(t)
		assert.ErrorIs(t, rejected, errNotLeader)
		assert.ErrorIs(t, rejected, waitlist.ErrNotParked)
	})
}

func TestReplicaRejectsAnEarlierTermAndKeepsTheNewestRow(t *testing.T) {
	n := newNode("fra", []string{"ams", "lon"}, nil)
	newest := row{2, 5, []byte("newest")}
	n.store(message{Term: 2, Row: newest})
	assert.Equal(t, message{Term: 2, Row: newest}, n.store(message{Term: 2, Row: row{2, 4, []byte("resent")}}))
	assert.Equal(t, message{Term: 2, Row: newest, Rejected: true}, n.store(message{Term: 1, Row: row{1, 9, []byte("deposed")}}))
}

func TestNewLeaderReadsAWriteThatItMissed(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra, missed, values := connect(t, n, "fra"), row{2, 7, []byte("missed")}, make(chan string, 10)
		n.Lead(3)
		n.Read(func(value string, err error) {
			assert.NoError(t, err)
			values <- value
		})
		fra.respond(message{ID: fra.receive().ID, Term: 3, Row: missed})
		require.Empty(t, values, "a majority does not have the row yet")

		writeBack := fra.receive()
		require.Equal(t, missed, writeBack.Row)
		fra.respond(writeBack)
		assert.Equal(t, "missed", <-values)
	})
}

func TestShutdownLetsWritesFinishUntilItsContextEnds(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		finished, aborted := startWrite(n, "v1"), startWrite(n, "v2")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- n.Shutdown(ctx) }()
		synctest.Wait()
		assert.ErrorIs(t, startWrite(n, "v3").onlyReply(t), waitlist.ErrClosed)

		fra.respond(fra.receive())
		cancel()
		assert.ErrorIs(t, <-done, context.Canceled)
		assert.NoError(t, finished.onlyReply(t))
		assert.ErrorIs(t, aborted.onlyReply(t), waitlist.ErrClosed)
	})
}

func TestShutdownFailsAReadBeforeItsWriteBackAndEndsTheConnections(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra, read := connect(t, n, "fra"), make(client, 10)
		n.Read(func(_ string, err error) { read <- err })
		go func() { assert.NoError(t, n.Shutdown(t.Context())) }()
		synctest.Wait()
		fra.respond(fra.receive())
		assert.ErrorIs(t, read.onlyReply(t), waitlist.ErrClosed)
		assert.Equal(t, io.EOF, fra.in.Decode(new(message)))
	})
}

func TestShutdownWaitsUntilASlowerPeerHasTheLastWrite(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		lon := connect(t, n, "lon")
		connect(t, n, "fra").ackAll()
		require.NoError(t, <-startWrite(n, "v"))

		done := make(chan error, 1)
		go func() { done <- n.Shutdown(t.Context()) }()
		synctest.Wait()
		require.Empty(t, done)
		lon.respond(lon.receive())
		assert.NoError(t, <-done)
	})
}

// If a goroutine of the node were left, synctest would panic.
func TestSilentPeerDoesNotKeepTheNodeRunningAfterATest(t *testing.T) {
	var reply error
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		n.Write("v", func(err error) { reply = err })
		fra.receive()
	})
	assert.ErrorIs(t, reply, waitlist.ErrClosed)
}

func TestOversizedInputIsRejected(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra := connect(t, n, "fra")
		assert.ErrorIs(t, startWrite(n, strings.Repeat("x", maxValue+1)).onlyReply(t), errTooLarge)
		largest := startWrite(n, strings.Repeat("\x00", maxValue))
		fra.respond(fra.receive())
		assert.NoError(t, largest.onlyReply(t))

		_, err := fra.Write(make([]byte, 1<<20))
		assert.ErrorIs(t, err, io.ErrClosedPipe)
	})
}
