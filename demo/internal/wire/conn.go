package wire

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Patience is how long the harness waits for a step that should be prompt, such as a handshake. Its other limits are
// multiples of it. Tests raise it before they start, so that they do not take a busy machine for a hung node.
var Patience = 2 * time.Second

// Handshake exchanges Hello frames on a new connection, and returns the other side's.
func Handshake(c net.Conn, in *FrameReader, me Hello) (Hello, error) {
	if err := c.SetDeadline(time.Now().Add(Patience)); err != nil {
		return Hello{}, err
	}
	if _, err := c.Write(AppendHello(nil, me)); err != nil {
		return Hello{}, err
	}
	k, body, err := in.Next()
	if err != nil {
		return Hello{}, err
	}
	if k != KindHello {
		return Hello{}, fmt.Errorf("%w: kind %d instead of a hello", ErrMalformed, k)
	}
	who, err := DecodeHello(body)
	if err != nil {
		return Hello{}, err
	}
	if who.Token != me.Token {
		return Hello{}, errors.New("this is a node of another cluster")
	}
	return who, c.SetDeadline(time.Time{})
}

// Serve sends the frames of out and passes incoming ones to handle, until either direction fails.
func Serve(c net.Conn, in *FrameReader, out Feed, f Faults, handle func(Kind, []byte) error) error {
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
