package main

import (
	"bufio"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// deepBuffer is how many messages a socket holds, which is seconds of work.
const deepBuffer = 16 << 10

// link is the network from one node to another, over any number of connections.
type link struct {
	to      *node
	latency time.Duration
	speed   int // how many messages the replica serves in a second

	current atomic.Pointer[net.Conn]
	resumes atomic.Int64 // when the latest stall ends, in Unix nanoseconds
	swallow atomic.Bool  // every write is lost
}

// dial returns a new connection, whose goroutines end when it is closed.
func (l *link) dial(tasks *sync.WaitGroup) net.Conn {
	near, far := net.Pipe()
	served, serving := io.Pipe()
	buffer := make(chan *packet, deepBuffer)
	l.current.Store(&near)
	tasks.Go(func() { l.receive(far, buffer) })
	tasks.Go(func() { l.deliver(buffer, serving) })
	tasks.Go(func() {
		defer served.Close()
		l.to.Serve(faultyConn{far, served, l})
	})
	return faultyConn{near, near, l}
}

type packet struct {
	line    []byte
	arrives time.Time
}

// receive takes messages as fast as they are sent, as the kernel does.
func (l *link) receive(conn net.Conn, buffer chan<- *packet) {
	defer close(buffer)
	defer conn.Close()
	for in := bufio.NewReader(conn); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		buffer <- &packet{line, time.Now().Add(l.latency)}
	}
}

// deliver passes messages to the replica in order, at its speed.
func (l *link) deliver(buffer <-chan *packet, replica io.WriteCloser) {
	defer replica.Close()
	var err error
	for p := range buffer {
		if err == nil { // otherwise the replica has closed the connection, and the rest is lost
			time.Sleep(time.Until(p.arrives))
			time.Sleep(time.Second / time.Duration(l.speed))
			_, err = replica.Write(p.line)
		}
	}
}

// sever loses whatever is in flight.
func (l *link) sever() {
	if conn := l.current.Load(); conn != nil {
		(*conn).Close()
	}
}

func (l *link) stall(d time.Duration) {
	l.resumes.Store(max(l.resumes.Load(), time.Now().Add(d).UnixNano()))
}

// stalledFor is negative once the latest stall has ended.
func (l *link) stalledFor() time.Duration { return time.Until(time.Unix(0, l.resumes.Load())) }

// faultyConn is one end of a connection on a link.
type faultyConn struct {
	net.Conn
	in   io.Reader
	link *link
}

func (c faultyConn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	for wait := c.link.stalledFor(); wait > 0; wait = c.link.stalledFor() {
		time.Sleep(wait)
	}
	return n, err
}

func (c faultyConn) Write(p []byte) (int, error) {
	if c.link.swallow.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
