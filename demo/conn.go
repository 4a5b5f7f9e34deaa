package main

import (
	"errors"
	"fmt"
	"net"
	"time"
)

const helloTimeout = 2 * time.Second // for a connection to say who it is

// greet says hello on a fresh connection and returns what the other side said.
func greet(c net.Conn, in *frameReader, me hello) (hello, error) {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return hello{}, err
	}
	if _, err := c.Write(appendHello(nil, me)); err != nil {
		return hello{}, err
	}
	k, body, err := in.next()
	if err != nil {
		return hello{}, err
	}
	if k != kindHello {
		return hello{}, fmt.Errorf("%w: kind %d instead of a hello", errMalformed, k)
	}
	who, err := decodeHello(body)
	if err != nil {
		return hello{}, err
	}
	if who.token != me.token {
		return hello{}, errors.New("this is a node of another cluster")
	}
	return who, c.SetDeadline(time.Time{})
}

// converse runs both directions of a connection: a pump for what out has, and
// this goroutine for what comes in. It returns when either fails.
func converse(c net.Conn, in *frameReader, out feed, f faults, heard func(kind, []byte) error) error {
	stop, gone := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(gone)
		_ = pump(c, out, f, stop)
		c.Close() // ends the reading, too
	}()
	defer func() {
		close(stop)
		c.Close()
		<-gone
	}()
	for {
		k, body, err := in.next()
		if err != nil {
			return err
		}
		if err := heard(k, body); err != nil {
			return err
		}
	}
}
