// Package transport sends frames through bounded queues, and injects network faults.
package transport

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

const HelloTimeout = 2 * time.Second // for a connection to say who it is

// Handshake exchanges Hello frames on a new connection, and returns the other side's.
func Handshake(c net.Conn, in *wire.FrameReader, me wire.Hello) (wire.Hello, error) {
	if err := c.SetDeadline(time.Now().Add(HelloTimeout)); err != nil {
		return wire.Hello{}, err
	}
	if _, err := c.Write(wire.AppendHello(nil, me)); err != nil {
		return wire.Hello{}, err
	}
	k, body, err := in.Next()
	if err != nil {
		return wire.Hello{}, err
	}
	if k != wire.KindHello {
		return wire.Hello{}, fmt.Errorf("%w: kind %d instead of a hello", wire.ErrMalformed, k)
	}
	who, err := wire.DecodeHello(body)
	if err != nil {
		return wire.Hello{}, err
	}
	if who.Token != me.Token {
		return wire.Hello{}, errors.New("this is a node of another cluster")
	}
	return who, c.SetDeadline(time.Time{})
}

// Serve sends the frames of out and passes incoming ones to handle, until either direction fails.
func Serve(c net.Conn, in *wire.FrameReader, out Feed, f Faults, handle func(wire.Kind, []byte) error) error {
	stop := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		_ = pump(c, out, f, stop)
		c.Close() // ends the reading, too
	})
	defer writer.Wait()
	defer c.Close()
	defer close(stop)
	for {
		k, body, err := in.Next()
		if err != nil {
			return err
		}
		if err := handle(k, body); err != nil {
			return err
		}
	}
}
